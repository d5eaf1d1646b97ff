//! The input of a run, and its result.

use super::action::Action;
use super::knobs::{Knobs, Micros};
use super::marks::Marks;
use super::record::Noted;
use crate::invariant::Violation;
use crate::rng::{Rng, Stream};

/// The minimum number of steps before faults end.
pub const MIN_STEPS: u64 = 20_000;

/// The actions of a run, if they are not drawn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Script {
    /// Ordered by time.
    pub actions: Vec<Action>,
    /// When all faults end.
    pub heal_at: Micros,
}

/// Everything that decides a run.
#[derive(Clone, Debug)]
pub struct Setup {
    /// Decides everything that the other fields do not.
    pub seed: u64,
    /// The numbers of the world.
    pub knobs: Knobs,
    /// The actions; `None` draws them from the seed.
    pub script: Option<Script>,
    /// Drawn faults continue for at least this many steps.
    pub min_steps: u64,
    /// Whether the invariants are checked.
    pub checks: bool,
}

impl Setup {
    /// The world and the actions of a seed.
    pub fn draw(seed: u64) -> Self {
        let knobs = Knobs::draw(&mut Rng::new(seed, Stream::Plan));
        Self { seed, knobs, script: None, min_steps: MIN_STEPS, checks: true }
    }
}

/// The size of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Messages of the group that arrived. Pings do not count.
    pub delivered: u64,
    /// Fsyncs.
    pub writes: u64,
    /// Deadlines at which a core had something to do.
    pub timers: u64,
    /// Requests of clients that a node accepted.
    pub requests: u64,
    /// Processes that died.
    pub crashes: u64,
    /// Network cuts that affected at least one link.
    pub partitions: u64,
    /// Entries committed.
    pub committed: u64,
    /// The last term that had a leader.
    pub terms: u64,
}

impl Counts {
    /// The length of the run in steps.
    pub fn steps(&self) -> u64 {
        self.delivered + self.writes + self.timers + self.requests
    }

    /// Whether the run had two crashes, and a cut if there was a link to cut.
    pub(crate) fn are_eventful(&self, nodes: usize) -> bool {
        self.crashes >= 2 && (self.partitions >= 1 || nodes == 1)
    }

    /// Adds those of another run.
    pub fn add(&mut self, other: &Counts) {
        self.delivered += other.delivered;
        self.writes += other.writes;
        self.timers += other.timers;
        self.requests += other.requests;
        self.crashes += other.crashes;
        self.partitions += other.partitions;
        self.committed += other.committed;
        self.terms += other.terms;
    }
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// How much happened.
    pub counts: Counts,
    /// How often it reached each rare path.
    pub marks: Marks,
    /// A hash of all events. Equal runs have the same one.
    pub hash: u64,
    /// All actions that were carried out.
    pub actions: Vec<Action>,
    /// When the faults ended.
    pub healed_at: Micros,
    /// When the run ended.
    pub ended_at: Micros,
    /// The first invariant that broke.
    pub violation: Option<Violation>,
    /// All events, if they were recorded.
    pub records: Vec<Noted>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::Recorder;

    #[test]
    fn a_drawn_run_is_long_and_has_two_crashes_and_a_cut() {
        for seed in 0..24 {
            let setup = Setup::draw(seed);
            let outcome = crate::core::run(&setup, Recorder::off());
            assert_eq!(outcome.violation, None, "seed {seed}");
            assert!(outcome.counts.steps() >= MIN_STEPS, "seed {seed}: {:?}", outcome.counts);
            let nodes = setup.knobs.nodes as usize;
            assert!(outcome.counts.are_eventful(nodes), "seed {seed}: {:?}", outcome.counts);
        }
    }

    #[test]
    fn only_a_world_of_one_needs_no_cut() {
        let counts = Counts { crashes: 2, ..Counts::default() };
        assert!(counts.are_eventful(1) && !counts.are_eventful(2));
        assert!(Counts { partitions: 1, ..counts }.are_eventful(2));
        assert!(!Counts { crashes: 1, partitions: 1, ..counts }.are_eventful(2));
    }
}
