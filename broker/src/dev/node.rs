//! One node in a process of its own, which the supervisor has started.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;

use broker_gateway_sqs::InitialQueues;
use broker_schemas::Registry;
use broker_server::{BackupConfig, Broker, BrokerConfig};
use flotilla_ops::http::guard::AllowedHost;
use flotilla_ops::process::StopSignals;
use manager::admin::dev::{Asked, DevAnswer, DevControl, Role};
use manager::serve::{Manager, ManagerConfig};
use raft_core::NodeId;
use raft_net::{Cut, NodeHandle};
use tokio::sync::{mpsc, oneshot};

use super::pipes::{self, Order, Report};
use super::{DevConfig, DevError, InitialTopic};

/// What the flags of `flotilla dev` add to the configuration of its nodes.
#[derive(Default)]
pub(crate) struct NodeOptions {
    pub(crate) allowed_hosts: Vec<AllowedHost>,
    pub(crate) backup: Option<BackupConfig>,
    pub(crate) schemas: Option<Arc<Registry>>,
    pub(crate) topics: Vec<InitialTopic>,
    pub(crate) queues: InitialQueues,
    pub(crate) is_emulator: bool,
    pub(crate) journal_bytes: Option<u64>,
}

/// Runs a node until the supervisor or a signal stops it.
///
/// # Errors
/// See [`DevError`]. The node has stopped then.
pub(crate) async fn run(config: &DevConfig, id: NodeId, options: NodeOptions) -> Result<(), DevError> {
    end_with_parent();
    let no_pipe = |why| DevError::Process { node: format!("node {id}"), why };
    let orders = io::stdin().as_fd().try_clone_to_owned().and_then(pipes::read_from).map_err(no_pipe)?;
    let reports = io::stdout().as_fd().try_clone_to_owned().and_then(pipes::write_to).map_err(no_pipe)?;
    let _ = reports.try_send(Report::Begun);
    let stop = StopSignals::listen()?;
    let found = config.nodes().find(|(node, ..)| *node == id);
    let (_, role, position) = found.ok_or_else(|| no_pipe(io::ErrorKind::NotFound.into()))?;
    // A broker has no use for the control, but as long as it exists, `asked` stays open.
    let (control, asked) = DevControl::new();
    let topics = options.topics.clone();
    let queues = options.queues.clone();
    let node = match role {
        Role::Broker => Node::Broker(start_broker(config, position, options).await?),
        Role::Manager => {
            let config = ManagerConfig { allowed_hosts: options.allowed_hosts, ..config.manager(position)? };
            let started = manager::serve::run_in_dev(config, control.clone()).await;
            Node::Manager(started.map_err(|why| DevError::Manager { id: id.as_u64(), why })?)
        }
    };
    let _ = reports.try_send(Report::Listening);

    let ended = Supervised { config, node: &node, reports, topics, queues }.serve(orders, asked, stop).await;
    match node {
        Node::Broker(broker) if ended.is_ok() => {
            return broker.back_up_and_stop().await.map_err(|why| DevError::Ended(why.to_string()));
        }
        Node::Broker(broker) => broker.stop().await,
        Node::Manager(manager) => manager.stop().await,
    }
    ended
}

/// Starts the broker at this position.
pub(super) async fn start_broker(
    config: &DevConfig,
    position: usize,
    NodeOptions { allowed_hosts, backup, schemas, is_emulator, journal_bytes, .. }: NodeOptions,
) -> Result<Broker, DevError> {
    let mut config = BrokerConfig { allowed_hosts, backup, schemas, is_emulator, ..config.broker(position)? };
    config.wal.journal_bytes = journal_bytes.unwrap_or(config.wal.journal_bytes);

    let id = config.id.as_u64();
    Broker::start(config).await.map_err(|why| DevError::Broker { id, why })
}

/// Waits until a node is connected to all of these.
pub(super) async fn connected_to(handle: &NodeHandle, nodes: &[NodeId]) {
    let mut changes = handle.changes();
    let sees = |node: &NodeId| *node == handle.id() || handle.live().contains(node);
    while !nodes.iter().all(sees) && changes.changed().await.is_ok() {}
}

enum Node {
    Broker(Broker),
    Manager(Manager),
}

impl Node {
    fn handle(&self) -> &NodeHandle {
        match self {
            Self::Broker(broker) => broker.handle(),
            Self::Manager(manager) => &manager.handle,
        }
    }

    async fn hand_over(&self) {
        match self {
            Self::Broker(broker) => broker.hand_over().await,
            Self::Manager(manager) => manager.hand_over().await,
        }
    }
}

/// A running node, as the supervisor sees it.
struct Supervised<'a> {
    config: &'a DevConfig,
    node: &'a Node,
    reports: mpsc::Sender<Report>,
    topics: Vec<InitialTopic>,
    queues: InitialQueues,
}

impl Supervised<'_> {
    /// Follows the supervisor's orders until the node should stop, or cannot continue.
    async fn serve(
        &self,
        mut orders: mpsc::Receiver<Order>,
        mut asked: mpsc::Receiver<Asked>,
        mut stop: StopSignals,
    ) -> Result<(), DevError> {
        let mut waiting = BTreeMap::<u64, oneshot::Sender<DevAnswer>>::new();
        let mut number = 0;
        let mut ready = std::pin::pin!(self.ready());
        let mut is_ready = false;
        loop {
            tokio::select! {
                order = orders.recv() => match order {
                    None => return Ok(()),
                    Some(Order::Cut) => self.cut(Some(Cut::Both)).await,
                    Some(Order::Heal) => self.cut(None).await,
                    Some(Order::Answer(number, answer)) => {
                        let _ = waiting.remove(&number).map(|client| client.send(answer));
                    }
                },
                Some((request, client)) = asked.recv() => {
                    waiting.retain(|_, client| !client.is_closed());
                    number += 1;
                    waiting.insert(number, client);
                    let _ = self.reports.try_send(Report::Asks(number, request));
                }
                ready = &mut ready, if !is_ready => {
                    ready?;
                    is_ready = true;
                    let _ = self.reports.try_send(Report::Ready);
                }
                () = self.node.handle().ended() => {
                    return Err(DevError::Ended("the node cannot continue: see its log for the cause".to_owned()));
                }
                () = stop.next() => {
                    self.node.hand_over().await;
                    return Ok(());
                }
            }
        }
    }

    async fn ready(&self) -> Result<(), DevError> {
        let Node::Broker(broker) = self.node else {
            let _ = self.reports.try_send(Report::Serving);
            return Ok(());
        };
        broker.serving().await?;
        let _ = self.reports.try_send(Report::Serving);

        let brokers = self.config.nodes().filter(|(_, role, _)| *role == Role::Broker);
        connected_to(broker.handle(), &brokers.map(|(id, ..)| id).collect::<Vec<_>>()).await;

        broker.create_queues(&self.queues).await.map_err(DevError::Ended)?;
        for topic in &self.topics {
            topic.create(broker).await.map_err(DevError::Ended)?;
        }
        Ok(())
    }

    /// Cuts the node off from all others, or connects it again.
    async fn cut(&self, cut: Option<Cut>) {
        let handle = self.node.handle();
        for (other, ..) in self.config.nodes().filter(|(id, ..)| *id != handle.id()) {
            handle.cut(other, cut).await;
        }
        let _ = self.reports.try_send(Report::Rewired);
    }
}

/// Asks the system to kill this process when the supervisor ends. Only Linux can do that: see [`super::process`] for the
/// others.
fn end_with_parent() {
    #[cfg(target_os = "linux")]
    if let Err(why) = rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL)) {
        tracing::warn!(%why, "dev: this node may outlive its supervisor");
    }
}
