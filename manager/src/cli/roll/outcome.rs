//! Which problems of the status hold up a rolling update.
//!
//! An update must not wait for a problem that no restart causes or cures. Otherwise that problem would fail every
//! upgrade, and also the rollback.

use crate::status::{Problem, ProblemKind};

/// The result of one round of a rolling update.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The update continues, for this reason.
    Waiting(String),
    /// The update is complete, and the cluster still has these other problems.
    Done(Vec<String>),
}

impl Outcome {
    /// The outcome once all pods are up to date and ready. `problems` begins with the worst problem.
    pub(super) fn of(problems: Vec<Problem>) -> Self {
        match problems.iter().find(|problem| concerns_availability(problem.kind)) {
            Some(problem) => Self::Waiting(problem.text.clone()),
            None => Self::Done(problems.into_iter().map(|problem| problem.text).collect()),
        }
    }
}

/// Whether a node or a partition is out of service, or could not tolerate the next restart.
fn concerns_availability(kind: ProblemKind) -> bool {
    use ProblemKind as Kind;

    match kind {
        Kind::Metadata
        | Kind::ReplicaStopped
        | Kind::NoLeader
        | Kind::DiskFull
        | Kind::BrokerDown
        | Kind::UnderReplicated
        | Kind::RepeatedElections => true,
        // A manager of another version may mean any of the above.
        Kind::Unknown => true,
        // The old replica serves until a move ends. If its broker is lost, the status also reports `BrokerDown`.
        Kind::MoveBlocked | Kind::NoSpaceForCopy | Kind::CopyStuck => false,
        // A node whose own certificate has expired reports that too, but its pod is not ready.
        Kind::Reported => false,
        Kind::DamagedRecords
        | Kind::LimitReached
        | Kind::CompactionStopped
        | Kind::ForeignNode
        | Kind::IneffectiveAcl => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    /// The text of each problem is the name of its kind.
    fn outcome(kinds: &[&str]) -> Outcome {
        let problem = |kind| from_value(json!({"kind": kind, "text": kind})).unwrap();
        Outcome::of(kinds.iter().map(problem).collect())
    }

    #[test]
    fn standing_problems_are_listed_and_do_not_hold_up_an_update() {
        let kinds = [
            "damaged-records",
            "move-blocked",
            "no-space-for-copy",
            "copy-stuck",
            "limit-reached",
            "compaction-stopped",
            "reported",
            "foreign-node",
            "ineffective-acl",
        ];

        assert_eq!(outcome(&kinds), Outcome::Done(kinds.map(String::from).to_vec()));
        assert_eq!(outcome(&[]), Outcome::Done(Vec::new()));
    }

    #[test]
    fn an_update_waits_for_availability_even_behind_another_problem() {
        let kinds = [
            "metadata",
            "replica-stopped",
            "no-leader",
            "disk-full",
            "broker-down",
            "under-replicated",
            "repeated-elections",
        ];

        for kind in kinds {
            assert_eq!(outcome(&["ineffective-acl", kind]), Outcome::Waiting(kind.to_owned()));
        }
    }

    #[test]
    fn an_update_waits_for_problems_of_later_versions() {
        assert_eq!(outcome(&["of-a-later-version"]), Outcome::Waiting("of-a-later-version".to_owned()));
    }
}
