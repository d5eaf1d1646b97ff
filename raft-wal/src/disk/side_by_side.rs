//! Runs calls that each wait for a round trip to the disk on several threads.

use std::sync::{Mutex, PoisonError};
use std::thread;

/// The usual number of calls in flight.
pub(super) const THREADS: usize = 8;
const MAX_THREADS: usize = 64;

/// The threads for syncs that writes may be waiting for. Up to 128 syncs then take the time of two.
pub(super) fn threads_for_urgent(syncs: usize) -> usize {
    syncs.div_ceil(2).clamp(THREADS, MAX_THREADS)
}

/// Calls `call` for each item, in any order, on at most `threads` threads. After a failure, no further call begins.
pub(super) fn try_for_each<T: Send, E: Send>(
    items: Vec<T>,
    threads: usize,
    call: impl Fn(T) -> Result<(), E> + Sync,
) -> Result<(), E> {
    let helpers = items.len().min(threads).saturating_sub(1);
    let state = Mutex::new((items.into_iter(), Ok(())));
    let lock = || state.lock().unwrap_or_else(PoisonError::into_inner);
    let next = || lock().0.next();
    let work = || {
        while let Some(item) = next() {
            if let Err(error) = call(item) {
                *lock() = (Vec::new().into_iter(), Err(error));
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..helpers {
            // If the system refuses a thread, the others do its work.
            let _ = thread::Builder::new().name("disk-fold".to_owned()).spawn_scoped(scope, work);
        }
        work();
    });
    state.into_inner().unwrap_or_else(PoisonError::into_inner).1
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn calls_overlap_and_the_failure_of_any_is_returned() {
        for bad in 0..=THREADS {
            let all_have_begun = Barrier::new(THREADS);
            let result = try_for_each((0..THREADS).collect(), THREADS, |item| {
                all_have_begun.wait();
                if item == bad { Err(item) } else { Ok(()) }
            });
            assert_eq!(result, if bad < THREADS { Err(bad) } else { Ok(()) });
        }
    }
}
