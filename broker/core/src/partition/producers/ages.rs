//! Knows how long the producers of a partition have been idle, and forgets them after `producer.id.expiration.ms`. Replicated.
//!
//! A batch does not say when it has arrived, and its timestamps are the client's. So from time to time the leader puts its
//! clock into the log, with [`AgeProducers`]. That *dates* the batches since the last such command.
//!
//! That command may come much later, if the cluster was down. So there is a second bound on the arrival of a batch: a leader
//! appends one only if its timestamp, or the time of the last command, is at most `slack_ms` old. Otherwise it
//! [proposes a command first](crate::partition::PartitionState::aging_before). Both bounds can only make a producer younger than it is.

use std::collections::VecDeque;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::table::{ProducerId, ProducerTable, Producers};
use crate::partition::section::Section;
use crate::record::Offset;

/// A command that notes when batches have arrived, and forgets idle producers. It also forgets their last markers, and the
/// leader epochs that have no record left. The answer is empty.
///
/// All times are in milliseconds, by the leader's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgeProducers {
    /// The batches before this offset had arrived at `time_ms`.
    pub end: Offset,
    /// The time since 1970.
    pub time_ms: i64,
    /// A later batch arrives at most this long after `time_ms`, or after its own largest timestamp.
    pub slack_ms: i64,
    /// Producers that have not written after this time are forgotten, unless they have an open transaction.
    pub idle_since_ms: Option<i64>,
    /// How many producers the partition remembers from now on.
    pub producers_max: usize,
}

/// The effects of all [`AgeProducers`]. A partition has none until the first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ages {
    pub(super) last: AgeProducers,
    /// The batches before each offset had arrived at that time. The offsets increase; the times may not, since leaders have
    /// different clocks.
    dates: VecDeque<(Offset, i64)>,
    /// The batches after the last date had arrived at this time.
    undated_ms: i64,
}

impl Section for Ages {
    const TAG: u8 = 5;

    fn fits(&self, offsets: &Range<Offset>) -> bool {
        self.dates.iter().is_sorted_by(|one, next| one.0 < next.0) && self.undated_from() <= offsets.end
    }
}

impl Ages {
    /// Notes a committed batch of a producer, with its largest timestamp.
    pub(crate) fn note(&mut self, timestamp_ms: i64) {
        self.undated_ms = self.undated_ms.max(self.latest_arrival(timestamp_ms));
    }

    pub(crate) fn producers_max(&self) -> usize {
        self.last.producers_max
    }

    pub(super) fn latest_arrival(&self, timestamp_ms: i64) -> i64 {
        timestamp_ms.max(self.last.time_ms).saturating_add(self.last.slack_ms)
    }

    fn undated_from(&self) -> Offset {
        self.dates.back().map_or(Offset::ZERO, |(end, _)| *end)
    }

    /// The offsets of each date, and its time.
    fn dated(&self) -> impl Iterator<Item = (Range<Offset>, i64)> {
        let mut from = Offset::ZERO;
        self.dates.iter().map(move |(end, time_ms)| (std::mem::replace(&mut from, *end)..*end, *time_ms))
    }

    /// The producers that have not written after `time_ms`.
    pub(super) fn idle_since(&self, time_ms: i64, table: &ProducerTable) -> impl Iterator<Item = ProducerId> {
        let old = self.dated().filter(move |(_, date)| *date <= time_ms);
        old.flat_map(|(offsets, _)| table.last_written_in(offsets))
    }

    pub(super) fn has_undated(&self, table: &ProducerTable) -> bool {
        table.last_written_in(self.undated_from()..).next().is_some()
    }
}

impl Producers {
    /// Applies a command, whose `end` is at most the high watermark. Returns whether it has forgotten a producer.
    pub(crate) fn age(&mut self, command: AgeProducers, is_pinned: impl Fn(ProducerId) -> bool) -> bool {
        let is_first = self.ages.is_none();
        let ages =
            self.ages.get_or_insert(Ages { last: command, dates: VecDeque::new(), undated_ms: i64::MAX });
        if command.end > ages.undated_from() {
            ages.dates.push_back((command.end, command.time_ms.min(ages.undated_ms)));
        }
        ages.last = command;
        if !ages.has_undated(&self.table) {
            ages.undated_ms = i64::MIN;
        } else if is_first {
            // These batches have overtaken the command on its way.
            ages.undated_ms = ages.latest_arrival(command.time_ms);
        }
        let idle =
            command.idle_since_ms.into_iter().flat_map(|time_ms| ages.idle_since(time_ms, &self.table));
        let idle: Vec<_> = idle.filter(|producer| !is_pinned(*producer)).collect();
        self.forgotten.extend(self.table.forget(&idle));
        let needed =
            ages.dated().filter(|(offsets, _)| self.table.last_written_in(offsets.clone()).next().is_some());
        ages.dates = needed.map(|(offsets, time_ms)| (offsets.end, time_ms)).collect();
        self.table.limit = Some(command.producers_max);
        self.expected.shrink_to_fit();
        !idle.is_empty()
    }
}
