//! The senders of a queue whose jobs have deduplication ids, and which ids the partition must remember (X41).

use std::collections::BTreeMap;

use broker_core::partition::{Command, DateIds, DeduplicationWindow, FollowJobs, FollowedQueue};
use broker_core::record::Offset;
use broker_core::record::builder::{self, NewRecord, Sequence};
use broker_core::record::named::{self, ORIGINAL_HEADER, set_identity};
use bytes::Bytes;

use crate::full::app::named_jobs::{SKEW_MS, SLACK_MS};
use crate::full::app::{Effect, Model, Verdict};
use crate::full::mutant::Mutant;
use crate::invariant::Invariant;
use crate::rng::{Rng, mix};

/// How far the leaders' clocks advance with each operation.
const OPERATION_MS: u64 = 10;
/// No history reaches the limits on the number of ids.
const IDS_MAX: u64 = 1_000_000;
const WINDOW: DeduplicationWindow = DeduplicationWindow { window_ms: 200, max_count: IDS_MAX };

/// A job with one of a few keys. `number` decides its key, its value and its timestamp.
fn job(id: &str, number: u64) -> NewRecord {
    let mut job = NewRecord::of(number.to_string());
    job.key = Some(vec![mix(number) as u8 % 12].into());
    job.timestamp_ms = Some((number % 3_000) as i64);

    set_identity(&mut job, id.to_owned());
    job
}

/// The batch that replaces the jobs with these ids.
pub(crate) fn replacement(ids: &[String], number: u64) -> Bytes {
    let jobs: Vec<_> = ids.iter().map(|id| job(id, number)).collect();
    named::unwrap(&named::encode_replacement(&jobs)).expect("the batch has its prefix")
}

/// The batch with which a redrive sends the job at `original` again.
pub(crate) fn redriven(id: &str, original: Offset, mutant: Option<Mutant>) -> Bytes {
    let mut copy = job(id, original.as_i64().unsigned_abs());
    copy.headers.push((ORIGINAL_HEADER.to_owned(), Some(original.to_string().into_bytes())));

    if mutant == Some(Mutant::RedriveOutsideIds) {
        return builder::encode(Sequence { producer: -1, epoch: -1, first: -1 }, &[copy]);
    }
    named::unwrap(&named::encode(&[copy])).expect("the batch has its prefix")
}

/// Sends jobs, and repeats ids within and after their window. The book checks what the partition stores.
#[derive(Debug)]
pub(crate) struct QueueSenders {
    queue: FollowedQueue,
    sent: u64,
}

impl QueueSenders {
    pub(crate) fn new(mutant: Option<Mutant>) -> Self {
        let ignores_jobs = mutant == Some(Mutant::IdOfUnfinishedJobForgotten);
        Self { queue: if ignores_jobs { FollowedQueue::None } else { FollowedQueue::Group(0) }, sent: 0 }
    }
}

impl Model for QueueSenders {
    fn invariant(&self) -> Invariant {
        Invariant::X41
    }

    /// Retention deletes as much as it may, or a leader puts its clock and the configs into the log.
    fn command(&mut self, number: u64, rng: &mut Rng) -> Bytes {
        if rng.chance(300) {
            return Command::StartAt(Offset::new(i64::MAX)).to_bytes();
        }

        let date = DateIds { time_ms: (number * OPERATION_MS + rng.below(SKEW_MS)) as i64, window: WINDOW };
        Command::FollowJobs(date, FollowJobs { queue: self.queue, max_unfinished: IDS_MAX }).to_bytes()
    }

    fn batch(&mut self, number: u64, rng: &mut Rng) -> Bytes {
        let ids = if rng.chance(350) {
            let old = self.sent.saturating_sub(rng.below(300));
            old..old + 1
        } else {
            self.sent..self.sent + rng.between(1, 4)
        };
        self.sent = self.sent.max(ids.end);

        let jobs: Vec<_> = ids.map(|id| job(&id.to_string(), number + id)).collect();
        named::unwrap(&named::encode(&jobs)).expect("the batch has its prefix")
    }

    fn applied(&mut self, _: &Effect) -> Verdict {
        Ok(())
    }
}

/// The ids in the log.
#[derive(Debug, Default)]
pub(super) struct Ids {
    /// The last time in the log. Before the first, the partition remembers no ids.
    time_ms: Option<i64>,
    /// The last job of each id.
    offsets: BTreeMap<String, Offset>,
    /// The ids that the partition must remember, by the offsets of their jobs. Each comes with the end of its window,
    /// which is `None` once that has passed.
    remembered: BTreeMap<Offset, (String, Option<i64>)>,
    /// The id of each job that was stored since the last reset of the queue, which makes ended jobs run again.
    pub(super) since_reset: BTreeMap<Offset, String>,
    pub(super) reset: Option<u64>,
}

/// The job that had an id before.
pub(super) struct EarlierJob {
    pub(super) offset: Offset,
    pub(super) is_remembered: bool,
}

impl Ids {
    pub(super) fn dated(&mut self, date: DateIds) {
        self.time_ms = Some(date.time_ms);
        for (_, end_ms) in self.remembered.values_mut() {
            *end_ms = end_ms.filter(|end_ms| date.time_ms < *end_ms);
        }
    }

    pub(super) fn is_dated(&self) -> bool {
        self.time_ms.is_some()
    }

    pub(super) fn stored(&mut self, id: &str, offset: Offset) -> Option<EarlierJob> {
        let end_ms = self.time_ms? + WINDOW.window_ms + SLACK_MS;
        self.remembered.insert(offset, (id.to_owned(), Some(end_ms)));
        self.since_reset.insert(offset, id.to_owned());

        let offset = self.offsets.insert(id.to_owned(), offset)?;
        Some(EarlierJob { offset, is_remembered: self.remembered.remove(&offset).is_some() })
    }

    /// After its window, an id may be forgotten once its job is finished.
    pub(super) fn forget(&mut self, is_finished: impl Fn(Offset) -> bool) {
        self.remembered.retain(|offset, (_, end_ms)| end_ms.is_some() || !is_finished(*offset));
    }

    /// Whether an id is remembered only because its job is unfinished.
    pub(super) fn has_outlived(&self) -> bool {
        self.remembered.values().any(|(_, end_ms)| end_ms.is_none())
    }

    /// The remembered id of the first job from an offset on.
    pub(super) fn first_from(&self, offset: Offset) -> Option<&str> {
        self.remembered.range(offset..).next().map(|(_, (id, _))| id.as_str())
    }
}
