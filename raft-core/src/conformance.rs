//! A test suite for hosts: programs that connect [`Raft`](crate::Raft) or a
//! [`DurableReplica`](crate::durable::DurableReplica) to a storage and a network.
//!
//! Implement [`Host`] for your host, with [`History`] as its state machine, and call [`check`] from a test. The example
//! `checked_host` is a complete implementation.
//!
//! ```
//! use raft_core::conformance::{self, Failure, Host, Step};
//!
//! // The body of a `#[test]`.
//! fn obeys_the_rules<MyHost: Host>() -> Result<(), Failure> {
//!     conformance::check::<MyHost>()
//! }
//!
//! // The body of a property test, for any `Vec<u32>`.
//! fn survives<MyHost: Host>(numbers: Vec<u32>) -> Result<(), Failure> {
//!     let steps: Vec<Step> = numbers.into_iter().map(Step::from_number).collect();
//!     conformance::check_steps::<MyHost>(&steps)
//! }
//! ```
//!
//! The suite runs three hosts in one thread, and plays their clock, their network and their clients. A *history* is a
//! list of [`Step`]s, such as a proposal, a lost packet or a crash. After each call to a host, the suite checks every
//! [`Rule`]. After the last step, the suite ends all faults and requires that the group commits a command and serves
//! reads, both before and after a restart of all hosts.
//!
//! Scripted [`cases`] provoke the mistakes that random faults rarely expose, such as a forgotten vote. Random histories
//! combine the faults. A [`Failure`] names the broken rule and the call that repeats the failure.
//!
//! # What the suite cannot see
//!
//! - **A missing fsync**, unless [`Host::crash`] discards everything that a power cut could discard.
//! - **A crash within a write**, unless you implement [`Host::crash_within_write`].
//! - **A node that joins later**, unless you set [`Host::ACCEPTS_NEW_NODES`].
//! - **Your timers.** The suite sends [`Input::Tick`] regardless of `next_deadline`.
//! - **Your threads, sockets and random numbers**, and all other code that your [`Host`] does not call.
//! - **Your state machine**, and the encoding of your commands. The suite uses [`History`].
//! - **Larger sizes.** [`check`] reaches about 300 writes on one disk and a snapshot of 64 KiB. Commands have 8 bytes,
//!   and `max_append_bytes` is 128.
//! - **Sleeping groups, and logs that may have lost their end.**

mod cases;
mod cluster;
mod failure;
mod history;
mod host;
mod ledger;
mod promises;
mod step;

use alloc::vec::Vec;

use self::cluster::Cluster;
use self::failure::Violation;
pub use self::failure::{Failure, Origin, Rule};
pub use self::history::History;
pub use self::host::{Host, Input, Output, Start};
pub use self::step::{LEADER, Step};

/// The number of random histories that [`check`] runs.
const SEEDS: u64 = 32;

/// Runs all scripted cases, and the random histories of the seeds 0 to 31.
///
/// # Errors
/// The first failure.
pub fn check<H: Host>() -> Result<(), Failure> {
    cases().try_for_each(check_case::<H>)?;
    (0..SEEDS).try_for_each(check_seed::<H>)
}

/// The names of the scripted cases.
pub fn cases() -> impl Iterator<Item = &'static str> {
    cases::ALL.iter().map(|(name, _)| *name)
}

/// Runs one scripted case.
///
/// # Errors
/// If the host breaks a rule.
///
/// # Panics
/// If `name` is not among the [`cases`].
pub fn check_case<H: Host>(name: &str) -> Result<(), Failure> {
    let Some((name, steps)) = cases::ALL.iter().find(|(case, _)| *case == name) else {
        panic!("there is no case {name:?}; the cases are {:?}", cases().collect::<Vec<_>>());
    };
    play::<H>(steps).map_err(|violation| Failure::new(violation, Origin::Case(name), steps.to_vec()))
}

/// Runs the random history of a seed. Another version of this crate may draw another history from the same seed.
///
/// # Errors
/// If the host breaks a rule. The failure lists only the steps that are needed to break that rule.
pub fn check_seed<H: Host>(seed: u64) -> Result<(), Failure> {
    let mut steps = step::draw(seed);
    let Err(mut violation) = play::<H>(&steps) else { return Ok(()) };

    // Each attempt to shorten the history would print the panic again.
    if !matches!(violation.rule, Rule::NoPanic | Rule::Reopen) {
        for at in (0..steps.len()).rev() {
            let shorter = [&steps[..at], &steps[at + 1..]].concat();
            if let Some(same) = play::<H>(&shorter).err().filter(|found| found.rule == violation.rule) {
                violation = same;
                steps = shorter;
            }
        }
    }
    Err(Failure::new(violation, Origin::Seed(seed), steps))
}

/// Runs a history. Any steps in any order are valid.
///
/// # Errors
/// If the host breaks a rule.
pub fn check_steps<H: Host>(steps: &[Step]) -> Result<(), Failure> {
    play::<H>(steps).map_err(|violation| Failure::new(violation, Origin::Steps, steps.to_vec()))
}

fn play<H: Host>(steps: &[Step]) -> Result<(), Violation> {
    let run = || {
        let mut cluster = Cluster::<H>::new()?;
        steps.iter().try_for_each(|step| cluster.take(*step))?;
        cluster.finish()
    };

    Rule::NoPanic.catch(format_args!("a host panicked"), run)?
}
