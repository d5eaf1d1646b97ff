//! Chooses the partition of a key like Kafka's Java client, so that records with the same key meet in one partition.

use super::checked::LISTED_MAX;
use super::{Batch, BatchError, DecodedBatch, RecordError};

/// The partition of a key, in a topic with `partitions` partitions.
///
/// # Panics
/// If `partitions` is 0.
pub fn partition_of(key: &[u8], partitions: u32) -> i32 {
    ((murmur2(key) & 0x7fff_ffff) % partitions) as i32
}

/// Checks that all keys of a batch belong to `partition`, in a topic with `partitions` partitions.
///
/// # Errors
/// [`BatchError::Rejected`], or why the keys cannot be read.
pub fn check_keys(batch: &Batch, partition: i32, partitions: u32) -> Result<(), BatchError> {
    let mut records = Vec::new();
    let mut position = 0;
    DecodedBatch::new(batch)?.for_each(|record| {
        let expected = record.key.map_or(partition, |key| partition_of(key, partitions));
        if expected != partition && records.len() < LISTED_MAX {
            records.push((position, RecordError::Partition { expected, found: partition }));
        }
        position += 1;
    })?;

    records.first().copied().map_or(Ok(()), |first| Err(BatchError::Rejected { first, records }))
}

/// MurmurHash2 with Kafka's seed.
fn murmur2(bytes: &[u8]) -> u32 {
    const FACTOR: u32 = 0x5bd1_e995;
    const SEED: u32 = 0x9747_b28c;
    let mut hash = SEED ^ bytes.len() as u32;
    let (words, rest) = bytes.as_chunks::<4>();
    for word in words {
        let word = u32::from_le_bytes(*word).wrapping_mul(FACTOR);
        hash = hash.wrapping_mul(FACTOR) ^ (word ^ (word >> 24)).wrapping_mul(FACTOR);
    }
    if !rest.is_empty() {
        let last = rest.iter().rev().fold(0, |last, byte| last << 8 | u32::from(*byte));
        hash = (hash ^ last).wrapping_mul(FACTOR);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(FACTOR);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Batches;
    use crate::record::builder::{NewRecord, Sequence, encode};

    #[test]
    fn a_record_without_a_key_fits_any_partition() {
        let records = [None, Some("21"), Some("foobar")]
            .map(|key| NewRecord { key: key.map(Into::into), ..NewRecord::of("job") });
        let bytes = encode(Sequence { producer: -1, epoch: -1, first: -1 }, &records);
        let batch = Batches::new(bytes).next().unwrap().unwrap();

        let first = (2, RecordError::Partition { expected: 2, found: 0 });
        assert_eq!(check_keys(&batch, 0, 4), Err(BatchError::Rejected { first, records: vec![first] }));
        assert_eq!(check_keys(&batch, 0, 2), Ok(()));
    }

    #[test]
    fn keys_have_the_hash_of_kafkas_own_client() {
        // From apache/kafka, `UtilsTest`.
        let known = [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
        ];
        for (key, hash) in known {
            assert_eq!(murmur2(key.as_bytes()) as i32, hash, "{key}");
        }
    }
}
