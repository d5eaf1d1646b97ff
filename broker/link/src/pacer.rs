//! Spaces the fetches from the source, for `--rate` and for the source's quota.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::BrokerId;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// The size to which a quota or a rate can reduce a Fetch. A broker always returns one whole batch.
const MIN_FETCH_BYTES: usize = 64 << 10;
/// The longest throttle time that is honoured at once.
const MAX_THROTTLE: Duration = Duration::from_secs(60);

/// Shared by all fetches from one cluster. By default only the cluster's quota limits them.
#[derive(Clone, Debug, Default)]
pub struct Pacer {
    bytes_per_second: Option<NonZeroU64>,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// When the rate has paid for all bytes so far.
    paid_at: Option<Instant>,
    /// Until when each broker has muted this client (KIP-219).
    throttled_until: BTreeMap<BrokerId, Instant>,
    /// Kafka drops a whole response that exceeds the quota, so smaller fetches use the quota better.
    quota_bytes: Option<usize>,
}

impl Pacer {
    /// Limits the bytes of records per second.
    pub fn with_rate(bytes_per_second: Option<NonZeroU64>) -> Self {
        Self { bytes_per_second, ..Self::default() }
    }

    /// Waits until a Fetch may go to this broker. Returns how many of the `wanted` bytes it may ask for.
    pub(crate) async fn admit(&self, broker: BrokerId, wanted: usize) -> usize {
        let ready_at = {
            let state = self.state.lock();
            state.paid_at.max(state.throttled_until.get(&broker).copied())
        };
        if let Some(ready_at) = ready_at.filter(|at| *at > Instant::now()) {
            sleep_until(ready_at).await;
        }

        let of_rate = self.bytes_per_second.map(|rate| usize::try_from(rate.get() / 8).unwrap_or(usize::MAX));
        let limits = [of_rate, self.state.lock().quota_bytes].into_iter().flatten();
        limits.map(|limit| limit.max(MIN_FETCH_BYTES)).fold(wanted, usize::min)
    }

    /// Takes note of the response to a Fetch that has asked for `asked` bytes.
    pub(crate) fn record(&self, broker: BrokerId, asked: usize, received: usize, throttle_ms: i32) {
        let now = Instant::now();
        let mut state = self.state.lock();

        if let Some(rate) = self.bytes_per_second {
            let cost = Duration::from_secs_f64(received as f64 / rate.get() as f64);
            state.paid_at = Some(state.paid_at.unwrap_or(now).max(now) + cost);
        }

        if throttle_ms > 0 {
            let throttle = Duration::from_millis(throttle_ms.unsigned_abs().into()).min(MAX_THROTTLE);
            state.throttled_until.insert(broker, now + throttle);
            state.quota_bytes = Some((asked / 2).max(MIN_FETCH_BYTES));
        } else if let Some(limit) = &mut state.quota_bytes {
            *limit = limit.saturating_add(received / 8);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_fetch_waits_for_the_rate_and_for_the_throttle_of_its_own_broker() {
        let pacer = Pacer::with_rate(NonZeroU64::new(8 << 20));
        let begun = Instant::now();

        assert_eq!(pacer.admit(BrokerId(1), 4 << 20).await, 1 << 20);
        pacer.record(BrokerId(1), 1 << 20, 16 << 20, 5_000);

        assert_eq!(pacer.admit(BrokerId(2), 4 << 20).await, 512 << 10);
        assert_eq!(begun.elapsed().as_secs(), 2);
        pacer.admit(BrokerId(1), 1).await;
        assert_eq!(begun.elapsed().as_secs(), 5);
    }
}
