//! The core tier: the real `raft-core` alone, with everything around it simulated.
//!
//! Messages are objects, disks are lists of writes, and an entry is a number. That is fast enough for two million events a
//! second. A seed decides the world, its faults and its clients ([`Setup::draw`]), and [`run`] returns an [`Outcome`]. Bytes,
//! files and connections are left to the full tier.
//!
//! Where to read: `plan.rs` (what a seed draws), `world/mod.rs` (events), `world/effects.rs` (the decisions of the core).

pub(crate) mod action;
mod bench;
pub mod commands;
pub(crate) mod dice;
mod html;
pub(crate) mod knobs;
pub(crate) mod marks;
pub(crate) mod mutants;
pub(crate) mod plan;
pub(crate) mod queue;
pub(crate) mod record;
pub(crate) mod report;
mod script;
mod shrink;

pub use action::{Action, NoAction, Shape, Survival, Victim, What};
pub use bench::{Measured, measure};
pub use html::page;
pub use knobs::{Class, Knobs, Micros};
pub use marks::{Mark, Marks};
pub use mutants::{
    Effort, NoMutant, NoTable, Table, Verdict, all_mutants, any_mutant_named, hunt, mutant_named,
};
pub use record::{Noted, Record, Recorder};
pub use report::{Counts, MIN_STEPS, Outcome, Script, Setup};
pub use script::{NoScript, ScriptFile};
pub use shrink::Shrinker;

/// Runs a world over the real core.
pub fn run(setup: &Setup, recorder: Recorder) -> Outcome {
    crate::real::world::run(setup, recorder)
}

/// Runs a world over the copy of the core with known bugs. `None` switches no bug on.
pub fn run_mutant(mutant: Option<u16>, setup: &Setup, recorder: Recorder) -> Outcome {
    raft_core_mutated::mutant::set(mutant);
    let outcome = crate::mutated::world::run(setup, recorder);
    raft_core_mutated::mutant::set(None);
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A voter loses the end of its log. After the faults have ended, a late append makes it one of two voters.
    #[test]
    fn no_progress_is_demanded_of_a_membership_that_arrives_too_late_for_its_disks() {
        let outcome = run(&Setup::draw(922_910_190), Recorder::off());

        assert_eq!(outcome.violation, None);
        assert!(outcome.marks.count(Mark::DemandWithdrawn) > 0, "the seed no longer reaches its case");
    }

    /// A packet took half a second on a link that keeps its order. All faults ended, and the packets behind it still waited for it,
    /// as if the link were cut. So the leader never received the read that a follower sent again and again, and the run reported a
    /// violation of V2. Seed 1055368190 found it.
    #[test]
    fn slow_packets_do_not_block_a_link_after_all_faults_have_ended() {
        let knobs = Knobs {
            nodes: 3,
            voters: 3,
            election_timeout: 100_000,
            heartbeat_interval: 25_000,
            suspicion_spread: 10_000,
            max_inflight_appends: 64,
            max_inflight_bytes: 1 << 20,
            max_append_bytes: 1 << 20,
            max_uncommitted_entries: 100,
            max_pending_reads: 100,
            entry_bytes: 100,
            latency: 7_000,
            ordered: 1,
            tail: 30,
            ..Knobs::default()
        };
        let read = |node| Action { at: 900_000, what: What::Read { to: Victim::Node(node) } };
        let script = Script { actions: (0..3).map(read).collect(), heal_at: 900_001 };
        for seed in 0..100 {
            let setup = Setup { knobs: knobs.clone(), script: Some(script.clone()), ..Setup::draw(seed) };
            let violation = run(&setup, Recorder::off()).violation;
            assert!(violation.is_none(), "seed {seed}: {}", violation.unwrap());
        }
    }
}
