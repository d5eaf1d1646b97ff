//! The result of one seed, as text and as JSON.

use std::fmt::{self, Write as _};

use crate::full::marks::FullMarks;
use crate::full::plan::Micros;
use crate::invariant::Violation;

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
        format!(
            "{{\"seed\":{},\"nodes\":{},\"groups\":{},\"events\":{},\"steps\":{},\"delivered\":{},\"rounds\":{},\
             \"timers\":{},\"crashes\":{},\"partitions\":{},\"committed\":{},\"elections\":{},\"done\":{},\
             \"refused\":{},\"unknown\":{},\"simulated_us\":{},\"hash\":\"{:016x}\",\"breach\":{}}}",
            self.seed,
            self.nodes,
            self.groups,
            self.events,
            self.steps(),
            self.delivered,
            self.rounds,
            self.timers,
            self.crashes,
            self.partitions,
            self.committed,
            self.elections,
            self.ended[0],
            self.ended[1],
            self.ended[2],
            self.simulated,
            self.hash,
            violation_json(self.violation.as_ref()),
        )
    }
}

fn violation_json(violation: Option<&(Micros, Violation)>) -> String {
    match violation {
        None => "null".to_string(),
        Some((at, violation)) => {
            format!(
                "{{\"law\":\"{}\",\"at_us\":{at},\"seen\":{}}}",
                violation.invariant,
                json_string(&violation.to_string())
            )
        }
    }
}

/// Formats a JSON string.
pub(crate) fn json_string(text: &str) -> String {
    let mut out = String::from("\"");
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            c if u32::from(c) < 0x20 => {
                let _ = write!(out, "\\u{:04x}", u32::from(c));
            }
            c => out.push(c),
        }
    }
    out.push('"');
    out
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
            Some((at, violation)) => writeln!(f, "BREACH at {}: {violation}", Seconds(*at))?,
            None => writeln!(f, "no law was broken")?,
        }
        write!(f, "history {:016x}", self.hash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_strings_are_escaped() {
        assert_eq!(json_string("a \"b\" \\ \n"), "\"a \\\"b\\\" \\\\ \\u000a\"");
    }

    #[test]
    fn a_summary_is_one_line_of_json() {
        let json = Summary::default().to_json();
        assert!(json.starts_with('{') && json.ends_with("\"breach\":null}") && !json.contains('\n'));
    }
}
