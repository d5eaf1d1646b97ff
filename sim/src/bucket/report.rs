//! The result of one seed, as text and as JSON.

use std::fmt;

use serde::Serialize;

use super::marks::Marks;
use crate::invariant::Violation;
use crate::json::{self, ViolationJson};

/// The result of one seed.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    /// The number that decided everything.
    pub seed: u64,
    /// The original cluster, and each copy that was started.
    pub histories: usize,
    /// The faults, the changes of the bucket, and the restores.
    pub events: u64,
    /// The simulated duration.
    pub seconds: u64,
    /// The hash of all events. Equal runs have the same hash.
    pub hash: u64,
    /// How often the run has reached each rare path.
    pub marks: Marks,
    /// The broken invariant that has ended the run.
    pub violation: Option<Violation>,
}

/// A [`Summary`] as `--json` prints it.
#[derive(Serialize)]
struct SummaryJson {
    seed: u64,
    histories: usize,
    events: u64,
    simulated_us: u64,
    hash: String,
    breach: Option<ViolationJson>,
}

impl Summary {
    /// Formats the result as a JSON object on one line.
    pub fn to_json(&self) -> String {
        let simulated_us = self.seconds * 1_000_000;
        json::line(&SummaryJson {
            seed: self.seed,
            histories: self.histories,
            events: self.events,
            simulated_us,
            hash: format!("{:016x}", self.hash),
            breach: self.violation.as_ref().map(|violation| ViolationJson::new(simulated_us, violation)),
        })
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, histories, events, seconds, hash, .. } = self;
        writeln!(f, "seed {seed}: {histories} histories, {seconds} simulated seconds, {events} events")?;
        match &self.violation {
            Some(violation) => writeln!(f, "VIOLATION at {seconds}: {violation}")?,
            None => writeln!(f, "no invariant was violated")?,
        }
        write!(f, "history {hash:016x}")
    }
}
