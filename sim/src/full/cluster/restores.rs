//! Writes the state files of a history, and restores its partitions again and again while it runs (X29).
//!
//! A restore is often interrupted, and goes on later with what the bucket has then.

use std::collections::BTreeMap;

use broker_bucket::restore::{Backup, Choice, Replay, ReplayError};
use broker_bucket::state::{BrokerState, Catalog, CatalogTopic, Committed, PartitionEntry};
use broker_bucket::testing::at_once;
use broker_core::link::{CheckedCopy, CopyStep, LinkState};
use broker_core::record::{Batches, Content, Offset};
use raft_core::GroupId;

use super::Cluster;
use super::uploaders::Task;
use crate::full::app::compaction::records_of;
use crate::full::app::{Verdict, demand};
use crate::full::marks::Mark;
use crate::full::mutant::Mutant;
use crate::invariant::{Checked, Invariant, Violation};

#[derive(Default)]
pub(super) struct Restores {
    /// When a leader was first seen with each high watermark.
    acknowledged: BTreeMap<GroupId, Vec<(i64, Offset)>>,
    copies: BTreeMap<GroupId, Copy>,
}

/// A partition that is being restored.
#[derive(Default)]
struct Copy {
    state: LinkState,
    records: BTreeMap<Offset, Content>,
}

impl Restores {
    pub(super) fn note_acknowledged(&mut self, group: GroupId, now_ms: i64, end: Offset) {
        let ends = self.acknowledged.entry(group).or_default();
        if ends.last().is_none_or(|(_, last)| *last < end) {
            ends.push((now_ms, end));
        }
    }

    fn acknowledged_before(&self, group: GroupId, time_ms: i64) -> Offset {
        let ends = self.acknowledged.get(&group).into_iter().flatten();
        ends.take_while(|(at, _)| *at < time_ms).last().map_or(Offset::ZERO, |(_, end)| *end)
    }
}

/// The name of a partition's topic, and of a consumer group. That commits an offset for each record that it has written there.
fn name_of(group: GroupId) -> String {
    group.to_string()
}

/// The coordinator of that group.
fn coordinator_of(group: GroupId) -> GroupId {
    GroupId::new(group.number(), u32::MAX)
}

impl Cluster {
    /// Now and then, a leader writes a state file, and a restore goes on.
    pub(super) fn keep_backup(&mut self, host: usize, group: GroupId, task: &mut Task) -> Checked {
        if self.uploaders.rng.chance(40) && !self.store_fails() {
            self.write_state(host, group, task);
        }
        if !self.uploaders.rng.chance(15) {
            return Ok(());
        }
        self.restore(group).map_err(|seen| Violation::new(Invariant::X29, seen).within(group))
    }

    fn write_state(&mut self, host: usize, group: GroupId, task: &mut Task) {
        let (folder, now_ms) = (self.uploaders.store.folder(), self.now_ms());
        let Some(schedule) = &mut task.schedule else { return };
        let (start, end) = task.shared.state.tiers(|tiers| (tiers.start(), tiers.uploaded_end()));
        let (epoch, complete_ms) = (schedule.epoch(), schedule.complete_ms());
        let offset = self.uploaders.restores.acknowledged_before(group, now_ms);
        let committed = Committed { topic: uuid::Uuid::nil(), partition: 0, offset, metadata: String::new() };
        let state = BrokerState {
            partitions: [(
                group,
                PartitionEntry { epoch, start, end, complete_ms, share_starts: BTreeMap::new() },
            )]
            .into(),
            coordinators: [(coordinator_of(group), [(name_of(group), vec![committed])].into())].into(),
        };
        let groups = || self.plan.groups.iter().map(|plan| plan.group);
        let topics = groups().map(|it| CatalogTopic {
            name: name_of(it),
            partitions: vec![it],
            ..CatalogTopic::default()
        });
        let catalog = Catalog {
            topics: topics.collect(),
            coordinators: vec![coordinator_of(group)],
            ..Catalog::default()
        };
        let written = at_once(folder.write_state(host as u64, &state, now_ms))
            .and(at_once(folder.write_catalog(&catalog, now_ms)));
        if written.is_ok() {
            schedule.published(now_ms);
        }
    }

    fn restore(&mut self, group: GroupId) -> Verdict {
        let choice = Choice { topic: Some(name_of(group)), at_ms: None };
        let opened =
            at_once(Backup::open(self.uploaders.store.folder(), &choice)).map_err(|why| why.to_string())?;
        let Some(backup) = opened else { return Ok(()) };
        let (mut copy, entry) =
            (self.uploaders.restores.copies.remove(&group).unwrap_or_default(), backup.entry(group));
        let mut replay = Replay::new(backup.folder.clone(), group, entry.clone(), copy.state);
        let mut steps =
            if self.uploaders.rng.chance(400) { self.uploaders.rng.between(2, 5) } else { u64::MAX };
        loop {
            match at_once(replay.next()) {
                Ok(Some((step, bytes))) => copy.take(&step, bytes)?,
                Ok(None) => break,
                Err(ReplayError::Overtaken) => {
                    self.summary.marks.hit(Mark::RestoreOvertaken);
                    return Ok(());
                }
                Err(ReplayError::Incomplete { .. })
                    if self.now >= self.uploaders.pause.start && self.uploaders.pause.end > 0 =>
                {
                    return Ok(());
                }
                Err(why) => return Err(format!("cannot be restored: {why}")),
            }
            steps -= 1;
            if self.mutant == Some(Mutant::M202) && copy.state.end >= entry.end {
                break;
            } else if steps == 0 {
                self.uploaders.restores.copies.insert(group, copy);
                return Ok(());
            }
        }
        self.check_restored(group, &backup, &copy)
    }

    fn check_restored(&mut self, group: GroupId, backup: &Backup, Copy { state, records }: &Copy) -> Verdict {
        self.oracle
            .model(group)
            .records()
            .map_or(Ok(()), |ledger| ledger.restored(state.start..state.end, records))?;
        if backup.incomplete.contains(&group) {
            return Ok(());
        }
        let (point, end) = (backup.point_ms, state.end);
        let acknowledged = self.uploaders.restores.acknowledged_before(group, point);
        demand!(
            acknowledged <= end,
            "is restored up to offset {end}, but had {acknowledged} before its recovery point, {point} ms"
        );
        let newest = (self.mutant == Some(Mutant::M203))
            .then(|| at_once(backup.positions_at(i64::MAX)).ok())
            .flatten();
        for committed in
            newest.as_ref().unwrap_or(&backup.positions).committed.get(&name_of(group)).into_iter().flatten()
        {
            demand!(
                committed.offset <= end,
                "is restored up to offset {end}, and its producer goes on at {}",
                committed.offset
            );
        }
        self.summary.marks.hit_if(acknowledged > state.start, Mark::RestoredToPoint);
        Ok(())
    }
}

impl Copy {
    fn take(&mut self, step: &CopyStep, bytes: bytes::Bytes) -> Verdict {
        demand!(step.from == self.state.end, "is restored with {step:?}, at offset {}", self.state.end);
        let bytes = CheckedCopy::parse(bytes).map_err(|why| why.to_string())?.bytes;
        let chunk = CopyStep::decode(&bytes).map(|(_, chunk)| bytes.slice_ref(chunk)).unwrap_or_default();
        for batch in Batches::new(chunk).flatten().filter(|batch| !batch.header().is_control()) {
            self.records.extend(records_of(batch.bytes())?.into_iter().map(|record| (record.offset, record)));
        }
        self.state = self.state.after(step);
        self.records = self.records.split_off(&self.state.start);
        Ok(())
    }
}
