//! The cluster time: a wall clock that no single machine can set wrong.
//!
//! Each node asks the other nodes for their system clocks, and takes the median over the machines. Between two such
//! polls, the node's monotonic clock advances that time, so a jump of the system clock has no effect at any moment.
//! Nothing is replicated or stored.
//!
//! Whatever stamps data or measures its age reads [`now_ms`]. Whatever deletes by age also checks [`is_confirmed`].
//! The state belongs to the process, as the system clock does. A process without a node reads its system clock.

mod estimate;
mod poll;

use std::sync::LazyLock;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::RwLock;

use self::estimate::Estimate;
pub use self::poll::{answer, answer_calls, await_agreement, follow};

static STARTED: LazyLock<Instant> = LazyLock::new(Instant::now);
/// `None` until the process starts a node.
static ESTIMATE: RwLock<Option<Estimate>> = RwLock::new(None);

/// The name of the metric for [`skew_seconds`].
pub const SKEW_METRIC: &str = "flotilla_clock_skew_seconds";
/// The help text of that metric.
pub const SKEW_HELP: &str = "How far the system clock of this node is ahead of the cluster time. Negative if the \
                             clock is behind, and 0 if the difference is at most a second.";

/// The cluster time, in milliseconds since 1970. No state machine may use it.
pub fn now_ms() -> i64 {
    estimate().time_ms(Clocks::read())
}

/// Whether [`now_ms`] may decide a deletion.
pub fn is_confirmed() -> bool {
    estimate().is_confirmed()
}

/// The time by which data counts as old: [`now_ms`] if that is confirmed, and otherwise 0, at which nothing is old.
pub fn expiry_ms() -> i64 {
    let estimate = estimate();
    if estimate.is_confirmed() { estimate.time_ms(Clocks::read()) } else { 0 }
}

/// How far the system clock is ahead of the cluster time.
pub fn skew_seconds() -> f64 {
    estimate().skew_ms(Clocks::read()) as f64 / 1e3
}

/// Reports that wrong clocks have stopped deletions. The text continues "broker 1 ".
pub fn problem() -> Option<String> {
    estimate().problem()
}

/// Reports a wrong clock that stops no work. The text continues "broker 1 ".
pub fn notice() -> Option<String> {
    estimate().notice(Clocks::read())
}

fn estimate() -> Estimate {
    ESTIMATE.read().unwrap_or(Estimate::Alone { offset_ms: 0 })
}

/// A reading of this machine's two clocks, in milliseconds.
#[derive(Clone, Copy, Debug)]
struct Clocks {
    system_ms: i64,
    steady_ms: i64,
}

impl Clocks {
    fn read() -> Self {
        let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        Self { system_ms: millis(since_1970), steady_ms: steady_ms() }
    }

    /// Changes only if the system clock jumps.
    fn offset_ms(self) -> i64 {
        self.system_ms.saturating_sub(self.steady_ms)
    }
}

/// The monotonic clock.
fn steady_ms() -> i64 {
    millis(STARTED.elapsed())
}

fn millis(time: Duration) -> i64 {
    time.as_millis().try_into().unwrap_or(i64::MAX)
}
