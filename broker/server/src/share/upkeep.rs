//! What share-partitions need while no member asks: a runtime on each new leader, current configs, a count of the
//! delayed records, a look at the groups that hold records back, and the removal of deleted and expired groups.
//!
//! An idle group costs work only when the metadata changes.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use broker_core::partition::PartitionReader;
use broker_core::record::LeaderEpoch;
use broker_core::service::share::ShareProgress;
use broker_core::share::{ShareRuntime, Subscription};
use flotilla_ops::rounds;
use manager_metadata::Metadata;
use raft_core::{GroupId, LogIndex};
use tokio::time::Instant;

use super::partitions::{policy, until};
use super::progress::READ_TIME;
use super::setbacks::HeldBack;
use crate::backend::ClusterBackend;
use crate::pace::Pace;

const INTERVAL: Duration = Duration::from_secs(1);
/// The rounds after which a leader frees the memory of groups that no client has used in all of them.
const ROUNDS_TO_REST: u32 = 300;

/// The state of a share group in a partition.
type Found = (GroupId, Arc<ShareRuntime>, Subscription);

/// The partitions in which all was up to date, with the version of the metadata, the epoch and the number of states then.
type Checked = HashMap<GroupId, (LogIndex, LeaderEpoch, usize)>;

impl ClusterBackend {
    /// Runs until the node stops.
    pub(crate) async fn keep_share_partitions(self: Arc<Self>) {
        let rounds = async {
            let (mut ticks, mut checked) = (rounds::every(INTERVAL), Checked::new());
            let mut pace = Pace::default();
            loop {
                for _ in 0..ROUNDS_TO_REST {
                    ticks.tick().await;
                    let walks_all = pace.is_due(&self.client);
                    self.count_delays(walks_all);
                    if walks_all {
                        self.forget_deleted(self.refresh_share_partitions(&mut checked)).await;
                    }
                    self.review_setbacks().await;
                }
                for runtime in self.shares.running() {
                    runtime.with(|leader, _| leader.rest());
                }
            }
        };
        tokio::join!(rounds, self.expire_share_groups(), self.watch_deletions());
    }

    async fn review_setbacks(&self) {
        let (metadata, deadline) = (self.metadata(), Instant::now() + READ_TIME);
        self.shares.setbacks.forget_deleted(|number| metadata.share_group_by_number(number).is_some());

        let mut full = BTreeMap::new();
        for (partition, runtime) in self.shares.runtimes().iter() {
            let (delayed, blocked) =
                runtime.with(|leader, _| (leader.at_delay_bound(), leader.at_blocked_limit()));
            let groups = delayed.into_iter().map(|of| of.group).chain(blocked).chain(runtime.locked_out());
            full.extend(groups.map(|group| ((*partition, group), runtime.clone())));
        }

        let mut all = Vec::new();
        for ((partition, number), runtime) in full {
            all.extend(held_back(&metadata, partition, number, &runtime, deadline).await);
        }
        self.shares.setbacks.review(all);
    }

    /// Returns the states that this broker's metadata does not know.
    fn refresh_share_partitions(&self, checked: &mut Checked) -> Vec<Found> {
        drop(self.shares.running());
        let (metadata, before, mut unknown) = (self.metadata(), core::mem::take(checked), Vec::new());
        let is_shared = |reader: &PartitionReader| reader.state().ledger(|ledger| ledger.groups().len()) > 0;
        for group in self.registry().groups_where(is_shared) {
            let Some(reader) = self.registry().get(group) else { continue };
            let count = reader.state().ledger(|ledger| ledger.groups().len());
            let Ok(runtime) = self.share_runtime(group, &reader) else { continue };
            let (version, unknown_before) = ((metadata.changed_at(), runtime.epoch(), count), unknown.len());
            if before.get(&group) != Some(&version) {
                let states: Vec<_> =
                    reader.state().ledger(|ledger| ledger.groups().map(|(of, _)| of).collect());
                for of in states {
                    if is_current(&metadata, group, of) {
                        runtime.configure(of.group, policy(&metadata, of.group, group));
                    } else {
                        unknown.push((group, runtime.clone(), of));
                    }
                }
            }
            if unknown.len() == unknown_before {
                checked.insert(group, version);
            }
        }
        unknown
    }

    /// Drops the states that the managers do not know either. They were found before the read, so none is newer than its result.
    async fn forget_deleted(&self, unknown: Vec<Found>) {
        if unknown.is_empty() {
            return;
        }
        let Ok(metadata) = self.client.read_current().await else { return };
        // Managers that were restored from a backup may know less than a broker.
        if self.client.check_followers(&metadata).is_err() {
            return;
        }
        for (_, runtime, of) in
            unknown.into_iter().filter(|(group, _, of)| !is_current(&metadata, *group, *of))
        {
            runtime.with(|leader, _| {
                if leader.retire(of.group, of.reset..=of.reset) {
                    leader.forget(of);
                }
            });
        }
    }
}

/// The records that a limit keeps a group from reading. A group can stay at a limit for days, so this uses only the
/// leader's counts, and neither walks the ledger nor reads the age of a record.
async fn held_back(
    metadata: &Metadata,
    partition: GroupId,
    number: u64,
    runtime: &Arc<ShareRuntime>,
    deadline: Instant,
) -> Option<HeldBack> {
    let group = metadata.share_group_by_number(number)?;
    let (topic, id) = metadata.partition_of(partition)?;
    let of = Subscription { group: number, reset: group.start(topic.id, id)?.reset };

    until(deadline, runtime.look_ahead(of)).await;
    let progress = runtime.count(of, ShareProgress::default());
    if progress.held_back == 0 || runtime.has_ended() {
        return None;
    }

    let local = policy(metadata, number, partition).local;
    Some(HeldBack {
        group: group.name.clone(),
        topic: topic.name.to_string(),
        partition: id.as_u32(),
        records: progress.held_back,
        is_stalled: progress.is_stalled && !local.is_paused && !local.awaits_promotion,
        limit: progress.limit(),
    })
}

/// Whether the group still reads the partition. A state of an earlier reset stays until the group begins anew, so that its dead
/// letters are written, and a leader with old metadata cannot begin it again.
fn is_current(metadata: &Metadata, group: GroupId, of: Subscription) -> bool {
    let start = || {
        let (topic, partition) = metadata.partition_of(group)?;
        metadata.share_group_by_number(of.group)?.start(topic.id, partition)
    };
    start().is_some_and(|start| start.reset >= of.reset)
}
