//! The result of one seed, as text and as JSON.

use std::fmt;

use serde::Serialize;

use crate::full::marks::FullMarks;
use crate::full::plan::Micros;
use crate::invariant::Violation;
use crate::json::{self, ViolationJson};

/// The result of one seed.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    /// The number that decided everything.
    pub seed: u64,
    /// The number of hosts.
    pub nodes: usize,
    /// The number of groups.
    pub groups: usize,
    /// All events, including those without an effect.
    pub events: u64,
    /// Frames that arrived at a node.
    pub delivered: u64,
    /// Rounds of writes that the disks finished.
    pub rounds: u64,
    /// Deadlines at which a node had something to do.
    pub timers: u64,
    /// Processes that died.
    pub crashes: u64,
    /// Partitions that began.
    pub partitions: u64,
    /// Committed entries, over all groups.
    pub committed: u64,
    /// Terms that had a leader, over all groups.
    pub elections: u64,
    /// How many requests ended done, refused and unknown.
    pub ended: [u64; 3],
    /// The duration in simulated microseconds.
    pub simulated: Micros,
    /// The hash of the history. Equal runs have the same one.
    pub hash: u64,
    /// How often the run has reached each rare path.
    pub marks: FullMarks,
    /// Whether the cluster recovered after the end of all faults.
    pub is_healed: bool,
    /// The first broken invariant, with its time in simulated microseconds.
    pub violation: Option<(Micros, Violation)>,
}

impl Summary {
    /// The length of the history: frames, disk rounds and timers.
    pub fn steps(&self) -> u64 {
        self.delivered + self.rounds + self.timers
    }

    /// Formats the result as a JSON object on one line.
    pub fn to_json(&self) -> String {
        let [done, refused, unknown] = self.ended;
        json::line(&SummaryJson {
            seed: self.seed,
            nodes: self.nodes,
            groups: self.groups,
            events: self.events,
            steps: self.steps(),
            delivered: self.delivered,
            rounds: self.rounds,
            timers: self.timers,
            crashes: self.crashes,
            partitions: self.partitions,
            committed: self.committed,
            elections: self.elections,
            done,
            refused,
            unknown,
            simulated_us: self.simulated,
            hash: format!("{:016x}", self.hash),
            breach: self.violation.as_ref().map(|(at, violation)| ViolationJson::new(*at, violation)),
        })
    }
}

/// A [`Summary`] as `--json` prints it.
#[derive(Serialize)]
struct SummaryJson {
    seed: u64,
    nodes: usize,
    groups: usize,
    events: u64,
    steps: u64,
    delivered: u64,
    rounds: u64,
    timers: u64,
    crashes: u64,
    partitions: u64,
    committed: u64,
    elections: u64,
    done: u64,
    refused: u64,
    unknown: u64,
    simulated_us: u64,
    hash: String,
    breach: Option<ViolationJson>,
}

/// Formats simulated microseconds as seconds.
pub(crate) struct Seconds(pub(crate) Micros);

impl fmt::Display for Seconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:06}", self.0 / 1_000_000, self.0 % 1_000_000)
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "seed {}: {} nodes, {} groups, {} simulated seconds, {} events",
            self.seed,
            self.nodes,
            self.groups,
            Seconds(self.simulated),
            self.events
        )?;
        writeln!(
            f,
            "steps {}: {} frames delivered, {} disk rounds, {} timers; {} crashes, {} partitions",
            self.steps(),
            self.delivered,
            self.rounds,
            self.timers,
            self.crashes,
            self.partitions
        )?;
        writeln!(
            f,
            "{} entries committed in {} terms with a leader; requests: {} done, {} refused, {} unknown",
            self.committed, self.elections, self.ended[0], self.ended[1], self.ended[2]
        )?;
        match &self.violation {
            Some((at, violation)) => writeln!(f, "VIOLATION at {}: {violation}", Seconds(*at))?,
            None => writeln!(f, "no invariant was violated")?,
        }
        write!(f, "history {:016x}", self.hash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_is_one_line_of_json() {
        let json = Summary::default().to_json();
        assert!(json.starts_with('{') && json.ends_with("\"breach\":null}") && !json.contains('\n'));
    }
}
