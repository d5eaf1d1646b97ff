//! Notices a transfer that stalls while it holds memory.
//!
//! Shares keep one client from filling a [pool](crate::pool), but many clients together still can. Then the connections that
//! have been slower than 64 KiB a second for [`GRACE`] lose their memory, whatever time they have earned before.

use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};

use crate::limits::time_earned;

/// The most time that a transfer can save up.
pub(crate) const GRACE: Duration = Duration::from_secs(2);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// When a transfer counts as stalled, unless more bytes move.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace(Instant);

impl Pace {
    pub(crate) fn new(now: Instant) -> Self {
        Self(now + GRACE)
    }

    /// Records that `bytes` have moved.
    pub(crate) fn advance(&mut self, bytes: usize) {
        let now = Instant::now();
        self.0 = (self.0.max(now) + time_earned(bytes)).min(now + GRACE);
    }

    /// The same pace without a time for which the broker has held the transfer up.
    pub(crate) fn excused(self, waited: Duration) -> Self {
        Self(self.0 + waited)
    }

    /// Calls `on_stall` each second while the transfer is stalled. Ends when that returns true.
    pub(crate) async fn stalled(self, on_stall: impl Fn() -> bool) {
        sleep_until(self.0).await;
        while !on_stall() {
            sleep(CHECK_INTERVAL).await;
        }
    }
}
