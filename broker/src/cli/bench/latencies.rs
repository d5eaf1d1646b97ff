//! Counts latencies in a histogram, so that any number of them takes the same memory.

use std::time::Duration;

use hdrhistogram::Histogram;

/// A percentile is less than 1 % too high.
const SIGNIFICANT_DIGITS: u8 = 2;

/// Latencies of records.
#[derive(Clone, Debug)]
pub(super) struct Latencies {
    micros: Histogram<u64>,
    /// Exact, whereas the histogram rounds its maximum up.
    longest: Duration,
}

impl Latencies {
    pub(super) fn new() -> Self {
        let micros = Histogram::new_with_max(u64::MAX, SIGNIFICANT_DIGITS).expect("the bounds are valid");
        Self { micros, longest: Duration::ZERO }
    }

    /// Counts as many records with the same latency.
    pub(super) fn record(&mut self, latency: Duration, records: u64) {
        self.micros.saturating_record_n(u64::try_from(latency.as_micros()).unwrap_or(u64::MAX), records);
        self.longest = self.longest.max(latency);
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.micros += &other.micros;
        self.longest = self.longest.max(other.longest);
    }

    /// The number of records.
    pub(super) fn count(&self) -> u64 {
        self.micros.len()
    }

    pub(super) fn longest(&self) -> Duration {
        self.longest
    }

    /// The latency that this share of the records did not exceed, from 0 to 1.
    pub(super) fn within(&self, share: f64) -> Duration {
        Duration::from_micros(self.micros.value_at_quantile(share)).min(self.longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_latency_has_a_bucket_that_ends_shortly_after_it() {
        for exponent in 0..64 {
            for micros in [1u64 << exponent, (1 << exponent) + (1 << exponent) / 3, (1 << exponent) - 1] {
                let mut latencies = Latencies::new();
                latencies.record(Duration::from_micros(micros), 1);
                latencies.record(Duration::MAX, 1);
                assert_eq!(latencies.count(), 2);
                let end = latencies.within(0.5).as_micros() as f64;
                assert!((micros as f64..=micros as f64 * 1.01).contains(&end), "{micros}: {end}");
            }
        }
    }

    #[test]
    fn percentiles_are_those_of_the_records() {
        let (mut latencies, mut others) = (Latencies::new(), Latencies::new());
        (1..=90).for_each(|ms| latencies.record(Duration::from_micros(ms), 1));
        others.record(Duration::from_millis(5), 10);
        latencies.add(&others);
        assert_eq!(latencies.count(), 100);
        assert_eq!(latencies.within(0.5), Duration::from_micros(50));
        assert_eq!(latencies.within(0.9), Duration::from_micros(90));
        assert_eq!(latencies.within(0.999), Duration::from_millis(5));
        assert_eq!(latencies.longest(), Duration::from_millis(5));
    }
}
