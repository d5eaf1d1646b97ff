//! The two clocks of a leader, and the due times that it computes.

use std::time::Duration;

use manager_metadata::configs::table::MAX_DELAY_MS;
use raft_core::Time;

use super::settle::Delay;

/// Times are rounded up to a multiple of this, so that neighbours share a range.
const STEP_MS: i64 = 100;

/// The present on a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// The monotonic clock, which times the locks.
    pub time: Time,
    /// The wall clock, in milliseconds since 1970. It times the delays, which outlast their leader.
    pub wall_ms: i64,
}

impl Moment {
    /// The start of both clocks.
    pub const ZERO: Self = Self { time: Time::ZERO, wall_ms: 0 };
}

/// The time `delay` after a timestamp.
pub(super) fn later(time_ms: i64, delay: Duration) -> i64 {
    time_ms.saturating_add(delay.as_millis().try_into().unwrap_or(i64::MAX))
}

impl Delay {
    /// A delay that ends no earlier than `time_ms`.
    pub(crate) fn until(time_ms: i64, failures: u16) -> Self {
        Self { failures, due_ms: time_ms.saturating_add((STEP_MS - time_ms.rem_euclid(STEP_MS)) % STEP_MS) }
    }

    /// The same for a new leader. A retry cannot wait longer than the longest delay, unless its leader's clock was ahead.
    pub(super) fn inherited(self, wall_ms: i64) -> Self {
        let latest = Self::until(wall_ms.saturating_add(MAX_DELAY_MS.into()), self.failures);
        if self.failures > 0 && self.due_ms > latest.due_ms { latest } else { self }
    }
}
