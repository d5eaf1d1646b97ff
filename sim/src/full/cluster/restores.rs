//! Restores the partitions of a history again and again while it runs (X29).
//!
//! A restore is often interrupted, and goes on later with what the bucket has then.

use std::collections::BTreeMap;

use broker_bucket::restore::{Backup, Choice, Gap, Replay, ReplayError};
use broker_bucket::state::Timeline;
use broker_bucket::testing::at_once;
use broker_core::record::Offset;
use raft_core::GroupId;

use super::Cluster;
use super::publishers::name_of;
use crate::full::app::{Verdict, demand};
use crate::full::marks::Mark;
use crate::full::mutant::Mutant;
use crate::invariant::{Checked, Invariant, Violation};
use crate::restored::Restored;

#[derive(Default)]
pub(super) struct Restores {
    /// When a leader was first seen with each high watermark.
    acknowledged: BTreeMap<GroupId, Vec<(i64, Offset)>>,
    copies: BTreeMap<GroupId, Restored>,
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

impl Cluster {
    pub(super) fn sometimes_restore(&mut self, group: GroupId, permille: u64) -> Checked {
        if !self.uploaders.rng.chance(permille) {
            return Ok(());
        }
        self.restore(group).map_err(|seen| Violation::new(Invariant::X29, seen).within(group))
    }

    fn restore(&mut self, group: GroupId) -> Verdict {
        let timelines =
            at_once(self.uploaders.store.folder().read_timelines()).map_err(|why| why.to_string())?;
        let Some(timeline) = timelines.iter().find(|it| it.id() == self.uploaders.publishers.timeline())
        else {
            return Ok(());
        };
        let choice = Choice { topic: Some(name_of(group)), ..Choice::default() };
        let Some(backup) = at_once(Backup::open(timeline, &choice)).map_err(|why| why.to_string())? else {
            return Ok(());
        };
        demand!(backup.gaps.is_empty(), "cannot be restored: {:?}", backup.gaps);

        let extent = backup.extent(&backup.catalog.topics[0], group);
        let end = extent.end();
        let mut copy = self.uploaders.restores.copies.remove(&group).unwrap_or_default();
        let mut replay = Replay::new(backup.folder.clone(), group, extent, copy.state);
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
                Err(ReplayError::Gap(gap)) if self.follows_from_pause(&gap) => return Ok(()),
                Err(why) => return Err(format!("cannot be restored: {why}")),
            }

            steps -= 1;
            if self.mutant == Some(Mutant::RestoreEndsWithStateFile) && copy.state.end >= end {
                break;
            } else if steps == 0 {
                self.uploaders.restores.copies.insert(group, copy);
                return Ok(());
            }
        }

        // The copy has a hole where records were deleted before their upload.
        copy.state.start = copy.state.start.max(replay.findings().deleted_end.min(copy.state.end));
        copy.records = copy.records.split_off(&copy.state.start);
        self.check_restored(group, timeline, &backup, &copy)
    }

    /// While the backup is switched off, the cleaner removes values whose successors are not uploaded.
    fn follows_from_pause(&self, gap: &Gap) -> bool {
        let pause = &self.uploaders.pause;
        pause.end > 0 && self.now >= pause.start && gap.is_uncopied()
    }

    fn check_restored(
        &mut self,
        group: GroupId,
        timeline: &Timeline,
        backup: &Backup,
        Restored { state, records }: &Restored,
    ) -> Verdict {
        let end = state.end;
        self.oracle.model(group).records().map_or(Ok(()), |it| it.restored(state.start..end, records))?;
        if backup.incomplete.contains(&group) {
            return Ok(());
        }

        let point = backup.point_ms;
        let acknowledged = self.uploaders.restores.acknowledged_before(group, point);
        demand!(
            acknowledged <= end,
            "is restored up to offset {end}, but had {acknowledged} before its recovery point, {point} ms"
        );

        let newest = (self.mutant == Some(Mutant::NewestGroupOffsetsRestored))
            .then(|| at_once(backup.newest_positions(timeline)).ok())
            .flatten();
        let positions = newest.as_ref().unwrap_or(&backup.positions);
        for committed in positions.committed.get(&name_of(group)).into_iter().flatten() {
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
