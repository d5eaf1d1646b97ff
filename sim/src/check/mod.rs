//! The model checker: it searches all orders of events in a small group of the real core.
//!
//! A search begins with three replicas and visits each state once, breadth first. Messages arrive in order, out of order, or never.
//! Writes finish, processes crash, and clients send proposals and changes. The replicas are [`raft_core::Raft`] with the smallest
//! correct host. Each step is reported to the invariants, and a violation comes with a shortest path to it.
//!
//! A search stays within the bounds of a [`Scope`]. It does not cover payloads, snapshots, reads and sleep, and cannot show that a
//! group makes progress: the simulation does that. See `docs/internals/model-checking.md`.

mod command;
pub(crate) mod found;
pub(crate) mod hash;
pub(crate) mod input;
pub(crate) mod scope;
pub(crate) mod state;

pub use command::{CheckArgs, check};
pub use found::{Counterexample, End, Found, Parts};
pub use scope::{Bounds, Budget, Change, Conduct, Scope, Start};

/// Searches a scope of the real core until the end, the limit, or the first violation.
pub fn search(scope: &Scope) -> Found {
    crate::real::model::run(scope, false)
}

/// Like [`search`], but also compares all pairs of replicas with the same fingerprint: they must react alike to every input. This
/// is slow, and meant for scopes of ten thousand states.
pub fn search_with_twins(scope: &Scope) -> Found {
    crate::real::model::run(scope, true)
}

/// Like [`search`], over the copy of the core with known bugs. `None` switches no bug on.
pub fn search_mutant(mutant: Option<u16>, scope: &Scope) -> Found {
    raft_core_mutated::mutant::set(mutant);
    let found = crate::mutated::model::run(scope, false);
    raft_core_mutated::mutant::set(None);
    found
}

#[cfg(test)]
mod tests;
