//! Decides which records of a partition are old enough to go.
//!
//! Only the leader decides, because it needs a clock. It then proposes [`Command::StartAt`](crate::partition::Command::StartAt),
//! so that all replicas have the same first record.
//!
//! The rules are Kafka's, for blocks of 64 KiB to 1 MiB instead of segment files. Blocks go in order, oldest first. One goes if
//! its newest record is too old, or if the partition has enough bytes without it.

use crate::record::Offset;

/// What a partition keeps. `None`: no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// At least so many of the newest bytes.
    pub bytes: Option<u64>,
    /// Records until they are so old, in milliseconds. The producers' timestamps count.
    pub ms: Option<u64>,
}

/// A rule that waits until the newest record of a block is old enough. All later blocks wait too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AgeRule {
    /// `retention.ms`
    Retention,
    /// `local.retention.ms`
    LocalRetention,
    /// `min.compaction.lag.ms`
    CompactionLag,
}

/// Some neighbouring batches that go together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Block {
    /// Offset after its last record.
    pub(crate) end: Offset,
    /// The size of all later batches.
    pub(crate) bytes_after: u64,
    /// The largest timestamp of its records, in milliseconds. Negative if none has one.
    pub(crate) max_timestamp: i64,
}

impl Retention {
    /// The offset at which the partition should start at the time `now`, in milliseconds since 1970. `None` if nothing
    /// should go.
    ///
    /// A block without a timestamp, which no seal has dated yet, is older than the next one that has a timestamp, and goes
    /// with that.
    pub(crate) fn start(&self, now: i64, blocks: impl Iterator<Item = Block>) -> Option<Offset> {
        let oldest = self.ms.and_then(|ms| now.checked_sub(i64::try_from(ms).ok()?));
        let mut start = None;
        for block in blocks {
            let is_dated = block.max_timestamp >= 0;
            let is_old = is_dated && oldest.is_some_and(|oldest| block.max_timestamp < oldest);
            if is_old || self.bytes.is_some_and(|bytes| block.bytes_after >= bytes) {
                start = Some(block.end);
            } else if is_dated || oldest.is_none() {
                break;
            }
        }
        start
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_000_000;

    /// Blocks of 10 records and 100 bytes with these timestamps.
    fn start(retention: Retention, timestamps: &[i64]) -> Option<i64> {
        let blocks = timestamps.iter().enumerate().map(|(at, max_timestamp)| Block {
            end: Offset::new(at as i64 * 10 + 10),
            bytes_after: (timestamps.len() - at - 1) as u64 * 100,
            max_timestamp: *max_timestamp,
        });
        retention.start(NOW, blocks).map(Offset::as_i64)
    }

    fn bytes(bytes: u64) -> Retention {
        Retention { bytes: Some(bytes), ms: None }
    }

    fn ms(ms: u64) -> Retention {
        Retention { bytes: None, ms: Some(ms) }
    }

    #[test]
    fn without_limits_everything_stays() {
        assert_eq!(start(Retention { bytes: None, ms: None }, &[0, 0]), None);
        assert_eq!(start(ms(u64::MAX), &[0, 0]), None);
        assert_eq!(start(bytes(0), &[]), None);
    }

    #[test]
    fn at_least_as_many_bytes_stay_as_the_topic_demands() {
        let full = [NOW; 5];
        assert_eq!(
            [500, 401, 400, 399, 200, 1, 0].map(|limit| start(bytes(limit), &full)),
            [None, None, Some(10), Some(10), Some(30), Some(40), Some(50)]
        );
    }

    #[test]
    fn a_block_stays_until_its_newest_record_is_too_old() {
        let times = [NOW - 300, NOW - 200, NOW - 100];
        assert_eq!(
            [300, 299, 200, 100, 99].map(|limit| start(ms(limit), &times)),
            [None, Some(10), Some(10), Some(20), Some(30)]
        );
        // A newer block protects the older ones behind it, because a log has no holes.
        assert_eq!(start(ms(50), &[NOW - 100, NOW, NOW - 100]), Some(10));
    }

    #[test]
    fn records_without_timestamps_go_with_the_next_that_have_one() {
        assert_eq!(start(ms(50), &[-1, -1]), None);
        assert_eq!(start(ms(50), &[-1, NOW - 100, -1]), Some(20));
        assert_eq!(start(ms(50), &[-1, NOW, NOW - 100]), None);
    }

    #[test]
    fn either_limit_is_enough() {
        let both = Retention { bytes: Some(100), ms: Some(50) };
        assert_eq!(start(both, &[NOW, NOW, NOW]), Some(20));
        assert_eq!(start(both, &[NOW, NOW - 100, NOW - 100]), Some(30));
    }
}
