//! Deletes old records, as the settings of their topics say.
//!
//! The leader of a partition decides, and then proposes a command to all replicas. So they have the same first record,
//! also after a change of leader.

use std::sync::Arc;
use std::time::Duration;

use manager::ManagerClient;
use manager::metadata::{Metadata, TopicKind};
use manager::rounds;
use raft_core::GroupId;
use raft_net::Outcome;
use tokio::task::JoinSet;

use super::catalog;
use super::registry::Registry;
use crate::partition::Command;
use crate::record::{Offset, now_ms};
use crate::service::PartitionRead;

/// How often to look for old records.
const INTERVAL: Duration = Duration::from_secs(5);
/// How long a command may take. If it fails, the next round tries again.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How many commands are in flight at the same time.
const AT_ONCE: usize = 64;

/// Deletes old records until the node stops.
pub(super) async fn run(client: ManagerClient, registry: Arc<Registry>) {
    let mut ticks = rounds::every(INTERVAL);
    loop {
        ticks.tick().await;
        if due(&client.view().current(), &registry).is_empty() {
            continue;
        }
        // A broker that was away sees old settings first. They could delete what a topic keeps now.
        let Ok(metadata) = client.read_current().await else { continue };
        // So could managers that were restored from a backup. Some broker may know better.
        if client.check_followers(&metadata).is_err() {
            continue;
        }
        let mut commands = JoinSet::new();
        for (group, start) in due(&metadata, &registry) {
            if commands.len() >= AT_ONCE {
                commands.join_next().await;
            }
            let handle = client.handle().clone();
            commands.spawn(async move {
                match handle.submit(group, Command::StartAt(start).to_bytes(), TIMEOUT).await {
                    Outcome::Done(_) => tracing::debug!(%group, %start, "deleted old records"),
                    other => tracing::debug!(%group, %start, ?other, "cannot delete old records yet"),
                }
            });
        }
        while commands.join_next().await.is_some() {}
    }
}

/// The partitions that this broker leads and that have old records, with the offsets at which they should start.
fn due(metadata: &Metadata, registry: &Registry) -> Vec<(GroupId, Offset)> {
    let now = now_ms();
    let topics = metadata.topics().filter(|topic| matches!(topic.kind, TopicKind::Records(_)));
    let due = topics.flat_map(|topic| {
        let retention = catalog::retention(topic);
        topic.partitions.iter().filter_map(move |partition| {
            let reader = registry.get(partition.group)?;
            reader.watch().borrow().serving().ok()?;
            Some((partition.group, reader.state().start_for(retention, now)?))
        })
    });
    due.collect()
}
