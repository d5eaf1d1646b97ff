//! A reading of a broker's two clocks.

/// One moment, in milliseconds since 1970. Durations are measured on the steady clock, and the wall clock only labels them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// The wall clock at the start of the process, plus the monotonic time since then. It never jumps.
    pub steady_ms: i64,
    /// The wall clock, which can jump in both directions.
    pub wall_ms: i64,
}

impl Moment {
    /// A moment in a process whose wall clock has not jumped.
    pub const fn at(ms: i64) -> Self {
        Self { steady_ms: ms, wall_ms: ms }
    }

    /// The steady time since an earlier moment.
    pub fn since(self, earlier: Self) -> u64 {
        self.steady_ms.saturating_sub(earlier.steady_ms).max(0).unsigned_abs()
    }

    /// The time to use when something may be deleted. A jump of the wall clock cannot bring it forward.
    pub(crate) fn earliest_ms(self) -> i64 {
        self.steady_ms.min(self.wall_ms)
    }

    /// The time from which a waiting period counts.
    pub(crate) fn latest_ms(self) -> i64 {
        self.steady_ms.max(self.wall_ms)
    }

    /// The wall time of this moment, as judged at `now`. If the wall clock has jumped in between, the earlier reading counts.
    pub(crate) fn label(self, now: Self) -> i64 {
        self.wall_ms.min(now.wall_ms.saturating_sub_unsigned(now.since(self)))
    }
}
