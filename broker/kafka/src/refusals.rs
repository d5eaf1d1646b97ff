//! Counts refusals, such as those of a memory pool, for the metrics and the status.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// How long the status shows a refusal. Clients try again sooner, so one that lasts stays visible.
const SHOWN_FOR: Duration = Duration::from_secs(15);

/// What it means for a client if a pool refuses it. The text completes "has too little memory for ".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Harm {
    /// Its work stops.
    Stops(&'static str),
    /// It goes on at a higher cost.
    Costs(&'static str),
}

/// The refusals of one kind: how many there were, and when the last one was.
#[derive(Debug, Default)]
pub(crate) struct Refusals(Mutex<(u64, Option<Instant>)>);

impl Refusals {
    pub(crate) fn add(&self) {
        let mut refusals = self.0.lock();
        *refusals = (refusals.0 + 1, Some(Instant::now()));
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.lock().0
    }

    pub(crate) fn is_recent(&self) -> bool {
        self.0.lock().1.is_some_and(|last| last.elapsed() < SHOWN_FOR)
    }
}
