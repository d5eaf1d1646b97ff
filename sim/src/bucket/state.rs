//! Everything that the hosts and stores of all processes share. No caller holds its lock while the real code runs a host's method.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use broker_core::partition::TimelineId;
use parking_lot::Mutex;

use super::files::Bucket;
use super::history::History;
use super::marks::Marks;
use super::mutant::Mutant;
use super::plan::{HEALING_MS, Plan, START_MS};
use super::store::{LatePut, Omission};
use crate::invariant::{Invariant, Violation};
use crate::rng::{Rng, Stream};

/// The bucket that the operator has meant. All other buckets are copies or empty directories.
pub(super) const MAIN: usize = 0;

pub(super) type Shared = Arc<Mutex<State>>;

pub(super) struct State {
    /// The true time, since 1970.
    pub(super) now_ms: i64,
    pub(super) rng: Rng,
    pub(super) plan: Plan,
    pub(super) mutant: Option<Mutant>,
    pub(super) histories: Vec<History>,
    pub(super) buckets: Vec<Bucket>,
    pub(super) late_puts: Vec<LatePut>,
    pub(super) omission: Option<Omission>,
    /// The timelines in which a copy without a sign has started before the bucket could reveal it. Nothing holds for them.
    pub(super) blurred: BTreeSet<TimelineId>,
    pub(super) pruned: BTreeSet<TimelineId>,
    /// How far any wall clock has been ahead, and how far at the start of a process.
    pub(super) clock_errors_ms: RangeInclusive<i64>,
    pub(super) start_errors_ms: RangeInclusive<i64>,
    pub(super) marks: Marks,
    /// The events of the current step.
    pub(super) events: Vec<String>,
    pub(super) violation: Option<Box<Violation>>,
}

impl State {
    pub(super) fn new(seed: u64, mutant: Option<Mutant>) -> Self {
        let plan = Plan::draw(&mut Rng::new(seed, Stream::Plan));
        Self {
            now_ms: START_MS,
            rng: Rng::new(seed, Stream::Uploaders),
            plan,
            mutant,
            histories: vec![History::first(plan.brokers)],
            buckets: vec![Bucket::default()],
            late_puts: Vec::new(),
            omission: None,
            blurred: BTreeSet::new(),
            pruned: BTreeSet::new(),
            clock_errors_ms: 0..=0,
            start_errors_ms: 0..=0,
            marks: Marks::default(),
            events: vec![format!("{plan:?}")],
            violation: None,
        }
    }

    pub(super) fn has_faults(&self) -> bool {
        self.now_ms < HEALING_MS
    }

    pub(super) fn has(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    pub(super) fn were_clocks_right(&self) -> bool {
        self.clock_errors_ms == (0..=0)
    }

    pub(super) fn living(&self) -> Vec<usize> {
        (0..self.histories.len()).filter(|history| self.histories[*history].is_alive).collect()
    }

    /// The run ends after the current step.
    pub(super) fn violate(&mut self, invariant: Invariant, seen: String) {
        self.violation.get_or_insert_with(|| Violation::new(invariant, seen));
    }
}

/// The smallest range that contains a range and a number.
pub(super) fn widened(range: &RangeInclusive<i64>, number: i64) -> RangeInclusive<i64> {
    number.min(*range.start())..=number.max(*range.end())
}
