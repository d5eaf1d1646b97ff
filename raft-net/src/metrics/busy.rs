//! How long the serial part of a node has been busy: its own thread, and the turns that other threads run.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

#[derive(Debug, Default)]
pub(crate) struct Busy(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    total: Duration,
    /// `None` while the node's thread waits.
    awake_since: Option<Instant>,
}

impl Busy {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The node's thread has work.
    pub(crate) fn wakes(&self, now: Instant) {
        self.state().awake_since.get_or_insert(now);
    }

    /// The node's thread waits.
    pub(crate) fn sleeps(&self, now: Instant) {
        let mut state = self.state();
        let awake = state.awake_since.take().map(|since| now.saturating_duration_since(since));
        state.total += awake.unwrap_or_default();
    }

    /// A turn has taken this long. It counts only while the node's thread waits, so that no moment counts twice.
    pub(crate) fn turn(&self, took: Duration) {
        let mut state = self.state();
        if state.awake_since.is_none() {
            state.total += took;
        }
    }

    /// The busy time until now. It also grows while the thread is too busy to ever wait.
    pub(crate) fn total(&self, now: Instant) -> Duration {
        let state = self.state();
        state.total + state.awake_since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_thread_and_the_turns_of_others_count_once() {
        let millis = Duration::from_millis;
        let start = Instant::now();
        let busy = Busy::default();

        busy.wakes(start);
        busy.turn(millis(4));
        assert_eq!(busy.total(start + millis(7)), millis(7));

        busy.sleeps(start + millis(10));
        busy.turn(millis(3));
        assert_eq!(busy.total(start + millis(100)), millis(13));
    }
}
