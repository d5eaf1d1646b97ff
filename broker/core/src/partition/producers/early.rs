//! Recognises batches of an idempotent producer that arrive before their predecessors.
//!
//! A client has several batches in flight. If the first is lost with its leader, or refused, the next ones may still
//! arrive. The partition must not append them behind the gap. But it must not answer OUT_OF_ORDER_SEQUENCE_NUMBER
//! either: librdkafka then starts a new epoch and sends all batches in flight again under new sequences. If one of them
//! was committed after all, its records are there twice. So the partition calls such a batch *early*, and the client
//! sends all of them again, in order.
//!
//! Sometimes the predecessors never come, for example because the client has given them up. So if a client sends the
//! same batch [`INSISTS`] times and none before it, the partition stops calling it early. This count exists only on the
//! leader and is not replicated.

use std::collections::HashMap;

use super::table::{ProducerId, ProducerSequence, is_after};

/// How often a client must send a batch until the partition accepts that none comes before it.
pub(crate) const INSISTS: u32 = 5;
/// The same for a producer that the partition does not know. It is lower, because the batch is then appended, and sarama
/// gives up after four attempts.
pub(crate) const UNKNOWN_INSISTS: u32 = 4;
/// The largest number of producers to remember. If there is one more, all are forgotten, and their clients start again
/// from 1.
const PRODUCERS_MAX: usize = 1024;

/// The first early batch of each producer.
#[derive(Debug, Default)]
pub(crate) struct EarlyBatches {
    first: HashMap<ProducerId, Early>,
}

#[derive(Debug)]
struct Early {
    epoch: i16,
    sequence: i32,
    times: u32,
}

impl EarlyBatches {
    /// Counts a batch that is not the producer's next one. `true` if the client insists that no batch comes before it,
    /// by sending it `times` times.
    pub(crate) fn insists(&mut self, batch: &ProducerSequence, times: u32) -> bool {
        let ProducerSequence { producer, epoch, base_sequence: sequence, .. } = *batch;
        if self.first.len() >= PRODUCERS_MAX && !self.first.contains_key(&producer) {
            self.first.clear();
        }
        let first = self.first.entry(producer).or_insert(Early { epoch, sequence, times: 0 });
        if first.epoch != epoch || is_after(first.sequence, sequence) {
            *first = Early { epoch, sequence, times: 0 };
        }
        if first.sequence == sequence {
            first.times += 1;
        }
        let insists = first.sequence == sequence && first.times >= times;
        if insists {
            self.first.remove(&producer);
        }
        insists
    }

    /// Forgets a producer, because its next batch has arrived.
    pub(crate) fn forget(&mut self, producer: ProducerId) {
        if !self.first.is_empty() {
            self.first.remove(&producer);
        }
    }
}
