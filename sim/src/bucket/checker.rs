//! Judges a restore (X31): whatever it has not reported must be exactly as in one history that has written its timeline.

use std::collections::BTreeMap;

use broker_core::partition::TimelineId;
use broker_core::record::{Content, Offset};
use raft_core::GroupId;

use super::files::Key;
use super::history::{CONSUMER_GROUP, History, topic_id};
use super::ledger::{Ledger, place};
use super::marks::Mark;
use super::partition::{Kind, Partition};
use super::restores::{Copied, Outcome, Request};
use super::state::State;
use crate::full::{Verdict, demand};

/// A broker that has not yet noticed a new timeline can finish a round in the old one, and a PUT can land late.
const OVERLAP_MS: i64 = 30_000;

impl State {
    pub(super) fn check_restore(&mut self, request: &Request, outcome: &Outcome) -> Verdict {
        let timeline = outcome.backup.folder.timeline;
        if self.blurred.contains(&timeline) {
            return Ok(());
        }
        self.check_choice(request, timeline)?;
        if self.inherits_blurred(timeline) {
            return Ok(());
        }

        let mut differences = Vec::new();
        for number in 0..self.histories.len() {
            if !self.histories[number].timelines.contains(&timeline) {
                continue;
            }
            match self.compare(&self.histories[number], request, outcome) {
                Ok(()) => {
                    self.note_marks(number, request, outcome);
                    return Ok(());
                }
                Err(seen) => differences.push(format!("compared with history {number}, {seen}")),
            }
        }
        Err(differences.join("; "))
    }

    /// Whether a history has begun this timeline, and has also shared an excused timeline with another history. It may
    /// then inherit the objects of the other history.
    fn inherits_blurred(&self, timeline: TimelineId) -> bool {
        let mut founders = self.histories.iter().filter(|history| history.begun.contains(&timeline));
        founders.any(|history| history.timelines.iter().any(|it| self.blurred.contains(it)))
    }

    /// A restore that chooses by itself must not pass over a timeline that was written later.
    fn check_choice(&self, request: &Request, chosen: TimelineId) -> Verdict {
        if request.timeline.is_some() || request.choice.past_ms().is_some() || self.omission.is_some() {
            return Ok(());
        }

        let mut last_ms = BTreeMap::new();
        for (key, (_, written_ms)) in &self.buckets[request.bucket].writers {
            let parts = Key::parse(key).filter(|it| it.folder == "state");
            if let Some(parts) = parts.filter(|it| it.timeline == chosen || it.name.contains("catalog")) {
                let last_ms = last_ms.entry(parts.timeline).or_insert(*written_ms);
                *last_ms = (*written_ms).max(*last_ms);
            }
        }

        let later = last_ms.iter().find(|(_, ms)| **ms > last_ms[&chosen] + OVERLAP_MS);
        demand!(later.is_none(), "it ignores a timeline that was written later: {later:?}");
        Ok(())
    }

    fn compare(&self, history: &History, request: &Request, outcome: &Outcome) -> Verdict {
        let backup = &outcome.backup;
        for (group, copied) in &outcome.partitions {
            let partition = history.partitions.get(group).ok_or(format!("{group} has never existed"))?;
            let checked = check_records(partition, copied)
                .and_then(|()| self.check_extent(&partition.ledger, request, outcome, copied))
                .and_then(|()| self.check_offsets(*group, request, outcome, copied));
            checked.map_err(|seen| format!("{group} {seen}"))?;
        }

        if request.choice.topic.is_none() {
            let point_ms = self.true_ms(backup.point_ms);
            for (group, partition) in history.existing() {
                let is_due = partition.backed_up_ms.is_some_and(|since_ms| since_ms < point_ms);
                demand!(!is_due || backup.catalog.partitions().any(|it| it == group), "{group} is missing");
            }
        }
        Ok(())
    }

    /// The earliest true time that a broker's clock may have labelled in this way.
    fn true_ms(&self, label_ms: i64) -> i64 {
        label_ms - self.clock_errors_ms.end()
    }

    /// The partition has each record that the restore has promised, and none that the request has excluded.
    fn check_extent(
        &self,
        ledger: &Ledger,
        request: &Request,
        outcome: &Outcome,
        copied: &Copied,
    ) -> Verdict {
        let Copied { restored, point_ms, gaps } = copied;
        let until_ms = request.choice.until_ms.unwrap_or(i64::MAX);
        let is_past = outcome.backup.past_ms.is_some() && self.were_clocks_right();
        let state_ms = request.choice.past_ms().filter(|_| is_past).unwrap_or(self.now_ms);

        let late = restored.records.values().find(|record| record.timestamp_ms > until_ms);
        demand!(late.is_none() || !self.were_clocks_right(), "has {late:?}, which is too late");

        let Some(point_ms) = point_ms.map(|ms| self.true_ms(ms.min(until_ms))) else { return Ok(()) };
        let start = ledger.start_at(state_ms);
        let end = ledger.end_before(point_ms).max(start);
        for record in &ledger.records[place(start)..place(end)] {
            let Content { offset, timestamp_ms, .. } = record.content;
            let is_cleaned = record.cleaned_ms.is_some_and(|ms| ms <= state_ms || timestamp_ms > state_ms);
            let is_reported = gaps
                .iter()
                .any(|gap| offset < gap.to && (offset >= gap.from || restored.state.start >= gap.to));
            demand!(
                restored.records.contains_key(&offset) || is_cleaned || is_reported,
                "has the offsets {} to {}, and lacks {record:?} from before its recovery point, {point_ms}",
                restored.state.start,
                restored.state.end
            );
        }
        Ok(())
    }

    /// The consumer group has committed an offset for each record that it has written. A wrong clock moves only the cut of
    /// `until_ms`.
    fn check_offsets(
        &self,
        group: GroupId,
        request: &Request,
        outcome: &Outcome,
        copied: &Copied,
    ) -> Verdict {
        let is_cut_elsewhere = request.choice.until_ms.is_some() && !self.were_clocks_right();
        if copied.point_ms.is_none() || !copied.gaps.is_empty() || is_cut_elsewhere {
            return Ok(());
        }

        let end = copied.restored.state.end;
        let offsets = outcome.backup.positions.committed.get(CONSUMER_GROUP).into_iter().flatten();
        for committed in offsets.filter(|it| it.topic == topic_id(group)) {
            demand!(
                committed.offset <= end,
                "ends at {end}, and its producer goes on at {}",
                committed.offset
            );
        }
        Ok(())
    }

    fn note_marks(&mut self, history: usize, request: &Request, outcome: &Outcome) {
        let backup = &outcome.backup;
        for (topic, group) in backup.catalog.topics.iter().map(|topic| (topic, topic.partitions[0])) {
            let Some(Copied { restored, .. }) = outcome.partitions.get(&group) else { continue };
            if !outcome.problems.is_empty() || restored.records.is_empty() {
                continue;
            }

            let ledger = &self.histories[history].partitions[&group].ledger;
            let extent = backup.extent(topic, group);
            let is_cut = request.choice.until_ms.is_some() && restored.state.end < extent.entry.end;
            self.marks
                .hit_if(restored.state.start < extent.entry.start.min(ledger.end()), Mark::DeletionUndone);
            self.marks.hit_if(is_cut, Mark::LaterRecordsLeftOut);
            self.marks.hit_if(!extent.entry.inherited.is_empty(), Mark::RestoredFromAncestor);
            self.marks.hit_if(!self.were_clocks_right(), Mark::RestoredWithWrongClocks);
            self.marks.hit_if(self.omission.is_some(), Mark::RestoredFromPartialList);
        }
    }
}

/// Each record is the original at its offset, and no key of a compacted topic has a value that a later record has replaced. Both
/// hold even where the restore has reported gaps.
fn check_records(partition: &Partition, Copied { restored, .. }: &Copied) -> Verdict {
    let ledger = &partition.ledger;
    for (offset, record) in &restored.records {
        demand!(ledger.content(*offset) == Some(record), "has {record:?} for {:?}", ledger.content(*offset));
    }
    demand!(restored.state.end <= ledger.end(), "ends at {}, after {}", restored.state.end, ledger.end());
    if partition.kind != Kind::Compacted {
        return Ok(());
    }

    let written = ledger.records[..place(restored.state.end)].iter().map(|record| &record.content);
    let last_offsets: BTreeMap<_, Offset> = written.map(|record| (&record.key, record.offset)).collect();
    let last_restored: BTreeMap<_, &Content> = restored.records.values().map(|it| (&it.key, it)).collect();
    for (key, record) in last_restored {
        let last = last_offsets[key];
        demand!(
            record.offset == last || record.value.is_none(),
            "revives {record:?}, which offset {last} has replaced"
        );
    }
    Ok(())
}
