//! Which producers a partition must remember (X25). Time is the number of batches that were sent, and has nothing to do
//! with the timestamps in them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use broker_core::partition::{AgeProducers, PRODUCERS_MAX};
use broker_core::record::Offset;

/// Longer than the pause of a producer whose answer was lost, so that most retries find their producer.
const EXPIRATION: i64 = 60;

/// The last batches of the producers in one log.
#[derive(Debug, Default)]
pub(super) struct Arrivals {
    /// The offset of each producer's last batch, and the time of the first command that has seen it.
    last: BTreeMap<i64, (i64, Option<i64>)>,
    forgotten: BTreeSet<i64>,
}

impl Arrivals {
    /// The command of a leader that has this high watermark at this time. It promises nothing about later batches.
    pub(super) fn command(end: i64, now: usize) -> AgeProducers {
        let (end, time_ms) = (Offset::new(end), now as i64);
        let idle_since_ms = Some(time_ms - EXPIRATION);
        AgeProducers { end, time_ms, slack_ms: i32::MAX.into(), idle_since_ms, producers_max: PRODUCERS_MAX }
    }

    pub(super) fn note(&mut self, producer: i64, offset: i64) {
        self.last.insert(producer, (offset, None));
    }

    pub(super) fn age(&mut self, command: AgeProducers) {
        self.last.retain(|producer, (offset, seen_at)| {
            if *offset < command.end.as_i64() {
                seen_at.get_or_insert(command.time_ms);
            }
            let is_idle = seen_at.is_some() && *seen_at <= command.idle_since_ms;
            self.forgotten.extend(is_idle.then_some(*producer));
            !is_idle
        });
    }

    /// Whether the partition has ever forgotten a producer. It may then take a late copy of a batch for a new one.
    pub(super) fn was_forgotten(&self, producer: i64) -> bool {
        self.forgotten.contains(&producer)
    }

    /// The producers that the partition must list, the one that has written last first.
    pub(super) fn remembered(&self) -> Vec<i64> {
        let mut producers: Vec<i64> = self.last.keys().copied().collect();
        producers.sort_by_key(|producer| Reverse(self.last[producer].0));
        producers.truncate(1_000);
        producers
    }
}
