//! The rare paths of the full tier.

use crate::marks::marks;

marks! {
    FullMarks, but []:
    DiskReplaced = "a new disk took the place of the old one in all groups of its node",
    VoterAdded = "a node became a voter in addition to the others",
    VoterMoved = "a node became a voter in the place of another one",
    VoterRemoved = "a voter was removed",
    ToldOfRemoval = "a replica returned after its group had removed it, and was told so",
    BeganWithSnapshot = "the log of a new member began with a snapshot",
    PartitionMoved = "a manager has moved a partition from one broker to another",
    BrokerDrained = "a broker was drained and decommissioned",
    LearnerFollowed = "a node that is no voter followed the root group to the end",
    PassResumed = "a cleaner went on with the pass of another leader",
    TombstoneExpired = "a cleaner removed a tombstone",
    CommittedInV1 = "a producer committed a transaction in the older protocol",
    CommittedInV2 = "a producer committed a transaction in the protocol of KIP-890",
    TransactionInherited = "a new coordinator took over a transaction",
    TransactionTimedOut = "a transaction reached its timeout",
    ProducerFenced = "a producer ended because another instance had fenced it",
    ProducerIdReplaced = "a producer used up its epochs, and got another producer id",
    BeginRefused = "a partition did not open a transaction that the coordinator had vouched for",
    MarkerLate = "a marker arrived during a later transaction of the same epoch",
    AbortedBatchRepeated = "a partition refused the duplicate of a batch of an earlier transaction",
    OffsetUnstable = "a new member waited for the pending offset of a transaction",
    OldGenerationRefused = "a group refused the offsets of a transaction of an old member",
    FetchOvertaken = "a pass overtook a fetch with read_committed",
    AbortedBatchAtLimit = "a pass ended with an aborted batch, and left a marker in its place",
    GroupConverted = "a running classic group was converted to the consumer protocol",
    PartitionHandedOver = "a member of the consumer protocol gave up a partition",
    EpochMissed = "such a member lost the answer with its new epoch, and went on",
    TargetInDoubt = "a coordinator's metadata lacked a partition that a member had",
}
