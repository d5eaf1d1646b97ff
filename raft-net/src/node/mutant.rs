//! Faults that the kit's tests and the simulator put back, to show that they find them. Without the feature
//! `simulation`, no code for them is left.

/// A fault of the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(not(feature = "simulation"), expect(unreachable_pub, reason = "only the simulation exports it"))]
pub enum Mutant {
    /// A replica that joins replays the log on its own first state.
    JoinsWithoutState,
    /// A replica that still loads its state campaigns, and is chosen as a successor.
    LeadsWhileLoading,
    /// A learner that still loads its state is promoted.
    PromotedWhileLoading,
    /// A replica whose database is lost replays its log, and drops entries before it has applied them.
    DropsUnappliedEntries,
    /// An upgraded replica writes snapshots of the new version before the others read it.
    SnapshotsWithoutConsent,
    /// A state is adopted although the disk has a log that began in another way.
    AdoptsIntoAnyLog,
    /// A node founds a group without asking whether another node has it.
    FoundsWithoutSurvey,
    /// A remote command is sent without comparing the types.
    RemoteWithoutTypes,
    /// A replica claims its priority although it has a backlog to apply.
    PrefersLagging,
    /// A node that has handed over keeps its priorities.
    KeepsPriorities,
    /// The log keeps the states of a clean stop although their files are not synced.
    KeepsUnsyncedStates,
    /// A candidate gives up although its votes wait behind the frames of other groups.
    ElectionIgnoresCongestion,
    /// A command that only its leader may append is forwarded to the next leader.
    ForwardsLeaderCommands,
    /// A leader appends a command of a list although its log lacks the previous one.
    IgnoresOrder,
    /// A node keeps sending the commands of a list after a leader has refused an earlier one.
    KeepsFollowingCommands,
    /// A leader answers a remote query without asking a majority whether it still leads.
    QueriesWithoutReadIndex,
    /// A leader answers a remote query before it has applied the entry that the query must see.
    QueriesBeforeApplying,
    /// A node does not measure its flushes, so it treats a slow disk like a fast one.
    IgnoresSlowDisks,
}
