//! The result of a search. It is the same type for each build of the core.

use std::time::Duration;

use super::scope::Scope;
use crate::invariant::Violation;

/// How a search ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// The search has visited all states within the bounds, and no invariant broke.
    Complete,
    /// The search has reached the limit of states, and no invariant broke.
    Stopped,
    /// An invariant broke.
    Broke(Box<Counterexample>),
}

/// A shortest path to a violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counterexample {
    /// The invariant that broke, and how.
    pub violation: Violation,
    /// A text for each step. The last step breaks the invariant.
    pub steps: Vec<String>,
}

/// The result and the size of a search.
#[derive(Clone, Debug)]
pub struct Found {
    /// The scope.
    pub scope: Scope,
    /// How it ended.
    pub end: End,
    /// The number of distinct states of the group.
    pub states: u64,
    /// The number of steps between states.
    pub steps: u64,
    /// The longest of the shortest paths from the first state to another one.
    pub depth: u32,
    /// The number of different parts in these states.
    pub parts: Parts,
    /// The number of compared pairs of replicas with the same fingerprint; zero without that test.
    pub twins: u64,
    /// The duration.
    pub time: Duration,
    /// The size of the tables of states in bytes, without the replicas.
    pub bytes: usize,
}

/// The number of different values of each kind in the states of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parts {
    /// States of single replicas, with their disks.
    pub replicas: usize,
    /// Messages.
    pub messages: usize,
    /// Inputs to the core. It ran once for each input at each state of a replica.
    pub inputs: usize,
    /// Entries, in all logs.
    pub entries: usize,
    /// Histories of leaders and commits.
    pub histories: usize,
}
