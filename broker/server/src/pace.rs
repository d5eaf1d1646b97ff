//! Spares an idle broker most walks over all partitions.
//!
//! Several tasks look at every partition each second. While neither the metadata nor the status of any replica changes,
//! only the passing of time can give them work. They then walk less often, the more partitions the cluster has.

use std::time::Duration;

use manager_metadata::ManagerClient;
use raft_core::LogIndex;
use tokio::time::Instant;

/// An idle task walks over about so many partitions a second. A smaller cluster skips no walk.
const PARTITIONS_PER_SECOND: u64 = 500;
/// The longest time between two walks.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// No walk is skipped for so long after a change, because the partitions' views follow the status with a delay.
const SETTLING: Duration = Duration::from_secs(2);

/// The versions of the metadata and of the node's status.
type Versions = (LogIndex, u64);

/// Decides in which rounds one task walks over the partitions.
#[derive(Default)]
pub(crate) struct Pace(Option<LastWalk>);

struct LastWalk {
    at: Instant,
    versions: Versions,
    /// When the task first saw these versions.
    changed_at: Instant,
}

impl Pace {
    /// Whether the task must walk in this round.
    pub(crate) fn is_due(&mut self, client: &ManagerClient) -> bool {
        let metadata = client.view().current();
        let versions = (metadata.changed_at(), *client.handle().changes().borrow());

        self.is_due_at(Instant::now(), versions, metadata.partition_count())
    }

    fn is_due_at(&mut self, now: Instant, versions: Versions, partitions: u64) -> bool {
        let Some(last) = self.0.as_mut().filter(|last| last.versions == versions) else {
            self.0 = Some(LastWalk { at: now, versions, changed_at: now });
            return true;
        };

        let pause = Duration::from_secs(partitions / PARTITIONS_PER_SECOND).min(LONGEST_PAUSE);
        let is_due = now - last.at >= pause || now - last.changed_at < SETTLING;
        if is_due {
            last.at = now;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds of a minute in which a task walks, if the status changes in the second `change`.
    fn walks(partitions: u64, change: u64) -> Vec<u64> {
        let start = Instant::now();
        let mut pace = Pace::default();

        let is_due = |second: &u64| {
            let versions = (LogIndex::ZERO, u64::from(*second >= change));
            pace.is_due_at(start + Duration::from_secs(*second), versions, partitions)
        };
        (0..60).filter(is_due).collect()
    }

    #[test]
    fn a_small_cluster_walks_in_every_round() {
        assert_eq!(walks(499, 0).len(), 60);
    }

    #[test]
    fn a_large_cluster_walks_after_each_change_and_rarely_otherwise() {
        assert_eq!(walks(10_000, 30), [0, 1, 21, 30, 31, 51]);
        assert_eq!(walks(1_000_000, 0), [0, 1, 31]);
    }
}
