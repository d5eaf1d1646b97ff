//! The rules for hosts, and the report of a broken rule.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::step::Step;

/// A rule that every host must obey. `Display` states the rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rule {
    /// A write is reported to the core only after it is durable.
    SyncBeforeReport,
    /// A restart restores the synced term and vote.
    RestoreVote,
    /// A restart restores the synced log, without the entries that were cut.
    RestoreLog,
    /// A restart restores the memberships of the log and of the snapshot.
    RestoreMemberships,
    /// The core gets the memberships among the entries and in the snapshots that it receives.
    ReceiveMemberships,
    /// A formatted disk gets a new id, and keeps that id across restarts.
    NewDiskId,
    /// Each committed command is applied once, in order, with the payload that was proposed at its index.
    ApplyCommitted,
    /// A snapshot contains the state after exactly its last entry.
    SnapshotState,
    /// A proposal is answered at most once: as done only if its index and term are committed, and as refused only if they
    /// never will be.
    AnswerProposals,
    /// A read sees every command that was committed before the read began.
    LinearizableReads,
    /// No core is fenced, no term has two leaders, and no two replicas commit different entries.
    RaftSafety,
    /// Once all faults have ended, the group commits commands and serves reads.
    Progress,
    /// The host does not panic.
    NoPanic,
    /// After a crash, the host opens its disk without a panic.
    Reopen,
}

impl Rule {
    pub(super) fn broken(self, detail: fmt::Arguments<'_>) -> Violation {
        Violation { rule: self, detail: detail.to_string() }
    }

    pub(super) fn require(self, holds: bool, detail: fmt::Arguments<'_>) -> Result<(), Violation> {
        if holds { Ok(()) } else { Err(self.broken(detail)) }
    }

    /// Runs `work`, and reports a panic as a violation of this rule.
    pub(super) fn catch<T>(
        self,
        detail: fmt::Arguments<'_>,
        work: impl FnOnce() -> T,
    ) -> Result<T, Violation> {
        catch_unwind(AssertUnwindSafe(work)).map_err(|panic| {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
            self.broken(format_args!("{detail}: {text}"))
        })
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SyncBeforeReport => "report a write to the core only after the write is durable",
            Self::RestoreVote => "store the term and the vote, and restore both at a restart",
            Self::RestoreLog => "store each append and each cut, and restore that log at a restart",
            Self::RestoreMemberships => "restore the memberships of the log and of the snapshot at a restart",
            Self::ReceiveMemberships => "pass the memberships in received entries and snapshots to the core",
            Self::NewDiskId => "give each formatted disk a new id, and keep that id across restarts",
            Self::ApplyCommitted => {
                "apply each committed command once, in order, and choose payloads by their index"
            }
            Self::SnapshotState => "send the state after exactly the last entry of the snapshot",
            Self::AnswerProposals => {
                "answer a proposal once, by comparing both its index and its term with the committed entry"
            }
            Self::LinearizableReads => "serve a read only after it is confirmed and its index is applied",
            Self::RaftSafety => "pass only unaltered messages and true reports to the core",
            Self::Progress => "carry out every effect of the core, so that a healthy group makes progress",
            Self::NoPanic => "do not panic",
            Self::Reopen => "keep the stored data complete, readable and in order, whenever the power fails",
        })
    }
}

#[derive(Debug)]
pub(super) struct Violation {
    pub(super) rule: Rule,
    detail: String,
}

/// Where a failed history came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Origin {
    /// The scripted case of this name.
    Case(&'static str),
    /// The random history of this seed.
    Seed(u64),
    /// The caller's steps.
    Steps,
}

/// A host has broken a rule. `Debug` prints the same report as `Display`, so a test can return or unwrap the failure.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Failure {
    /// The broken rule.
    pub rule: Rule,
    /// What the suite observed.
    pub detail: String,
    /// The case or the seed.
    pub origin: Origin,
    /// The steps with which [`check_steps`](super::check_steps) repeats the failure.
    pub steps: Vec<Step>,
}

impl Failure {
    pub(super) fn new(violation: Violation, origin: Origin, steps: Vec<Step>) -> Self {
        Self { rule: violation.rule, detail: violation.detail, origin, steps }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rule, detail, origin, steps } = self;
        writeln!(f, "the host broke the rule {rule:?}: {rule}")?;
        writeln!(f, "observed: {detail}")?;
        match origin {
            Origin::Case(name) => writeln!(f, "replay: conformance::check_case::<YourHost>({name:?})")?,
            Origin::Seed(seed) => writeln!(f, "replay: conformance::check_seed::<YourHost>({seed})")?,
            Origin::Steps => {}
        }
        write!(f, "steps: use conformance::Step::*; conformance::check_steps::<YourHost>(&{steps:?})")
    }
}

impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl core::error::Error for Failure {}
