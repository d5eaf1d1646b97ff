//! The rare paths of the bucket tier.

use crate::marks::marks;

marks! {
    Marks, but [BucketIdReset, StartedInPrunedTimeline, CopiedWhileBranching, CopiedBeforeJoining]:
    BranchedAfterSign = "a cold copy or a recovered cluster began a timeline",
    BranchedWithoutSign = "a snapshot of running disks began a timeline",
    CloneStartedFirst = "a clone without a sign started before the bucket could reveal it",
    StartedInPrunedTimeline = "a copy without a sign started in a timeline that was pruned",
    CopiedWhileBranching = "a cold copy started from a broker that had not yet joined its new timeline",
    CopiedBeforeJoining = "a cold copy started from a broker that was down when its cluster began a timeline",
    BucketIdReset = "an operator reset bucket.id, because the cluster had begun in the wrong bucket",
    LossReported = "a leader reported an object that had the only copy of its records",
    Dropped = "a disk dropped records that the bucket has",
    ReadFromBucket = "a consumer read such records",
    GarbageDeleted = "an object was deleted after the undo window",
    Pruned = "a prune deleted a timeline, and spared objects for another timeline",
    ChoiceAmbiguous = "a restore found timelines that were written side by side",
    GapReported = "a restore stopped at a gap",
    GapPassed = "a restore continued past a gap",
    IncompleteReported = "a restore reported a topic whose first backup was not complete",
    RestoreResumed = "an interrupted restore was continued",
    RestoredFromAncestor = "a restore read objects of an earlier timeline",
    RestoredWithWrongClocks = "a restore succeeded although a clock had been wrong",
    RestoredFromPartialList = "a restore succeeded although its lists omitted names",
    DeletionUndone = "a restore of a past time brought back deleted records",
    LaterRecordsLeftOut = "a restore left out the records after a time",
}
