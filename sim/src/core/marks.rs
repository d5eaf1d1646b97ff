//! The rare paths of the core tier.

use crate::marks::marks;

marks! {
    Marks, but [NothingDemanded, DemandWithdrawn]:
    ProgressDemanded = "all faults ended, and the group had to make progress",
    LivedWithCut = "a leader was elected and stayed in spite of a permanent cut",
    LedWithCut = "a leader stayed in spite of a permanent cut from a voter",
    LogsMended = "too many logs were in doubt for progress, and became readable again",
    NothingDemanded = "too few disks worked for any progress",
    DemandWithdrawn = "a late append brought a membership for which too few disks worked",
    TruncatedDurable = "a replica dropped entries that were durable",
    TruncatedMembership = "a membership was rolled back",
    SnapshotInstalled = "a snapshot was installed",
    SnapshotFailed = "a snapshot failed",
    SnapshotDuringChange = "a snapshot was installed while the membership was joint",
    SnapshotOverLog = "a snapshot replaced a log that was not empty",
    RestartLost = "a process died after its snapshot was durable and before its log was replaced",
    InheritedJoint = "a new leader completed a change that another leader had begun",
    LeaderRemoved = "a removed leader handed over",
    LearnerPromoted = "a learner was promoted",
    VoterReplaced = "a voter was replaced",
    VoterRemoved = "a voter was removed",
    WipedCameBack = "a node with a new disk became a voter",
    DoubtOpened = "a log was opened in doubt",
    DoubtRewritten = "a doubt was cleared by a leader's entries",
    DoubtNacked = "a doubt was cleared by nacks",
    TransferDone = "a transfer was completed",
    TransferAborted = "a transfer was aborted",
    StalledLeaderLeft = "a leader with a failing disk stepped down",
    GroupSlept = "a group fell asleep",
    WokenByMessage = "a sleeping follower was woken by a message",
    WokenBySilence = "a sleeping follower was woken by its leader's silence",
    WokenByBoot = "a sleeping follower was woken by a restart of its leader",
    WokenByWithdrawal = "a sleeping follower was woken by a withdrawal",
    WithdrawalSent = "a leader withdrew while followers could be asleep",
    PreVoteRefusedLeader = "a pre-vote was refused because there was a leader",
    VoteRefusedFree = "a voter refused its vote although it had not voted in the term",
    ConflictSkipped = "a follower's hint skipped a whole term of conflicting entries",
    ReadOnLearner = "a read was confirmed on a permanent learner",
    ReadOnFollower = "a read was confirmed on a follower",
    ReadFailed = "a read failed because the leader changed",
    CheckQuorum = "a leader stepped down because it heard no quorum",
    CommitAhead = "a leader committed an entry that was not on its own disk",
    CrashMidEffects = "a process died between two effects",
    WriteSurvived = "an unreported write survived a crash",
    WriteTorn = "a part of a write survived a crash",
    OldPacket = "a packet arrived from an earlier process of its sender",
    FollowerCompacted = "the log of a follower was compacted",
    LoneVoter = "a group with one voter committed",
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_are_counted_and_the_missing_are_known() {
        let (mut sum, mut run) = (Marks::default(), Marks::default());
        run.hit(Mark::GroupSlept);
        run.hit_if(false, Mark::ReadFailed);
        sum.add(&run);
        sum.add(&run);
        assert_eq!(sum.count(Mark::GroupSlept), 2);
        let is_missing = |mark: Mark| sum.missing().contains(&mark);
        assert!(is_missing(Mark::ReadFailed) && !is_missing(Mark::GroupSlept));
        assert!(!is_missing(Mark::NothingDemanded), "this one need not happen");
    }
}
