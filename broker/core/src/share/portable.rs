//! The state of a share group in one partition, in the form that backups and links carry to another cluster.
//!
//! State files and tagged fields contain its JSON, so never rename a field or a variant.

use std::ops::Range;

use manager_metadata::groups::{ShareStart, StartAt};
use rangemap::RangeSet;
use serde::{Deserialize, Serialize};

use super::ledger::Ledger;
use super::states::RecordState;

/// Which jobs are settled, and the attempts and due times of the others. The limits on locks, delayed records,
/// blocked ranges and cancellations also limit its size.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueState {
    reset: u64,
    start: i64,
    /// Consecutive offsets from the start on: how many, and their state.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    runs: Vec<(u64, Stage)>,
}

/// How far a job has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Stage {
    /// Unsettled, after this many failed deliveries.
    Open(u16),
    /// The same, but not due before this time, in milliseconds since 1970.
    Delayed(u16, i64),
    /// Settled. The group has read all earlier records, so those that are open are due.
    Settled,
    /// Settled ahead of the group's read position.
    Cancelled,
}

impl Ledger {
    /// The state of a group whose start in the metadata is `chosen`. `None` if it has not begun, and was not reset.
    pub fn queue_state(&self, group: u64, chosen: ShareStart) -> Option<QueueState> {
        let Some(ledger) = self.group(group).filter(|ledger| ledger.reset() >= chosen.reset) else {
            let start = match chosen.at {
                StartAt::Configured => return None,
                StartAt::Earliest => 0,
                StartAt::Offset(offset) => offset,
            };
            return Some(QueueState { reset: chosen.reset, ..QueueState::at(start) });
        };

        let mut state = QueueState { reset: ledger.reset(), ..QueueState::at(ledger.start().as_i64()) };
        let read_position = ledger.end();
        let mut next = ledger.start();

        for (offsets, known) in ledger.states() {
            let stage = match known {
                RecordState::Available(failures) => Stage::Open(failures),
                // A standby cannot write the dead letter, so the job gets another delivery.
                RecordState::Archiving(cause) | RecordState::Held(cause) => Stage::Open(cause.deliveries()),
                RecordState::Delayed(delay) | RecordState::Deferred(delay) => {
                    Stage::Delayed(delay.failures, delay.due_ms)
                }
                RecordState::Cancelled if offsets.start >= read_position => Stage::Cancelled,
                RecordState::Settled | RecordState::Cancelled => Stage::Settled,
            };
            state.push(offsets.start.since(next), Stage::Open(0));
            state.push(offsets.end.since(offsets.start), stage);
            next = offsets.end;
        }
        Some(state)
    }
}

impl QueueState {
    /// The state of a group that has settled exactly the offsets before `start`.
    pub fn at(start: i64) -> Self {
        Self { reset: 0, start, runs: Vec::new() }
    }

    /// The first offset that is not settled.
    pub fn start(&self) -> i64 {
        self.start.max(0)
    }

    /// The offset after the last one that the state describes.
    pub fn end(&self) -> i64 {
        self.ranges().last().map_or(0, |(offsets, _)| offsets.end)
    }

    /// A number that changes when the group is reset. Numbers of different clusters are unrelated.
    pub fn reset(&self) -> u64 {
        self.reset
    }

    /// The state for a partition that contains only these offsets.
    #[must_use]
    pub fn within(&self, records: Range<i64>) -> Self {
        let start = self.start().max(records.start).min(records.end);
        let mut clamped = Self { reset: self.reset, ..Self::at(start) };

        for (offsets, stage) in self.ranges() {
            let kept = offsets.start.max(start)..offsets.end.min(records.end);
            if !kept.is_empty() {
                clamped.push(kept.end.abs_diff(kept.start), stage);
            }
        }
        clamped
    }

    /// How many offsets are settled in this state, but not in `other`.
    pub fn settled_beyond(&self, other: &Self) -> u64 {
        let mut only_here: RangeSet<i64> = self.settled().collect();
        other.settled().for_each(|offsets| only_here.remove(offsets));
        only_here.iter().map(|offsets| offsets.end.abs_diff(offsets.start)).sum()
    }

    /// Consecutive ranges from offset 0 on. None is empty, whatever the JSON contained.
    pub(super) fn ranges(&self) -> impl Iterator<Item = (Range<i64>, Stage)> {
        let runs = self.runs.iter().scan(self.start(), |next, &(count, stage)| {
            let offsets = *next..next.saturating_add_unsigned(count);
            *next = offsets.end;
            Some((offsets, stage))
        });
        [(0..self.start(), Stage::Settled)].into_iter().chain(runs).filter(|(offsets, _)| !offsets.is_empty())
    }

    fn settled(&self) -> impl Iterator<Item = Range<i64>> {
        self.ranges().filter(|(_, stage)| stage.is_final()).map(|(offsets, _)| offsets)
    }

    fn push(&mut self, count: u64, stage: Stage) {
        match self.runs.last_mut() {
            _ if count == 0 => {}
            None if stage.is_final() => self.start = self.start.saturating_add_unsigned(count),
            Some((last_count, last)) if *last == stage => *last_count += count,
            _ => self.runs.push((count, stage)),
        }
    }
}

impl Stage {
    fn is_final(self) -> bool {
        matches!(self, Self::Settled | Self::Cancelled)
    }
}
