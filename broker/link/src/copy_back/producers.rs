//! The producer ids with which the command writes to the source.
//!
//! An id identifies the destination's topic. A later run therefore recognises the records of an earlier run, even if
//! the destination has removed their originals.

use std::hash::{DefaultHasher, Hash, Hasher};

use broker_core::record::builder::Sequence;

use super::topics::Returning;

/// No cluster hands out producer ids from here on: Kafka counts from 0, and Flotilla from less than 2^52.
pub(super) const FIRST_DERIVED_ID: i64 = 1 << 62;
/// The low bits of an id, which distinguish the producers of one role and one topic.
const SEED_BITS: u32 = 32;

/// What a producer writes.
#[derive(Clone, Copy)]
pub(super) enum Role {
    /// The records of the destination.
    Copies = 0,
    /// Tombstones in place of those that have expired in the destination.
    Deletes = 1,
}

impl Role {
    /// The sequence of a producer's first batch. The same seed gives the same producer.
    pub(super) fn first_sequence(self, it: &Returning, seed: impl Hash) -> Sequence {
        let mut hasher = DefaultHasher::new();
        (&it.partition, seed).hash(&mut hasher);

        let producer = (self.prefix(it) << SEED_BITS) | (hasher.finish() >> (u64::BITS - SEED_BITS)) as i64;
        Sequence { producer, epoch: 0, first: 0 }
    }

    pub(super) fn includes(self, it: &Returning, producer: i64) -> bool {
        producer >> SEED_BITS == self.prefix(it)
    }

    /// Sources store these ids, so the formula must not change.
    fn prefix(self, it: &Returning) -> i64 {
        const LARGEST_PRIME_OF_28_BITS: u128 = (1 << 28) - 57;
        let topic = (it.topic.id.as_u128() % LARGEST_PRIME_OF_28_BITS) as i64;
        (FIRST_DERIVED_ID >> SEED_BITS) | (topic << 1) | self as i64
    }
}
