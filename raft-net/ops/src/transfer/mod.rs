//! Deadlines that measure the absence of progress, and not the duration of a transfer.
//!
//! Each byte that moves postpones the deadline a little, so a peer that only trickles bytes still runs out of time. A transfer
//! can save up only a limited reserve of time, so a peer that was fast and then stops is noticed too.

#[cfg(feature = "pool")]
mod body;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

#[cfg(feature = "pool")]
pub use self::body::Metered;

/// A transfer that stays below this many bytes per second counts as stalled. 16 transfers that share 1 Mbit/s are about twice
/// as fast.
pub const MIN_RATE: u32 = 4 << 10;

/// The longest wait for bytes that were sent. The sender cannot see them move while they are in its socket or in a proxy, and
/// each of those can buffer megabytes.
pub const SENDING_RESERVE: Duration = Duration::from_secs(240);

/// The time that `bytes` take at [`MIN_RATE`].
pub fn time_for(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64) / MIN_RATE
}

/// The deadline after `bytes` have moved. The bytes postpone it to at most `reserve` from now, and never bring it forward.
pub fn postponed(deadline: Instant, bytes: usize, reserve: Duration) -> Instant {
    (deadline + time_for(bytes)).min(Instant::now() + reserve).max(deadline)
}

/// When a transfer counts as stalled. Clones share the deadline, so one task can move the bytes while another task waits.
#[derive(Clone, Debug)]
pub struct Deadline(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    at: Instant,
    reserve: Duration,
    moved_bytes: usize,
}

impl Deadline {
    /// A deadline that ends after `time`, unless bytes move. With a `reserve` of zero, the deadline is fixed.
    pub fn after(time: Duration, reserve: Duration) -> Self {
        Self(Arc::new(Mutex::new(State { at: Instant::now() + time, reserve, moved_bytes: 0 })))
    }

    /// Records that `bytes` have moved.
    pub fn advance(&self, bytes: usize) {
        let mut state = self.0.lock();
        state.at = postponed(state.at, bytes, state.reserve);
        state.moved_bytes = state.moved_bytes.saturating_add(bytes);
    }

    /// Moves the deadline to `at`, unless the deadline is already later.
    pub fn postpone_to(&self, at: Instant) {
        let mut state = self.0.lock();
        state.at = state.at.max(at);
    }

    /// Changes how much time the transfer can save up.
    pub fn set_reserve(&self, reserve: Duration) {
        self.0.lock().reserve = reserve;
    }

    /// When the deadline ends, unless more bytes move.
    pub fn at(&self) -> Instant {
        self.0.lock().at
    }

    /// The bytes that have moved so far.
    pub fn moved_bytes(&self) -> usize {
        self.0.lock().moved_bytes
    }

    /// Waits for a transfer that [advances](Self::advance) this deadline. Returns `None` if the transfer stalls.
    pub async fn watch<T>(&self, transfer: impl Future<Output = T>) -> Option<T> {
        let stalled = async {
            while Instant::now() < self.at() {
                sleep_until(self.at()).await;
            }
        };

        tokio::select! {
            biased;
            done = transfer => Some(done),
            () = stalled => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// When a transfer is given up that moves `rate` bytes at the start of each second, and stops after `seconds`.
    async fn stalls_after(rate: usize, seconds: u32, reserve_seconds: u64) -> u64 {
        let begun = Instant::now();
        let deadline = Deadline::after(Duration::from_secs(10), Duration::from_secs(reserve_seconds));
        let transfer = async {
            for _ in 0..seconds {
                deadline.advance(rate);
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            std::future::pending::<()>().await;
        };

        assert_eq!(deadline.watch(transfer).await, None);
        begun.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn a_transfer_lasts_while_it_moves_and_then_for_its_reserve() {
        assert_eq!(stalls_after(4096, 1000, 30).await, 1010);
        assert_eq!(stalls_after(1 << 30, 1000, 30).await, 999 + 30);
    }

    #[tokio::test(start_paused = true)]
    async fn silence_a_trickle_and_a_transfer_without_a_reserve_gain_no_time() {
        assert_eq!(stalls_after(0, 0, 30).await, 10);
        assert_eq!(stalls_after(100, 1000, 30).await, 10);
        assert_eq!(stalls_after(1 << 30, 1000, 0).await, 10);
    }
}
