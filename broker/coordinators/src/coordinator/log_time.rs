//! The clock of a replicated log.

use core::time::Duration;

use manager_metadata::clock;
use serde::{Deserialize, Serialize};

/// A time in the log, in milliseconds since 1970. The leader stamps each entry with its own clock. The state machine
/// takes its time only from these stamps, so all replicas agree on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct LogTime(u64);

impl LogTime {
    /// The cluster time. Only leaders use it, never the state machine.
    pub fn now() -> Self {
        Self(clock::now_ms().unsigned_abs())
    }

    /// The time `millis` milliseconds after the beginning of 1970.
    pub const fn from_millis(millis: u64) -> Self {
        Self(millis)
    }

    /// The milliseconds since 1970.
    pub const fn as_millis(self) -> u64 {
        self.0
    }

    /// How long after `earlier` it is; zero if it is not.
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }

    /// The time `age` earlier. Saturates at the beginning of 1970.
    pub fn before(self, age: Duration) -> Self {
        Self(self.0.saturating_sub(u64::try_from(age.as_millis()).unwrap_or(u64::MAX)))
    }

    /// The time `delay` later. Saturates at the largest number.
    pub fn after(self, delay: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX)))
    }
}
