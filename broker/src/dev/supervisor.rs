//! Starts the nodes of `flotilla dev` as processes, and does with them what a person asks for.
//!
//! HTTP clients ask a manager, and the manager passes it on: see [`manager::admin::dev`].

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io::{self, Write};
use std::process::Command;
use std::task::Poll;
use std::time::Duration;

use flotilla_ops::task;
use manager::admin::dev::{Action, DevAnswer, DevNode, DevRequest, DevStatus, DevVerify, NodeState, Role};
use raft_core::NodeId;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::pipes::{Order, Report};
use super::process::{Ended, NodeProcess};
use super::roster::Roster;
use super::{DevConfig, DevError, READY_WITHIN};

/// How long the brokers may take to stop, and then the managers.
const STOP_WITHIN: Duration = Duration::from_secs(10);
/// How long a manager that is to be killed or paused has to tell its client so.
const LAST_ANSWER: Duration = Duration::from_millis(200);

/// The nodes of `flotilla dev`, each a process. Create and use it on the main thread: the nodes are killed when the thread
/// ends that started them.
pub(crate) struct Supervisor<F> {
    config: DevConfig,
    /// The command that runs a node.
    command: F,
    /// What a test beside the cluster has found, if there is one.
    verify: Box<dyn Fn() -> Option<DevVerify>>,
    roster: Roster,
    /// The processes of all nodes that are not stopped.
    processes: BTreeMap<NodeId, NodeProcess>,
    /// What managers want done to themselves, once they have answered their clients.
    due: mpsc::Receiver<(NodeId, Action)>,
    postponed: mpsc::Sender<(NodeId, Action)>,
}

/// What can happen next.
enum Event {
    Reported(NodeId, Report),
    Ended(NodeId),
    Due(NodeId, Action),
}

impl<F: Fn(NodeId) -> Command> Supervisor<F> {
    pub(crate) fn new(config: DevConfig, command: F, verify: Box<dyn Fn() -> Option<DevVerify>>) -> Self {
        let roster =
            Roster::new(config.nodes().map(|(id, role, position)| (id, role, config.http(role, position))));
        let (postponed, due) = mpsc::channel(1);
        Self { config, command, verify, roster, processes: BTreeMap::new(), due, postponed }
    }

    /// Starts all nodes, and waits until the brokers serve their clients.
    ///
    /// # Errors
    /// See [`DevError`]. Call [`Supervisor::stop`] also then.
    pub(crate) async fn start(&mut self) -> Result<(), DevError> {
        self.config.check().await?;
        for node in self.roster.nodes().to_vec() {
            self.spawn(node).map_err(|why| DevError::Process { node: node.to_string(), why })?;
        }
        timeout(READY_WITHIN, self.ready()).await.unwrap_or(Err(DevError::NotReady(READY_WITHIN)))
    }

    async fn ready(&mut self) -> Result<(), DevError> {
        while !self.processes.values().all(NodeProcess::is_ready) {
            if let Some(ended) = self.step().await {
                return Err(DevError::Ended(ended));
            }
        }
        Ok(())
    }

    /// Does what people ask for, until no manager runs any more. If a single node ends by itself, the others go on.
    pub(crate) async fn run(&mut self) -> DevError {
        loop {
            let Some(ended) = self.step().await else { continue };
            if !self.roster.has_manager() {
                return DevError::Ended(format!("{ended}. No other manager is running"));
            }
            say(&format!("{ended}. The other nodes keep running."));
        }
    }

    /// Waits for the next event, and reacts. If a node has ended by itself, says which and how.
    async fn step(&mut self) -> Option<String> {
        match self.next().await {
            Event::Reported(id, Report::Asks(number, request)) => {
                let answer = match request {
                    DevRequest::Status => {
                        let nodes = self.roster.nodes().to_vec();
                        DevAnswer::Status(DevStatus { nodes, verify: (self.verify)() })
                    }
                    DevRequest::Act(node, action) if node == id => self.act_later(node, action),
                    DevRequest::Act(node, action) => self.act(node, action),
                };
                if let Some(process) = self.processes.get(&id) {
                    process.tell(Order::Answer(number, answer));
                }
            }
            Event::Reported(_, Report::Begun | Report::Ready) => {}
            Event::Due(id, action) => drop(self.act(id, action)),
            Event::Ended(id) => {
                let (node, ended) = (self.roster.node(id)?, self.processes.get_mut(&id)?.ended().await);
                self.processes.remove(&id);
                self.roster.set(id, NodeState::Stopped);
                return Some(obituary(node, ended));
            }
        }
        None
    }

    async fn next(&mut self) -> Event {
        poll_fn(|context| {
            if let Poll::Ready(Some((id, action))) = self.due.poll_recv(context) {
                return Poll::Ready(Event::Due(id, action));
            }
            for (id, process) in &mut self.processes {
                if let Poll::Ready(report) = process.poll_report(context) {
                    return Poll::Ready(
                        report.map_or(Event::Ended(*id), |report| Event::Reported(*id, report)),
                    );
                }
            }
            Poll::Pending
        })
        .await
    }

    /// Does what a manager asks for on behalf of its client.
    fn act(&mut self, id: NodeId, action: Action) -> DevAnswer {
        let before = self.roster.clone();
        let answer = self.roster.act(id, action);
        let (Some(node), DevAnswer::Done(text)) = (before.node(id), &answer) else { return answer };
        if let Err(why) = self.perform(node, action) {
            self.roster = before;
            return DevAnswer::Refused(format!("{node}: {why}"));
        }
        say(text);
        answer
    }

    /// Does what a manager asks for itself. It can no longer answer its client when it is killed or paused.
    fn act_later(&mut self, id: NodeId, action: Action) -> DevAnswer {
        if !matches!(action, Action::Kill | Action::Pause) {
            return self.act(id, action);
        }
        let answer = self.roster.clone().act(id, action);
        if matches!(answer, DevAnswer::Done(_)) {
            let postponed = self.postponed.clone();
            task::spawn("postponed action", async move {
                sleep(LAST_ANSWER).await;
                let _ = postponed.send((id, action)).await;
            });
        }
        answer
    }

    fn perform(&mut self, node: DevNode, action: Action) -> io::Result<()> {
        match action {
            Action::Start => self.spawn(node)?,
            Action::Kill => self.processes.remove(&node.id).map_or(Ok(()), NodeProcess::kill)?,
            Action::Pause => self.process(node)?.pause()?,
            Action::Resume => self.process(node)?.resume()?,
            Action::Cut => self.process(node)?.tell(Order::Cut),
            Action::Heal => self.process(node)?.tell(Order::Heal),
        }
        Ok(())
    }

    fn process(&self, node: DevNode) -> io::Result<&NodeProcess> {
        self.processes.get(&node.id).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn spawn(&mut self, node: DevNode) -> io::Result<()> {
        let process = NodeProcess::start((self.command)(node.id), node.to_string())?;
        self.processes.insert(node.id, process);
        self.roster.set(node.id, NodeState::Running);
        Ok(())
    }

    /// Stops all nodes. Brokers first, so that they still reach the managers while they answer their last requests.
    pub(crate) async fn stop(mut self) {
        for role in [Role::Broker, Role::Manager] {
            let nodes = self.roster.nodes().iter().filter(|node| node.role == role);
            let stopping = nodes.filter_map(|node| Some((node, self.processes.remove(&node.id)?)));
            let mut stopping: Vec<(&DevNode, NodeProcess)> = stopping.collect();
            stopping.iter_mut().for_each(|(_, process)| process.begin_stop());
            let deadline = Instant::now() + STOP_WITHIN;
            for (node, mut process) in stopping {
                if timeout_at(deadline, process.ended()).await.is_err() {
                    say(&format!("{node} did not stop within {STOP_WITHIN:?}, and is being killed"));
                    let _ = process.kill();
                }
            }
        }
    }
}

/// How a node has ended, and what it said last.
fn obituary(node: DevNode, ended: Ended) -> String {
    let how = match ended.status {
        Ok(status) => status.to_string(),
        Err(why) => format!("its status is unknown: {why}"),
    };
    match ended.last_line {
        Some(line) => format!("{node} exited unexpectedly ({how}). Its last line was: {line}"),
        None => format!("{node} exited unexpectedly ({how})"),
    }
}

/// Tells the person at the terminal. They may have closed it, and the nodes must still be stopped.
pub(crate) fn say(text: &str) {
    let _ = io::stderr().write_all(format!("{text}\n").as_bytes());
}
