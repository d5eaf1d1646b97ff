//! Time for logic that waits. A broker gives it Tokio's timers, and the simulator its own.

use std::pin::Pin;
use std::time::Duration;

use raft_core::Time;
use tokio::time::Instant;

/// Ends after some time.
pub type Sleep = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A monotonic clock with timers.
pub trait Clock: Send + Sync {
    /// The present time.
    fn now(&self) -> Time;

    /// Ends no earlier than `time` after this call.
    fn sleep(&self, time: Duration) -> Sleep;
}

/// The result of `work`, or `None` if that takes longer than `time`.
pub async fn within<T>(clock: &dyn Clock, time: Duration, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        done = work => Some(done),
        () = async { clock.sleep(time).await } => None,
    }
}

/// Tokio's clock. It counts from its creation.
#[derive(Clone, Copy, Debug)]
pub struct TokioClock(Instant);

impl Default for TokioClock {
    fn default() -> Self {
        Self(Instant::now())
    }
}

impl Clock for TokioClock {
    fn now(&self) -> Time {
        Time::ZERO.after(self.0.elapsed())
    }

    fn sleep(&self, time: Duration) -> Sleep {
        Box::pin(tokio::time::sleep(time))
    }
}
