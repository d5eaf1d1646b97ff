//! A partition whose senders give their jobs ids, and repeat them: while the first job is in flight, later, and after
//! its window.

use std::collections::{BTreeMap, VecDeque};

use broker_core::partition::{Answer, Command, DateIds, DeduplicationWindow};
use broker_core::record::Offset;
use broker_core::record::builder::NewRecord;
use broker_core::record::named::{self, id_of, set_identity};
use bytes::Bytes;
use raft_net::LogMachine;

use super::compaction::records_of;
use super::{Effect, Hosted, Model, Verdict, decode, demand, encode, partition};
use crate::full::mutant::Mutant;
use crate::invariant::Invariant;
use crate::rng::Rng;

/// How much longer than its window a partition may remember an id.
pub(super) const SLACK_MS: i64 = 500;
/// How far the leaders' clocks advance with each operation, and by how much they differ.
const OPERATION_MS: u64 = 20;
pub(super) const SKEW_MS: u64 = 300;

/// The real partition. Clients see its end, and how many ids it remembers.
pub(super) fn host(mutant: Option<Mutant>) -> Hosted {
    let hosted = partition::host(mutant);
    let shared = hosted.readers.partition.clone().expect("a partition has readers");
    let view = move |_: &dyn LogMachine| {
        let ids = shared.state.deduplication_usage(0).map_or(0, |usage| usage.count);
        encode(&(shared.view.borrow().high_watermark, ids))
    };
    Hosted { view: Box::new(view), ..hosted }
}

#[derive(Debug, Default)]
pub(super) struct Senders {
    /// The last of these commands in the log.
    date: Option<DateIds>,
    /// The ids that must not be stored again, oldest first, each with its time.
    remembered: VecDeque<(String, i64)>,
    /// The first offset of each batch in the log, by the number of its operation.
    offsets: BTreeMap<u64, Offset>,
    end: Offset,
}

impl Senders {
    fn stored(&mut self, number: u64, batch: &Bytes) -> Verdict {
        self.offsets.insert(number, self.end);

        for record in records_of(batch)? {
            let id = id_of(&record).ok_or_else(|| format!("has {record:?}, which lacks its id"))?;
            let first = self.remembered.iter().find(|(known, _)| known == id);
            demand!(
                first.is_none(),
                "stores {first:?} again at offset {}, after {:?}",
                record.offset,
                self.date
            );
            demand!(
                record.offset == self.end,
                "has job {id} at offset {}, and not at {}",
                record.offset,
                self.end
            );

            self.remembered.extend(self.date.map(|date| (id.to_owned(), date.time_ms)));
            self.end = self.end.plus(1);
        }
        Ok(())
    }

    fn dated(&mut self, date: DateIds) {
        let kept = self
            .remembered
            .iter()
            .position(|(_, sent_ms)| date.time_ms < sent_ms + date.window.window_ms + SLACK_MS);
        self.remembered.drain(..kept.unwrap_or(self.remembered.len()));
        self.date = Some(date);
    }
}

impl Model for Senders {
    fn invariant(&self) -> Invariant {
        Invariant::X41
    }

    /// Retention deletes records whose ids are still remembered, or a leader puts its clock and the configs into the
    /// log.
    fn command(&mut self, number: u64, rng: &mut Rng) -> Bytes {
        if rng.chance(300) {
            return Command::StartAt(Offset::new(self.end.as_i64() - rng.below(10) as i64)).to_bytes();
        }

        let chosen =
            DeduplicationWindow { window_ms: rng.between(100, 2_000) as i64, max_count: rng.between(5, 60) };
        let window = self.date.filter(|_| rng.chance(950)).map_or(chosen, |date| date.window);
        DateIds { time_ms: (number * OPERATION_MS + rng.below(SKEW_MS)) as i64, window }.to_bytes()
    }

    fn batch(&mut self, number: u64, rng: &mut Rng) -> Bytes {
        let first = number.saturating_sub(rng.tailed(0, 8));
        let job = |id: u64| {
            let mut job = NewRecord { timestamp_ms: Some(0), ..NewRecord::of("job") };
            set_identity(&mut job, id.to_string());
            job
        };

        let jobs: Vec<_> = (first..=first + rng.below(2)).map(job).collect();
        named::unwrap(&named::encode(&jobs)).expect("the batch has its prefix")
    }

    fn applied(&mut self, effect: &Effect) -> Verdict {
        match Answer::from_bytes(&effect.answer) {
            Some(Answer::Appended { .. }) => self.stored(effect.number, &effect.change)?,
            _ => DateIds::from_bytes(&effect.change).into_iter().for_each(|date| self.dated(date)),
        }

        let most = self.date.map_or(0, |date| date.window.max_count as usize);
        self.remembered.drain(..self.remembered.len().saturating_sub(most));

        let seen: (Offset, u64) = decode(&effect.view)?;
        let expected = (self.end, self.remembered.len() as u64);
        demand!(seen == expected, "has the end and the number of ids {seen:?}, and not {expected:?}");
        Ok(())
    }

    fn answered(&mut self, number: u64, answer: &[u8]) -> Verdict {
        let Some(offset) = self.offsets.get(&number) else { return Ok(()) };
        let answer = Answer::from_bytes(answer);
        demand!(
            answer == Some(Answer::appended(*offset)),
            "answers {answer:?} for the batch at offset {offset}"
        );
        Ok(())
    }
}
