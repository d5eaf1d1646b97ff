//! Finds the unfinished jobs that a limit or a trim has deleted or will soon delete, also in a group without workers.
//! The same round finds the paused groups and the held keys, and reads the scheduled jobs of groups without workers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_core::partition::{PartitionReader, Retention};
use broker_core::record::{Offset, now_ms};
use broker_core::service::PartitionRead;
use broker_core::service::share::ShareProgress;
use broker_core::share::{GroupLedger, ShareRuntime, Subscription};
use flotilla_ops::rounds;
use manager_metadata::groups::StartAt;
use manager_metadata::{Metadata, PartitionId, Topic};
use tokio::time::Instant;

use super::partitions::{policy, until};
use super::progress::READ_TIME;
use super::setbacks::{Endangered, Standing};
use crate::backend::ClusterBackend;
use crate::pace::Pace;
use crate::replicas::record_partitions::limits_of;

const INTERVAL: Duration = Duration::from_secs(2);
/// The status warns of jobs that have used up this share of their retention, in percent.
const WARN_AT_PERCENT: u64 = 80;

/// A partition that this broker leads, and that share groups read.
pub(super) struct SharedPartition<'a> {
    pub(super) topic: &'a Topic,
    pub(super) partition: PartitionId,
    pub(super) reader: PartitionReader,
    pub(super) runtime: Arc<ShareRuntime>,
}

impl ClusterBackend {
    /// Runs until the node stops.
    pub(super) async fn watch_deletions(&self) {
        let mut ticks = rounds::every(INTERVAL);
        // The partitions in which all groups have begun, with the version of the metadata and the epoch then.
        let mut begun = BTreeMap::new();
        // The partitions whose scheduled jobs have been read, with the high watermark and the groups then.
        let mut read = BTreeMap::new();
        let mut pace = Pace::default();

        loop {
            ticks.tick().await;
            if !pace.is_due(&self.client) {
                continue;
            }

            let metadata = self.metadata();
            let deadline = Instant::now() + READ_TIME;
            let before = std::mem::take(&mut begun);
            let mut endangered = BTreeMap::new();
            let mut standing = Standing::default();

            let all_led = self.led_for_share_groups(&metadata);
            for led in &all_led {
                let key = (led.topic.id, led.partition);
                let version = (metadata.changed_at(), led.runtime.epoch());
                if before.get(&key) == Some(&version) || led.begin_reset_groups(&metadata) {
                    begun.insert(key, version);
                }

                led.drop_deleted();
                led.report(&metadata, &mut standing);
                for (group, records) in led.endangered(&metadata, deadline).await {
                    *endangered.entry((group, led.topic.name.as_str())).or_default() += records;
                }
            }

            let named = endangered.into_iter().filter_map(|((group, topic), records)| {
                let group = metadata.share_group_by_number(group)?.name.clone();
                Some(Endangered { group, topic: topic.to_owned(), records })
            });
            self.shares.setbacks.set_endangered(named.collect());
            self.shares.setbacks.set_standing(standing);

            let deadline = Instant::now() + READ_TIME;
            let before = std::mem::take(&mut read);
            for led in &all_led {
                let key = (led.topic.id, led.partition);
                let end = led.reader.watch().borrow().high_watermark;
                // A group may begin after its jobs were sent.
                let version = (end, led.groups_where(|_| true));

                if before.get(&key) == Some(&version)
                    || led.read_scheduled(&metadata, end, deadline).await.is_some()
                {
                    read.insert(key, version);
                }
            }
        }
    }

    fn led_for_share_groups<'a>(&self, metadata: &'a Metadata) -> Vec<SharedPartition<'a>> {
        let mut all = Vec::new();
        for topic in metadata.topics().filter(|topic| metadata.share_groups_of(topic.id).next().is_some()) {
            for group in topic.partitions.iter().map(|partition| partition.group) {
                if let Some(reader) = self.registry().get(group)
                    && let Ok(runtime) = self.share_runtime(group, &reader)
                    && let Some((_, partition)) = metadata.partition_of(group)
                {
                    all.push(SharedPartition { topic, partition, reader, runtime });
                }
            }
        }
        all
    }
}

impl SharedPartition<'_> {
    /// Commits the start of each group that was reset and has not fetched since. Otherwise its jobs could not be told from records
    /// that were deleted before the reset. Returns whether all groups have begun.
    pub(super) fn begin_reset_groups(&self, metadata: &Metadata) -> bool {
        let log_start = self.reader.watch().borrow().log_start;
        let mut is_complete = true;

        for group in metadata.share_groups_of(self.topic.id) {
            let Some(start) = group.start(self.topic.id, self.partition) else { continue };
            let offset = match start.at {
                StartAt::Offset(offset) => Offset::new(offset).max(log_start),
                StartAt::Earliest => log_start,
                StartAt::Configured => continue,
            };
            let of = Subscription { group: group.number, reset: start.reset };
            let raft_group = self.topic.partitions[self.partition.as_u32() as usize].group;

            self.runtime.with(|leader, _| match leader.begun(of) {
                Some(_) => {}
                // The state of the earlier reset stays until its dead letters are written.
                None if !leader.retire(of.group, ..of.reset) => is_complete = false,
                None => drop(leader.begin(of, offset, policy(metadata, of.group, raft_group))),
            });
        }
        is_complete
    }

    /// Adds the dropped and the held records. A topic's first partition also adds the paused groups.
    fn report(&self, metadata: &Metadata, standing: &mut Standing) {
        for (number, drops) in self.reader.state().ledger(|ledger| ledger.drops()) {
            let Some(group) = metadata.share_group_by_number(number) else { continue };
            for (why, drops) in drops {
                standing.add_drops(&group.name, self.topic.name.as_str(), why, drops);
            }
        }

        for of in self.groups_where(|_| true) {
            let held = self.runtime.count(of, ShareProgress::default()).held;
            // The held jobs of a standby are retried in the source cluster.
            if held > 0
                && let Some(group) = metadata.share_group_by_number(of.group)
                && !metadata.awaits_promotion(&group.name, self.topic)
            {
                *standing.held.entry(group.name.clone()).or_default() += held;
            }
        }

        if self.partition.as_u32() == 0 {
            let names = metadata.share_groups_of(self.topic.id).map(|group| &group.name);
            standing.paused.extend(names.filter(|name| metadata.group_configs(name).is_paused).cloned());
        }
    }

    /// Has each group delay its next scheduled records. Otherwise a queue without workers would accept jobs that do not
    /// fit into the broker's memory, and nothing would report a limit. `None` if the deadline has passed.
    async fn read_scheduled(&self, metadata: &Metadata, end: Offset, deadline: Instant) -> Option<()> {
        if metadata.topic_configs(self.topic).delivery_delay().is_some() {
            for of in self.groups_where(|group| group.end() < end) {
                until(deadline, self.runtime.look_ahead(of)).await?;
            }
        }
        Some(())
    }

    /// Has the leader give up the records before the start of the log, which reports them.
    fn drop_deleted(&self) {
        let log_start = self.reader.watch().borrow().log_start;
        for of in self.groups_before(log_start) {
            self.runtime.with(|leader, _| leader.start_at(of.group, log_start));
        }
    }

    /// How many unfinished records of each group are near their expiry, or near the end of a topic's retention.
    async fn endangered(&self, metadata: &Metadata, deadline: Instant) -> Vec<(u64, u64)> {
        let limits = limits_of(metadata, self.topic);
        let shorter = |limit: u64| limit / 100 * WARN_AT_PERCENT;
        let retention = Retention { ms: limits.ms.map(shorter), bytes: limits.bytes.map(shorter) };
        let Some(horizon) = self.reader.state().start_for(retention, now_ms()) else { return Vec::new() };

        let mut found = Vec::new();
        for of in self.groups_before(horizon) {
            until(deadline, self.runtime.skip_hidden(of)).await;
            let old = self.reader.watch().borrow().log_start..horizon;
            let progress = self.reader.state().ledger(|ledger| Some(ledger.group(of.group)?.progress(old)));

            let records = progress.map_or(0, |it| it.lag.saturating_sub(it.archiving));
            found.extend((records > 0).then_some((of.group, records)));
        }
        found
    }

    /// The groups that have an unfinished record before this offset.
    fn groups_before(&self, offset: Offset) -> Vec<Subscription> {
        self.groups_where(|group| group.start() < offset)
    }

    fn groups_where(&self, matches: impl Fn(&GroupLedger) -> bool) -> Vec<Subscription> {
        self.reader
            .state()
            .ledger(|ledger| ledger.groups().filter(|(_, group)| matches(group)).map(|(of, _)| of).collect())
    }
}
