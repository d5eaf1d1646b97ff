//! Stands for slow work.

use std::sync::{Condvar, Mutex};

/// Blocks the threads that pass it while it is closed, and counts them.
#[derive(Default)]
pub(crate) struct Gate(Mutex<(bool, usize)>, Condvar);

impl Gate {
    pub(crate) fn set_closed(&self, is_closed: bool) {
        *self.0.lock().unwrap() = (is_closed, 0);
        self.1.notify_all();
    }

    pub(crate) fn pass(&self) {
        let mut state = self.0.lock().unwrap();
        state.1 += 1;
        drop(self.1.wait_while(state, |(is_closed, _)| *is_closed));
    }

    pub(crate) fn arrivals(&self) -> usize {
        self.0.lock().unwrap().1
    }
}
