//! Counts how long something takes, in fixed buckets.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The longest time in each bucket but the last one, in microseconds.
const BOUNDS: [u64; 16] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    2_500_000, 5_000_000, 10_000_000,
];

/// Counts times in buckets from 100 µs to 10 s. Any number of threads may record at once. It has no lock.
#[derive(Debug, Default)]
pub struct Histogram {
    buckets: [AtomicU64; BOUNDS.len() + 1],
    micros: AtomicU64,
}

/// The times that a [`Histogram`] has counted so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Times {
    buckets: [u64; BOUNDS.len() + 1],
    micros: u64,
}

impl Histogram {
    /// Counts one time.
    pub fn record(&self, time: Duration) {
        let micros = time.as_micros() as u64;
        let bucket = BOUNDS.partition_point(|bound| *bound < micros);
        self.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        self.micros.fetch_add(micros, Ordering::Relaxed);
    }

    /// The counts so far. A time that is recorded meanwhile may be in one part of the result only.
    pub fn read(&self) -> Times {
        let buckets = self.buckets.each_ref().map(|bucket| bucket.load(Ordering::Relaxed));
        Times { buckets, micros: self.micros.load(Ordering::Relaxed) }
    }
}

impl Times {
    /// How many times were recorded.
    pub fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }

    /// The sum of all times.
    pub fn sum(&self) -> Duration {
        Duration::from_micros(self.micros)
    }

    /// For each bound, in ascending order, how many times were not longer.
    pub fn up_to(&self) -> impl Iterator<Item = (Duration, u64)> {
        BOUNDS.iter().zip(self.buckets).scan(0, |count, (bound, bucket)| {
            *count += bucket;
            Some((Duration::from_micros(*bound), *count))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_counts_for_its_own_bound_and_all_longer_ones() {
        let histogram = Histogram::default();
        for micros in [0, 100, 101, 10_000_000, 10_000_001] {
            histogram.record(Duration::from_micros(micros));
        }
        let times = histogram.read();
        let up_to: Vec<(Duration, u64)> = times.up_to().collect();
        assert_eq!(up_to[..2], [(Duration::from_micros(100), 2), (Duration::from_micros(250), 3)]);
        assert_eq!(up_to.last(), Some(&(Duration::from_secs(10), 4)));
        assert_eq!((times.count(), times.sum()), (5, Duration::from_micros(20_000_202)));
        assert!(BOUNDS.is_sorted());
    }
}
