//! Known bugs of the bucket tier. The product is unchanged: its hosts, its store or its caller misbehave.

use raft_core_mutated::mutant::MutantInfo;

/// A known bug. The discriminants are the numbers in `mutants.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the list below describes them")]
pub enum Mutant {
    OriginIgnored = 206,
    CheckpointIgnored,
    OrderedByTime,
    AbsentMeansNew,
    GapNotReported,
    IncompleteNotReported,
    OldEvidence,
    UndoByWallClock,
    RefusedDeleteIgnored,
}

impl Mutant {
    const ALL: [Self; 9] = [
        Self::OriginIgnored,
        Self::CheckpointIgnored,
        Self::OrderedByTime,
        Self::AbsentMeansNew,
        Self::GapNotReported,
        Self::IncompleteNotReported,
        Self::OldEvidence,
        Self::UndoByWallClock,
        Self::RefusedDeleteIgnored,
    ];

    /// The bug with this number, if this tier has it.
    pub fn numbered(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|mutant| *mutant as u8 == number)
    }
}

/// What each bug does.
pub(crate) const MUTANTS: &[MutantInfo] = &[
    info(
        Mutant::OriginIgnored,
        "origin ignored",
        "An interrupted restore continues from the backup of another history.",
        "itadventurer/kafka-backup#23",
        "X31",
    ),
    info(
        Mutant::CheckpointIgnored,
        "checkpoint ignored",
        "A broker that was rolled back or cloned takes its tick from the bucket, and continues in the same timeline.",
        "benbjohnson/litestream#781",
        "X30",
    ),
    info(
        Mutant::OrderedByTime,
        "state files ordered by time",
        "State files have no ticks, so wall clocks choose the catalog and the group offsets.",
        "the design of the bucket",
        "X31",
    ),
    info(
        Mutant::AbsentMeansNew,
        "absent topic taken for a new one",
        "An older catalog lacks a topic that had no backup, and a restore concludes that the topic did not exist.",
        "the design of the bucket",
        "X31",
    ),
    info(
        Mutant::GapNotReported,
        "gap not reported",
        "A restore continues past a missing object, and reports a success.",
        "the design of the bucket",
        "X31",
    ),
    info(
        Mutant::IncompleteNotReported,
        "first backup taken for complete",
        "A restore applies its recovery point to a partition for which no leader has vouched.",
        "the design of the bucket",
        "X31",
    ),
    info(
        Mutant::OldEvidence,
        "drop on old evidence",
        "A broker takes its own PUT as proof that the bucket has a file, although the bucket was swapped.",
        "apache/pulsar#17516",
        "X32",
    ),
    info(
        Mutant::UndoByWallClock,
        "undo window on the wall clock",
        "A clock that jumps ahead ends the undo window.",
        "the design of the bucket",
        "X33",
    ),
    info(
        Mutant::RefusedDeleteIgnored,
        "refused DELETE taken for done",
        "The bucket refuses to delete objects, and the broker reports no failure.",
        "benbjohnson/litestream.io#36",
        "X33",
    ),
];

const fn info(
    mutant: Mutant,
    name: &'static str,
    story: &'static str,
    origin: &'static str,
    invariant: &'static str,
) -> MutantInfo {
    MutantInfo { number: mutant as u8, name, story, origin, invariant, is_membership: false }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_docs_list_all_bugs_of_this_tier() {
        let docs = include_str!("../../mutants.md");
        for m in MUTANTS {
            let row =
                format!("| m{} | {} | {} | {} | {} |", m.number, m.name, m.story, m.origin, m.invariant);
            assert!(docs.lines().any(|line| line == row), "sim/mutants.md lacks the row\n{row}");
        }
        assert_eq!(MUTANTS.len(), Mutant::ALL.len());
    }
}
