//! A node serves only from [`FeatureLevel::OLDEST_SERVED`] on, so only the state machines know lower levels.
//!
//! A new cluster begins at level 1, and old data directories have the level of their version. Below the gate, managers
//! only elect, register nodes and raise the level. A broker only follows the metadata. It opens no partition, so it
//! proposes nothing that a replica of an older version could misread.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use raft_core::{GroupId, NodeId};
use tokio::time::{Instant, sleep, timeout};

use crate::client::ManagerClient;
use crate::machine::MetadataView;
use crate::state::{FeatureLevel, Metadata};

/// How often a node below the gate looks at the other nodes.
const INTERVAL: Duration = Duration::from_secs(1);
/// How often the node logs what the cluster waits for.
const WARN_EVERY: Duration = Duration::from_secs(10);
/// A connected node registers its level within this time, which covers two failed attempts.
const REGISTERS_WITHIN: Duration = Duration::from_secs(15);

/// Why a cluster serves no clients: its feature level is too low.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LevelTooLow {
    level: FeatureLevel,
    /// The nodes that have not registered a level that is high enough.
    awaited: Vec<AwaitedNode>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct AwaitedNode {
    role: &'static str,
    id: NodeId,
    /// `None` for a manager that has never registered.
    knows: Option<FeatureLevel>,
}

impl LevelTooLow {
    /// `None` if the cluster serves. `managers` are the managers that have a vote.
    pub fn of(metadata: &Metadata, managers: impl IntoIterator<Item = NodeId>) -> Option<Self> {
        if metadata.level().is_served() {
            return None;
        }

        let brokers =
            metadata.brokers().map(|it| AwaitedNode { role: "broker", id: it.id(), knows: Some(it.knows) });
        let managers = managers.into_iter().map(|id| AwaitedNode {
            role: "manager",
            id,
            knows: metadata.manager_knows(id),
        });
        let awaited = brokers.chain(managers).filter(|node| !node.knows.is_some_and(FeatureLevel::is_served));

        Some(Self { level: metadata.level(), awaited: awaited.collect() })
    }

    /// The nodes without which the level cannot rise.
    pub fn awaited(&self) -> impl Iterator<Item = NodeId> {
        self.awaited.iter().map(|node| node.id)
    }
}

impl fmt::Display for LevelTooLow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let needed = FeatureLevel::OLDEST_SERVED;
        write!(
            f,
            "the cluster serves no clients until its feature level has risen from {} to {needed}",
            self.level
        )?;
        if self.awaited.is_empty() {
            return f.write_str(": wait a moment");
        }

        let nodes: Vec<String> =
            self.awaited.iter().map(|node| format!("{} {}", node.role, node.id)).collect();
        write!(
            f,
            ". Start these nodes with this version: {}. If a node is lost, run: flotilla cluster upgrade-without ID",
            nodes.join(", ")
        )
    }
}

/// Waits until the cluster has a level that this program serves. Returns `false` if the node stops first.
pub async fn passed(view: &MetadataView) -> bool {
    view.clone().wait_for(|metadata| metadata.level().is_served()).await.is_ok()
}

/// Waits until the gate is [`passed`], or until this node finds its copy of the metadata damaged.
///
/// A damaged copy does not show the level, and only the managers can repair it. Meanwhile the broker's partitions may
/// need its votes.
pub async fn passed_or_unknown(client: &ManagerClient) {
    let is_damaged = || {
        let root = client.handle().status(GroupId::ROOT);
        root.is_some_and(|root| root.in_doubt || root.fenced.is_some())
    };

    while !is_damaged() && timeout(INTERVAL, passed(client.view())).await.is_err() {}
}

/// Runs a task once the gate is [`passed`].
pub fn behind<F: Future<Output = ()>>(view: &MetadataView, task: F) -> impl Future<Output = ()> + use<F> {
    let view = view.clone();
    async move {
        if passed(&view).await {
            task.await;
        }
    }
}

/// Logs what the cluster waits for, until the gate is passed.
///
/// Stops the node if a running node holds the level below the gate. That happens in a rolling upgrade, where each
/// further node would stop serving too. `managers` come from the settings, because a broker may not know the voters.
pub async fn watch(client: ManagerClient, managers: Vec<NodeId>) {
    let mut holding_since: BTreeMap<NodeId, Instant> = BTreeMap::new();
    let mut warned_at = Instant::now();

    while !client.view().current().level().is_served() {
        sleep(INTERVAL).await;

        // Without a majority of the managers, no node can register, and the local metadata may be outdated.
        let is_current = client.with_timeout(INTERVAL).read_current().await.is_ok();
        let too_low = LevelTooLow::of(&client.view().current(), managers.iter().copied());
        let Some(too_low) = too_low.filter(|_| is_current) else {
            holding_since.clear();
            continue;
        };

        let earlier = std::mem::take(&mut holding_since);
        for AwaitedNode { role, id, knows } in &too_low.awaited {
            let Some(knows) = knows.filter(|_| *id != client.handle().id()) else { continue };
            if !is_running(&client, *id).await {
                continue;
            }

            let since =
                *holding_since.entry(*id).or_insert(earlier.get(id).copied().unwrap_or_else(Instant::now));
            if since.elapsed() >= REGISTERS_WITHIN {
                tracing::error!(
                    "join: {role} {id} is running and holds the cluster at feature level {knows}, but this version \
                     needs level {}. Start this node with its previous version, and finalise the previous upgrade. Or \
                     stop all nodes, and start them with this version",
                    FeatureLevel::OLDEST_SERVED
                );
                return client.handle().stop().await;
            }
        }

        if warned_at.elapsed() >= WARN_EVERY {
            tracing::warn!("join: {too_low}");
            warned_at = Instant::now();
        }
    }
}

/// Whether a node is connected to this node. A broker with a new disk does not count, because it cannot register.
pub async fn is_running(client: &ManagerClient, node: NodeId) -> bool {
    let Some(connected) = client.handle().peer(node).await else { return false };
    client.view().current().broker(node).is_none_or(|broker| broker.replica == connected)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{BrokerRegistration, Command};
    use crate::testing::{apply, cluster_at, registration};

    #[test]
    fn below_level_14_the_cluster_waits_for_each_node_that_has_not_registered_that_level() {
        let managers = [101, 102].map(NodeId::new);
        let knows = FeatureLevel::OLDEST_SERVED;
        let mut metadata = cluster_at(FeatureLevel::new(13));
        apply(&mut metadata, Command::RegisterBroker(BrokerRegistration { knows, ..registration(2) }));
        apply(&mut metadata, Command::RegisterManager { manager: managers[0], knows });

        let text = LevelTooLow::of(&metadata, managers).expect("level 13").to_string();
        assert!(
            text.contains(
                "from 13 to 14. Start these nodes with this version: broker 1, broker 3, manager 102."
            ),
            "{text}"
        );
        assert_eq!(LevelTooLow::of(&cluster_at(knows), managers), None);
    }
}
