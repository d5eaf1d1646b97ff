//! The table of the full tier's known bugs. Each bug is a rule that a simpler log or application leaves out.

use crate::full::workload::{Feature, Workload};
use crate::mutants::mutants;

mutants! {
    /// The host reports a round with a term and a vote as durable at once.
    VoteSentBeforeFsync = 3, "vote sent before its fsync",
        workload: Applications, invariant: "L4", origin: "Raft dissertation §3.8; PySyncObj #202";

    /// The host reports a round with entries as durable at once.
    AcknowledgedBeforeFsync = 6, "acknowledged before the fsync",
        workload: Applications, invariant: "L4", origin: "NATS (Jepsen 2.12.1, #7567)";

    /// A consumer sees records before a majority has them. The next leader may have others in their place.
    RecordsAboveCommitServed = 33, "records above the commit served",
        workload: Applications, invariant: "R5", origin: "Redpanda #14794";

    /// A producer repeats a batch, and is told the offset of the newest one instead of the first answer.
    RepeatedBatchAtAnotherOffset = 35, "repeated batch at another offset",
        workload: Applications, invariant: "X7", origin: "KIP-98, on duplicates";

    /// A coordinator acknowledges offsets and assignments before they are in the log. The next coordinator does not
    /// know them.
    CoordinatorAcknowledgesFromMemory = 36, "coordinator acknowledges from memory",
        workload: Applications, invariant: "X8", origin: "Redpanda #6018";

    /// A consumer has slept through a rebalance, and commits its old offset over that of the new owner.
    GenerationNotChecked = 37, "generation not checked",
        workload: Applications, invariant: "X8", origin: "Kafka's group protocol, ILLEGAL_GENERATION";

    /// A consumer commits twice, and the earlier offset reaches the log last. Its records are read again.
    CommitOfOffsetOvertaken = 38, "commit of an offset overtaken",
        workload: Applications, invariant: "X8", origin: "KafkaConsumer.commitAsync, on its order";

    /// The clock of one leader was a year ahead. All later offsets get its timestamp, and do not expire.
    TimeNeverGoesBack = 39, "time never goes back",
        workload: Applications, invariant: "X8", origin: "Redpanda #7626";

    /// A group gets no offset in a partition that its topic has gained, so its consumers start at the end.
    AddedPartitionSkipped = 320, "added partition skipped",
        workload: Applications + Layouts, invariant: "X74", origin: "sarama #1739";

    /// A group keeps an offset beyond the end of a recovered log, and skips the records that reuse the offsets.
    OffsetBeyondRecoveryKept = 321, "offset beyond a recovery kept",
        workload: Applications + Layouts, invariant: "X74", origin: "Flotilla's first recoveries";

    /// A row names a new segment, but its directory is never synced. A power cut can still take the whole file.
    DirectoryNotSynced = 81, "directory not synced",
        workload: Applications, invariant: "L4",
        origin: "Pillai et al., All File Systems Are Not Created Equal (OSDI 2014)";

    /// A row counts on a large write while its sync still runs. After a crash, the log trusts bytes that a power cut
    /// can still take.
    RowBeforeData = 82, "row before the data",
        workload: Applications, invariant: "L8", origin: "KAFKA-10101, the recovery point that overtakes the flush";

    /// A group is removed, and its files go before its row says so. After a crash, the log looks damaged.
    DeletedBeforeRow = 83, "deleted before the row",
        workload: Applications, invariant: "L8",
        origin: "Pillai et al., All File Systems Are Not Created Equal (OSDI 2014)";

    /// A log has lost its end, and its process dies before a leader has repaired it. The next process takes the log for
    /// whole.
    LossForgotten = 84, "loss forgotten",
        workload: Applications, invariant: "L8", origin: "Alagappan et al., Protocol-Aware Recovery (FAST 2018)";

    /// A group leaves a disk and returns. The disk has forgotten its votes.
    RemovedGroupForgotten = 85, "removed group forgotten",
        workload: Applications, invariant: "R7", origin: "Raft figure 2, persistent state";

    /// A byte in the middle of a log has changed, and the next opening drops all that follows it.
    LogCutAtOldDamage = 86, "log cut at old damage",
        workload: Applications, invariant: "L8",
        origin: "Alagappan et al., Protocol-Aware Recovery (FAST 2018), on truncation";

    /// A sync fails, and the next process syncs the same file again. That succeeds, and has written nothing.
    SecondSyncTrusted = 87, "second sync trusted",
        workload: Applications, invariant: "L8", origin: "PostgreSQL, fsync errors (2018); Rebello et al. (ATC 2020)";

    /// The log does not notice that the machine has started anew, and takes a torn write for damage.
    PowerCutTakenForKill = 88, "power cut taken for a kill",
        workload: Applications, invariant: "L8",
        origin: "Alagappan et al., Protocol-Aware Recovery (FAST 2018), on crashes and corruption";

    /// An operator restores an older copy of the directory, and the log opens it.
    OldCopyAccepted = 89, "old copy accepted",
        workload: Applications, invariant: "L8", origin: "Raft figure 2, persistent state";

    /// The journal is overwritten, although the sync of the segments has missed an error. Nothing else has their bytes.
    JournalFreedTooEarly = 90, "journal freed too early",
        workload: Applications, invariant: "L8", origin: "PostgreSQL, fsync errors (2018)";

    /// A row names a new state, but the file is never synced. After a power cut, neither the state nor the entries
    /// before it are there.
    StateNotSynced = 91, "state not synced",
        workload: Applications, invariant: "L11",
        origin: "Pillai et al., All File Systems Are Not Created Equal (OSDI 2014)";

    /// A replica that starts from a snapshot does not know which commands were applied, and applies a repeated one
    /// again.
    SnapshotWithoutTableOfAnswers = 92, "snapshot without its table of answers",
        workload: Applications, invariant: "L11", origin: "Raft dissertation §6.3";

    /// A snapshot holds an older state than its last entry says. The log drops the entries in between, and they are
    /// lost.
    StateBehindEntry = 93, "state behind its entry",
        workload: Applications, invariant: "L11", origin: "Raft §7";

    /// A customer of the bank has no answer and repeats the operation. The bank takes it for another one, and moves the
    /// money twice.
    RetryUnderNewId = 94, "retry under a new id",
        workload: Applications, invariant: "X5",
        origin: "Helland, Idempotence Is Not a Medical Condition (ACM Queue 2012)";

    /// A partition that starts from a snapshot does not know which batches its producers have sent, and appends a
    /// repeated one again.
    SnapshotWithoutProducers = 95, "snapshot without its producers",
        workload: Compaction, invariant: "R5", origin: "KIP-360, on lost producer state";

    /// A broker that was away applies old metadata first, and creates the logs of topics that were deleted meanwhile.
    ActingOnReplayedMetadata = 96, "acting on replayed metadata",
        workload: Applications, invariant: "X6", origin: "KIP-631, on brokers that have not caught up";

    /// A partition that starts from a snapshot does not know when its records without timestamps arrived, and keeps
    /// them longer than the other replicas would.
    SnapshotWithoutSeals = 97, "snapshot without its seals",
        workload: Applications, invariant: "R5", origin: "Redpanda #1702";

    /// A reassignment only overwrites the replicas of a partition. It is not listed, and cannot be cancelled.
    ReassignmentNotRecorded = 98, "reassignment not recorded",
        workload: Applications, invariant: "X6", origin: "KIP-455, on cancelling a reassignment";

    /// A node returns with an empty disk under its old id, and counts as the voter that it was. It lacks entries that
    /// it once acknowledged.
    NewDiskTakenForOldOne = 101, "new disk taken for the old one",
        workload: Applications, invariant: "R8", origin: "KAFKA-14077; etcd #10166";

    /// Disks are replaced one after the other. The second one goes when the new replica was added, and not when it has
    /// the log and votes.
    NextDiskReplacedTooEarly = 102, "next disk replaced too early",
        workload: Applications, invariant: "V1", origin: "Raft §6, on servers that join without a log";

    /// A replica was removed while it was away. The members do not tell it when it returns, so it asks for votes as
    /// long as it runs.
    RemovedReplicaNotTold = 103, "removed replica not told",
        workload: Applications, invariant: "V10", origin: "Raft dissertation §4.2.3, disruptive servers";

    /// A new leading manager does not know how long brokers were away, and moves the partitions of all that it does not
    /// see.
    AllLostAtOnce = 104, "all lost at once",
        workload: Moves, invariant: "V11", origin: "TiKV PD #2135";

    /// A broker returns with an empty disk. The managers see its id and do not move its partitions, which lack a copy
    /// for good.
    EmptyDiskCountedAsCopy = 105, "empty disk counted as a copy",
        workload: Moves, invariant: "V11", origin: "KAFKA-14077; etcd #10166";

    /// A drained broker is decommissioned as soon as the metadata names others, and takes a good copy with it.
    DecommissionedBeforeCopyIsMade = 106, "decommissioned before the copy is made",
        workload: Moves, invariant: "V11", origin: "HDFS-17658";

    /// A partition moves, and its old replica goes first. Until the new one has the log, one more failure stops the
    /// partition.
    RemovedBeforeNextOneIsAdded = 107, "removed before the next one is added",
        workload: Moves, invariant: "V11", origin: "etcd #7625";

    /// A broker was away and returns in time. The managers keep counting, and move its partitions all the same.
    ReturnNotNoticed = 108, "return not noticed",
        workload: Moves, invariant: "V11", origin: "Redpanda #31057, on a state that outlives the broker's process";

    /// A database stores the checkpoint from before its transaction. After a restart, the last commands are applied
    /// again.
    CheckpointBehindState = 109, "checkpoint behind its state",
        workload: Applications + Database, invariant: "R5",
        origin: "Ongaro's thesis, 3.8, on persistent state machines";

    /// A database does not sync when the node drops its log. After a power cut, neither has the entries.
    DatabaseNotSynced = 110, "database not synced",
        workload: Applications + Database, invariant: "S1",
        origin: "Ongaro's thesis, 5.2, on disk-based state machines";

    /// A tombstone goes in the pass that first sees it. A consumer that has read the value never learns of the
    /// deletion.
    TombstoneRemovedAtOnce = 111, "tombstone removed at once",
        workload: Compaction, invariant: "X10", origin: "KIP-534, on the delete horizon";

    /// A slow pass shortens delete.retention.ms, because its tombstones count from when it began.
    TombstoneTimedFromStartOfPass = 112, "tombstone timed from the start of its pass",
        workload: Compaction, invariant: "X10", origin: "Kafka's guarantees for log compaction";

    /// A late step begins at the right offset, and its pass is not compared. Old values return.
    StepOfEarlierPassApplied = 113, "step of an earlier pass applied",
        workload: Compaction, invariant: "X10", origin: "Kleppmann, on fencing tokens";

    /// The log is kept from the chunk with the lowest offset. During a pass, later offsets are in older entries.
    LogDroppedUnderPass = 114, "log dropped under a pass",
        workload: Compaction + Trimming, invariant: "X10, X11", origin: "Ongaro's thesis, 5.3, on log cleaning";

    /// A leader cannot read a batch, and its cleaner goes on with the next one. That deletes the batch on all replicas.
    DamageTakenForGap = 115, "damage taken for a gap",
        workload: Compaction, invariant: "X10", origin: "Alagappan et al., Protocol-Aware Recovery (FAST 2018)";

    /// Only the leader that has begun a pass goes on with it. After an election, the log keeps two copies for good.
    PassNotResumed = 116, "pass not resumed",
        workload: Compaction, invariant: "X11", origin: "Ongaro's thesis, 5.4, on leader-based approaches";

    /// A step ends in the middle of an old chunk, and a reader returns that chunk's first half again.
    ChunkReadBeyondRow = 117, "chunk read beyond its row",
        workload: Compaction, invariant: "X10", origin: "Kafka's guarantees for log compaction";

    /// A partition that starts from a snapshot takes all its records for dirty, and looks for them in entries that are
    /// gone.
    SnapshotWithoutPasses = 118, "snapshot without its passes",
        workload: Compaction, invariant: "R5", origin: "Raft §7, on what a snapshot holds";

    /// A late batch arrives after the abort marker, and opens a transaction that never ends.
    BatchTakenWithoutCoordinator = 119, "batch taken without its coordinator",
        workload: Transactions, invariant: "X15", origin: "KIP-890, on hanging transactions";

    /// A marker overtakes the answer to a Join, and finds nothing to end. Then the transaction begins.
    MarkerWithoutRecordsNotRecorded = 120, "marker without records not recorded",
        workload: Transactions, invariant: "X15", origin: "KIP-890, on hanging transactions";

    /// A partition counts its markers after the Join. The record of one that has overtaken the answer is evicted by
    /// then.
    ForgottenMarkerNotNoticed = 121, "forgotten marker not noticed",
        workload: Transactions, invariant: "X15", origin: "KIP-890, on hanging transactions";

    /// An EndTxn of the older protocol waits in the broker while its client retries. It ends the next transaction.
    EndTxnOvertaken = 122, "EndTxn overtaken",
        workload: Transactions, invariant: "X12, X13, X14", origin: "KIP-890, on a delayed EndTxn";

    /// A repeated marker ends the next transaction of the same epoch.
    MarkerWithoutTransactionName = 123, "marker without its transaction's name",
        workload: Transactions, invariant: "X12, X13, X14", origin: "KIP-1228";

    /// A batch of the next transaction overtakes the marker of the last one, and shares its fate.
    PartitionAddedBeforeLastMarkers = 124, "partition added before the last markers",
        workload: Transactions, invariant: "X12, X13, X14", origin: "KIP-890, on records in the wrong transaction";

    /// A coordinator admits a participant before its log has that. The next coordinator sends it no marker.
    ParticipantAddedInMemory = 125, "participant added in memory",
        workload: Transactions, invariant: "X15", origin: "Redpanda #6018";

    /// A replica vouches for a transaction without asking whether it still leads. That transaction ended long ago.
    JoinAnsweredFromOldState = 126, "Join answered from an old state",
        workload: Transactions, invariant: "X15", origin: "Raft dissertation §6.4";

    /// A client of KIP-890 aborts while its first Join is under way. That Join opens a transaction for the aborted
    /// batch.
    EmptyAbortKeepsEpoch = 127, "empty abort keeps the epoch",
        workload: Transactions, invariant: "X12, X13", origin: "KIP-890, on epoch bumps";

    /// A marker is confirmed because its first copy is appended. That copy is lost with its leader.
    RepeatedMarkerConfirmedAtOnce = 128, "repeated marker confirmed at once",
        workload: Transactions, invariant: "X15", origin: "Raft §5.3";

    /// A partition has aborted a batch, and acknowledges its sequence in the next transaction without appending it.
    AbortedBatchTakenForDuplicate = 129, "aborted batch taken for a duplicate",
        workload: Transactions, invariant: "X12, X13, X14", origin: "KIP-98, on duplicates";

    /// An EndTxn with an unknown outcome gets INVALID_TXN_STATE, and commits after all.
    UnknownCommitReportedAsRefused = 130, "unknown commit reported as refused",
        workload: Transactions, invariant: "X13", origin: "KIP-98, on EndTxn";

    /// The last stable offset passes a transaction whose marker is appended and not applied.
    StableOffsetFromAppendedMarkers = 131, "stable offset from appended markers",
        workload: Transactions, invariant: "X12, X13", origin: "Redpanda #10671";

    /// A pass prunes the list between the two, and the consumer shows aborted records.
    AbortedListTakenAfterRead = 132, "aborted list taken after the read",
        workload: Transactions, invariant: "X13", origin: "Redpanda #7143, on missing aborted ranges";

    /// A partition that starts from a snapshot has another last stable offset than the other replicas.
    SnapshotWithoutOpenTransactions = 133, "snapshot without its open transactions",
        workload: Transactions, invariant: "R5", origin: "Raft §7, on what a snapshot holds";

    /// A partition that starts from a snapshot shows aborted records.
    SnapshotWithoutAbortedList = 134, "snapshot without its aborted list",
        workload: Transactions, invariant: "X13", origin: "Raft §7, on what a snapshot holds";

    /// A partition forgets a producer with an open transaction, and appends its repeated batch again.
    ProducerEvictedInTransaction = 135, "producer evicted in its transaction",
        workload: Transactions, invariant: "X7", origin: "KIP-360, on lost producer state";

    /// An old instance repeats its EndTxn after the next one has started. Then both write with one epoch.
    FencedProducerToldNewEpoch = 136, "fenced producer told the new epoch",
        workload: Transactions, invariant: "X12, X13, X14", origin: "KIP-98, on fencing";

    /// A new instance reads the offsets that its predecessor's commit is about to replace, and does the work again.
    InitProducerIdBeforeMarkers = 137, "InitProducerId before the markers",
        workload: Transactions, invariant: "X14", origin: "KIP-98, on initTransactions";

    /// The group rebalances meanwhile. The new owner sees no pending offsets, and both process the same record.
    GenerationCheckedBeforeJoin = 138, "generation checked before the Join",
        workload: Transactions, invariant: "X14", origin: "Kafka's group protocol, ILLEGAL_GENERATION";

    /// An offset is committed while an older one is pending. The commit marker brings the older one back.
    PendingOffsetOutlivesNewerOne = 139, "pending offset outlives a newer one",
        workload: Transactions, invariant: "X14", origin: "KIP-98, on offsets in transactions";

    /// An aborted record enters the cleaner's map, and removes the last committed value of its key.
    AbortedRecordWinsKey = 140, "aborted record wins its key",
        workload: Transactions, invariant: "X10", origin: "Kafka's LogCleaner, on aborted records";

    /// A transaction begins below the limit of a pass and is aborted above it. It leaves the aborted list, and its
    /// later records show.
    AbortForgottenWithFirstRecord = 141, "abort forgotten with its first record",
        workload: Transactions, invariant: "X13", origin: "Kafka's LogCleaner, on markers";

    /// A cleaner knows only the markers below its limit, and keeps the records of a transaction that is aborted above
    /// it.
    AbortAboveLimitNotSeen = 142, "abort above the limit not seen",
        workload: Transactions, invariant: "X10", origin: "Redpanda #7143";

    /// A coordinator tells a member its partitions before the log has them. The next coordinator gives them to another
    /// one.
    AssignmentAnsweredFromMemory = 143, "assignment answered from memory",
        workload: ConsumerProtocol, invariant: "X16", origin: "Redpanda #6018";

    /// A new coordinator does not know that a member still uses them, and hands them out.
    PartitionsToGiveUpNotStored = 144, "partitions to give up not stored",
        workload: ConsumerProtocol, invariant: "X16", origin: "KIP-848, on the member's current assignment";

    /// A partition goes to its next owner as soon as the last one has been told to give it up.
    RevocationNotAwaited = 145, "revocation not awaited",
        workload: ConsumerProtocol, invariant: "X16", origin: "KAFKA-16147";

    /// A coordinator computes a target only when members change. A topic that is created later gets no reader.
    NewPartitionsNotNoticed = 146, "new partitions not noticed",
        workload: ConsumerProtocol, invariant: "X9", origin: "KIP-848, on subscription metadata";

    /// A new coordinator knows both the member that has left and the next owner of its partitions.
    RemovalOfMemberNotStored = 147, "removal of a member not stored",
        workload: ConsumerProtocol, invariant: "X16", origin: "KIP-848, on tombstones";

    /// A broker's config file overwrites the cluster configs, so one outdated file shortens the retention of all
    /// topics.
    LastConfigFileWins = 148, "last config file wins",
        workload: Applications, invariant: "X6", origin: "KIP-226, on the precedence of configs";

    /// Every start of a node with certificates turns access control on, also after an operator has opened the cluster.
    ClosedAtEveryStart = 335, "closed at every start",
        workload: Applications, invariant: "X85", origin: "the design of closed clusters";

    /// A link adds its copies like any other ACLs, so the standby keeps an ACL that the source has revoked.
    CopiedAclNotRecorded = 336, "copied acl not recorded",
        workload: Applications, invariant: "X86", origin: "redpanda-data/redpanda#30718";

    /// A leader confirms an accept from memory and dies. The next one delivers the record again.
    AcceptAnsweredBeforeCommit = 150, "accept answered before its commit",
        workload: Shares, invariant: "X17", origin: "KIP-932, on durable acknowledgements";

    /// A node forwards the command of a deposed leader, and it changes records behind the back of the new one.
    CommandOfOldTermApplied = 151, "command of an old term applied",
        workload: Shares, invariant: "X20", origin: "KIP-932, on fencing by leader epoch";

    /// A repeated command settles records that its group should read again after a reset.
    CommandOfOldResetApplied = 152, "command of an old reset applied",
        workload: Shares, invariant: "X20", origin: "KIP-932, on the state epoch";

    /// A partition that starts from a snapshot does not know which records are settled.
    SnapshotWithoutShareGroups = 153, "snapshot without its share groups",
        workload: Shares, invariant: "R5", origin: "Raft §7";

    /// A record is delivered again before its release is committed. After an election, its delivery count goes back.
    ReleasedRecordAvailableAtOnce = 154, "released record available at once",
        workload: Shares, invariant: "X19", origin: "KAFKA-19476";

    /// A record is settled while its letter is on the way, and the dead-letter topic refuses that.
    ArchivedBeforeLetter = 155, "archived before its letter",
        workload: Shares, invariant: "X19", origin: "KIP-1191, on the archiving state";

    /// A worker acknowledges late, and ends the lock that another one has on the record by then.
    LockWithoutOwner = 156, "lock without an owner",
        workload: Shares, invariant: "X18", origin: "Kleppmann, How to do distributed locking (2016)";

    /// A broker loads a share-partition again in the same term, and forgets its locks.
    LeaderLoadedTwice = 157, "leader loaded twice",
        workload: Shares, invariant: "X18", origin: "KIP-932, on acquisition locks";

    /// A read fails, and the leader settles its offsets as if compaction had emptied them.
    FailedReadTakenForGap = 158, "failed read taken for a gap",
        workload: Shares, invariant: "X19", origin: "KIP-932, on gaps";

    /// A new leader finds records that wait for the dead-letter topic, and does not start to write letters.
    InheritedLettersNotWritten = 159, "inherited letters not written",
        workload: Shares, invariant: "X19", origin: "KIP-1191, on the archiving state";

    /// A broker counts only the syncs that have ended, so it never reports a disk that hangs.
    OnlyEndedSyncsCounted = 160, "only ended syncs counted",
        workload: Leaders + HangingDisk, invariant: "X56", origin: "Flotilla's first demotions";

    /// The managers never end a demotion, so a broker whose disk has recovered leads nothing.
    DemotionNeverEnds = 161, "demotion never ends",
        workload: Leaders + HarmfulDisk, invariant: "X56", origin: "the design of demotions";

    /// The managers add each partition's traffic to its preferred leader, although another broker leads the partition.
    TrafficOfPreferredLeader = 162, "traffic counted for the preferred leader",
        workload: Copies, invariant: "X45", origin: "Flotilla's first balancing of traffic";

    /// A leader always delivers the lowest offsets, so a few jobs that keep failing stop the queue.
    FailingJobsGoFirst = 163, "failing jobs go first",
        workload: Shares + Receipts + Backlog + Outage, invariant: "X60", origin: "Flotilla's first SQS endpoint";

    /// A long lock is stored only after the delivery, so a failover gives the job to a second worker at once.
    LongLockStoredLate = 164, "long lock stored late",
        workload: Shares + Receipts, invariant: "X61", origin: "Flotilla's first SQS endpoint";

    /// A coordinator takes the silence of a broker to mean that no client uses a share group there.
    SilentBrokerTakenForIdle = 170, "silent broker taken for idle",
        workload: ConsumerProtocol + IdleShares, invariant: "X21", origin: "the design of expiry";

    /// A coordinator expires a share group whose workers only other brokers see.
    WorkersElsewhereUnseen = 171, "workers elsewhere unseen",
        workload: ConsumerProtocol + IdleShares, invariant: "X21", origin: "the design of expiry";

    /// A coordinator answers its members before the last part of their command is in the log.
    AnsweredBeforeLastPart = 172, "answered before the last part",
        workload: ConsumerProtocol + Parts, invariant: "X16", origin: "the design of parts";

    /// A leader that was frozen or cut off keeps delivering, also the jobs that its successor has cancelled.
    LeadershipNeverDoubted = 173, "leadership never doubted",
        workload: Shares, invariant: "X62", origin: "Flotilla's first share groups";

    /// The retry of a running job succeeds, but the dead worker keeps its lock.
    RetryKeepsLock = 174, "retry keeps the lock",
        workload: Shares + Receipts, invariant: "X63", origin: "the design of `--running`";

    /// The link between a coordinator and a participant is cut for good, and the marker never arrives.
    NoCallThroughThirdBroker = 175, "no call through a third broker",
        workload: Transactions, invariant: "X15", origin: "decision 10, on one broken link";

    /// A cut reads the partitions while only some of them have the marker of a commit.
    PauseSkipsMarkers = 340, "pause skips the markers",
        workload: Transactions + Cuts, invariant: "X80, X81", origin: "the design of cuts";

    /// A pause ends early, and the coordinator vouches for the cut although it has proposed commits since.
    CommitsNotCompared = 341, "commits not compared",
        workload: Transactions + Cuts, invariant: "X80, X82", origin: "the design of cuts";

    /// A deposed transaction coordinator vouches for a cut, while its successor commits.
    CoordinatorEpochNotConfirmed = 342, "coordinator's epoch not confirmed",
        workload: Transactions + Cuts, invariant: "X80, X81, X82", origin: "the design of cuts";

    /// A cut takes the part of a partition from a deposed leader, which lacks the newest markers.
    PartitionEpochNotConfirmed = 343, "partition's epoch not confirmed",
        workload: Transactions + Cuts, invariant: "X80, X81", origin: "the design of cuts";

    /// A cut takes the offsets from a deposed group coordinator, so an exactly-once program would repeat work.
    OffsetsEpochNotConfirmed = 344, "group coordinator's epoch not confirmed",
        workload: Transactions + Cuts, invariant: "X80", origin: "the design of cuts";

    /// A partition reports only its end, so a cut contains the first batches of open transactions.
    OpenTransactionsNotListed = 345, "open transactions not listed",
        workload: Transactions + Cuts, invariant: "X80", origin: "the design of cuts";

    /// A group that commits in transactions is not marked, so a cut has the output without the offsets.
    GroupNotMarked = 346, "group not marked as transactional",
        workload: Transactions + Cuts, invariant: "X80", origin: "the design of cuts";

    /// A leader that is cut off from the managers archives a record without a letter, or before a raised limit.
    OldGroupConfigsTrusted = 176, "old group configs trusted",
        workload: Shares, invariant: "X19", origin: "KIP-1191, on the archiving state";

    /// The managers do not answer, and the leader archives by the configs that it has.
    SilenceTakenForConfirmation = 177, "silence taken for a confirmation",
        workload: Shares, invariant: "X19", origin: "KIP-1191, on the archiving state";

    /// A partition believes the timestamps of a batch, and forgets a producer that has just written old records.
    ProducerAgedByTimestamps = 180, "producer aged by its timestamps",
        workload: Applications, invariant: "X25", origin: "KIP-854, on the expiration of producer ids";

    /// The round of the journal counts on a large write that another thread has not synced yet.
    JournalBeforeLane = 181, "journal before a lane",
        workload: Lanes, invariant: "L8", origin: "KAFKA-10101, the recovery point that overtakes the flush";

    /// The delayed state ranks above all others, so a record that was once delayed never settles.
    DelayAboveSettled = 182, "delay above settled",
        workload: Shares + Delays, invariant: "X20", origin: "the design of delays";

    /// A record that is not due is left out of the offer, and the leader settles its offset.
    FutureRecordTakenForGap = 183, "future record taken for a gap",
        workload: Shares + Delays, invariant: "X19", origin: "the design of delays";

    /// A new leader finds a delayed record in none of its maps, and confirms the accept of an old receipt.
    DelayedTakenForSettled = 184, "delayed taken for settled",
        workload: Shares + Delays, invariant: "X17", origin: "the design of delays";

    /// One range holds any number of delayed records. Each then fails at another time, and the state grows.
    BoundCountsRanges = 185, "bound counts ranges",
        workload: Shares + Delays, invariant: "X27", origin: "the design of delays";

    /// A group at its bound delivers nothing, so records that are due wait for those of next week.
    DueRecordsWaitAtBound = 186, "due records wait at the bound",
        workload: Shares + Delays, invariant: "X47, X19", origin: "the design of delays";

    /// A record is available while its delay is on the way to the log.
    AcquiredBeforeDelayCommits = 187, "acquired before its delay commits",
        workload: Shares + Delays, invariant: "X26", origin: "the design of delays";

    /// The first delivery of a scheduled record has the count 2.
    ScheduleCountsAsDelivery = 188, "schedule counts as a delivery",
        workload: Shares + Delays, invariant: "X19", origin: "the design of delays";

    /// A link goes on after its source has lost records and has grown again.
    SourceEpochNotChecked = 189, "source's epoch not checked",
        workload: Links, invariant: "X28", origin: "KIP-320";

    /// A new producer with the id of a copied one is acknowledged, and nothing is appended.
    CopiedProducersRemembered = 190, "copied producers remembered",
        workload: Links, invariant: "X28", origin: "redpanda#31659";

    /// A step is taken behind the batch of a producer.
    StepAfterPromotion = 191, "step after the promotion",
        workload: Links, invariant: "X28", origin: "the design of links";

    /// A repeated step, or that of a second link, is appended behind one that is not committed.
    StepCheckedAgainstCommittedEnd = 192, "step checked against the committed end",
        workload: Links, invariant: "X28", origin: "the design of links";

    /// A link that was away for longer than delete.retention.ms goes on.
    MissedTombstonesIgnored = 193, "missed tombstones ignored",
        workload: Links, invariant: "X28", origin: "the design of links";

    /// A link stores a cut although a copy lacks some of its batches.
    CutStoredBeforeReached = 347, "cut stored before it is reached",
        workload: Links, invariant: "X83", origin: "the design of cuts";

    /// A link confirms a cut in one copy before another copy has prepared the cut.
    ConfirmedBeforeAllPrepared = 348, "confirmed before all have prepared",
        workload: Links, invariant: "X83", origin: "the design of cuts";

    /// A promotion chooses its cut before it freezes the copies, and a link confirms a newer cut meanwhile.
    PromotedWithoutFreeze = 349, "promoted without the freeze",
        workload: Links, invariant: "X83", origin: "the design of cuts";

    /// A promotion ends each copy at its own confirmed cut, although another copy has confirmed a newer cut.
    EachCopyEndsAtItsOwnCut = 350, "each copy ends at its own cut",
        workload: Links, invariant: "X83", origin: "the design of cuts";

    /// A consumer with read_committed reads a copy up to its high watermark.
    UnstableCopiesServed = 351, "unstable copies served",
        workload: Links, invariant: "X84", origin: "the design of cuts";

    /// The snapshot of a copy lacks its cuts.
    SnapshotWithoutCuts = 352, "snapshot without cuts",
        workload: Links, invariant: "X83, X84", origin: "the design of cuts";

    /// A copy misses a confirmation, and drops that cut after many later cuts that the link could only prepare.
    MissedConfirmationNotRepeated = 353, "missed confirmation not repeated",
        workload: Links, invariant: "X83", origin: "the design of cuts";

    /// A read of a tiered record begins at the first batch that the log has.
    LogReadBelowLocalStart = 194, "log read below the local start",
        workload: Buckets + Tiering, invariant: "X29", origin: "the design of the bucket";

    /// A read goes on in the next object.
    FailedGetTakenForGap = 195, "failed GET taken for a gap",
        workload: Buckets + Tiering, invariant: "X29", origin: "the design of the bucket";

    /// The table names an object that the bucket lacks.
    UploadProposedAfterFailedPut = 196, "upload proposed after a failed PUT",
        workload: Buckets, invariant: "X29", origin: "the design of the bucket";

    /// An object that no row has named for two sweeps is deleted, whatever its id.
    SweepByAge = 197, "sweep by age",
        workload: Buckets, invariant: "X29", origin: "the design of the bucket";

    /// An object has records of an open transaction.
    UploadBeyondLastStableOffset = 198, "upload beyond the last stable offset",
        workload: Buckets + TransactionalBackup, invariant: "X29", origin: "the design of the bucket";

    /// A leader that lacks an entry uploads a hole.
    UploadSkipsFailedRead = 199, "upload skips a failed read",
        workload: Buckets, invariant: "X29", origin: "the design of the bucket";

    /// An object lacks a tombstone while an older one has the value.
    OvertakenUploadIsPut = 200, "overtaken upload is PUT",
        workload: Buckets, invariant: "X29", origin: "the design of the bucket";

    /// A pass removes a value whose successor is not uploaded.
    CleanerAheadOfBackup = 201, "cleaner ahead of the backup",
        workload: Buckets, invariant: "X29", origin: "the design of the bucket";

    /// A rewritten object lacks a value whose successor is in a later one.
    RestoreEndsWithStateFile = 202, "restore ends with the state file",
        workload: Buckets, invariant: "X29", origin: "the design of the bucket";

    /// A group skips input whose output was not uploaded.
    NewestGroupOffsetsRestored = 203, "newest group offsets restored",
        workload: Buckets, invariant: "X29", origin: "the design of the bucket";

    /// A leader that is cut off says that the bucket has everything.
    DeposedLeaderVouches = 204, "deposed leader vouches",
        workload: Buckets, invariant: "X29", origin: "the design of the bucket";

    /// A late PUT overwrites the object of the next attempt.
    CounterUsedAgain = 205, "counter used again",
        workload: Buckets, invariant: "X29", origin: "the design of the bucket";

    /// Retention deletes waiting jobs, and the group passes over them without a report.
    DeletedJobsCountAsFinished = 215, "deleted jobs count as finished",
        workload: Shares, invariant: "X34", origin: "KIP-932, on the log start offset";

    /// Compaction removes a waiting job, and the group passes over it without a report.
    CompactedJobsCountAsFinished = 216, "compacted jobs count as finished",
        workload: Shares, invariant: "X34", origin: "KIP-932, on compacted topics";

    /// A cancelled job is delivered by the next leader.
    CancellationOnlyInMemory = 217, "cancellation only in memory",
        workload: Shares + Delays, invariant: "X34", origin: "the design of job queues";

    /// A job that is postponed often enough becomes a dead letter.
    PostponementUsesUpDelivery = 218, "postponement uses up a delivery",
        workload: Shares + Delays, invariant: "X19", origin: "akira/exq#500";

    /// A fold syncs only the segments that it writes itself. The bytes of an earlier spill stay in the page cache, and
    /// the journal is overwritten.
    SpillNeverSynced = 219, "spill never synced",
        workload: Applications, invariant: "L8", origin: "KAFKA-10101, the recovery point that overtakes the flush";

    /// A stopping node writes its snapshots without a sync, and the one sync for all of them does nothing. The rows
    /// name files that a power cut loses.
    LastSnapshotsNotSynced = 220, "last snapshots not synced",
        workload: Applications, invariant: "L11",
        origin: "Pillai et al., All File Systems Are Not Created Equal (OSDI 2014)";

    /// Only a complete frame is a sign of life, so followers campaign while a large record arrives.
    PartialFrameIgnored = 221, "partial frame ignored",
        workload: SlowLinks, invariant: "X35", origin: "the design of slow links";

    /// A leader takes a frame for delivered once the frame is sent, and steps down while its append is under way.
    SentMeansArrived = 222, "sent frame taken for arrived",
        workload: SlowLinks, invariant: "X35", origin: "the design of slow links";

    /// A follower asks for a piece of a snapshot again after a fixed time, and the copies fill the link.
    PieceRequestedAgain = 223, "piece requested after a fixed time",
        workload: SlowLinks, invariant: "X36", origin: "etcd-io/etcd#3568";

    /// A node forwards a command again after a fixed time, although the first copy is under way.
    CommandForwardedAgain = 224, "command forwarded after a fixed time",
        workload: SlowLinks, invariant: "X36", origin: "the design of slow links";

    /// All groups share one long queue, so a record waits for the backlog of a follower that catches up.
    OneLongQueue = 225, "one long queue",
        workload: SlowLinks, invariant: "X37", origin: "redpanda-data/redpanda#9718";

    /// A request that has read the metadata before a pause ends that pause.
    OldMetadataEndsPause = 226, "old metadata ends a pause",
        workload: Shares, invariant: "X38", origin: "the design of job queues";

    /// A new leader does not read the keys of delayed records, so a job overtakes an earlier one that is in its
    /// backoff.
    DelayedRecordFreesKey = 227, "delayed record frees its key",
        workload: Shares + Delays + Order, invariant: "X39", origin: "the design of ordered jobs";

    /// A leader has an old copy of the group's configs, and does not know that the group is ordered.
    OldConfigsIgnoreOrder = 228, "old configs ignore the order",
        workload: Shares + Order, invariant: "X39, X40", origin: "the design of ordered jobs";

    /// An ordered group delivers a record while its lock is on the way to the log. So a deposed leader delivers too.
    DeliveredBeforeLockCommits = 229, "delivered before its lock commits",
        workload: Shares + Order, invariant: "X39, X40", origin: "the design of ordered jobs";

    /// A new leader delivers a running job to a second worker.
    StoredLocksForgotten = 230, "stored locks forgotten",
        workload: Shares + Order, invariant: "X18, X40", origin: "the design of ordered jobs";

    /// The worker of an inherited lock has died, and its key stays blocked.
    InheritedLockNeverExpires = 231, "inherited lock never expires",
        workload: Shares + Order, invariant: "X18, X19", origin: "the design of ordered jobs";

    /// A connection closes, and an ordered group delivers the job again while its worker is still running it.
    LostSessionFreesKey = 232, "lost session frees its key",
        workload: Shares + Order, invariant: "X40", origin: "the design of ordered jobs";

    /// A leader compares an id only with the committed records, so two senders at the same time store two jobs.
    UncommittedJobIdsIgnored = 233, "uncommitted job ids ignored",
        workload: JobIds, invariant: "X41", origin: "KIP-98, on duplicates";

    /// A partition that starts from a snapshot does not know which ids it has stored.
    SnapshotWithoutJobIds = 234, "snapshot without its job ids",
        workload: JobIds, invariant: "R5, X41", origin: "Raft §7";

    /// The jobs that an operator has made due wait again after an election.
    RetryOnlyInMemory = 235, "retry only in memory",
        workload: Shares + Delays, invariant: "X26, X42", origin: "the design of job queues";

    /// A retry of the jobs in backoff also delivers next week's scheduled jobs.
    RetryIncludesScheduledJobs = 236, "retry includes scheduled jobs",
        workload: Shares + Delays, invariant: "X42", origin: "the design of job queues";

    /// Copies take all of a link or a disk.
    CopiesAtFullSpeed = 237, "copies at full speed",
        workload: Copies, invariant: "X43", origin: "redpanda-data/redpanda#1695";

    /// The rate of a copy includes what producers write meanwhile, and is lower than that.
    CopySlowerThanProducers = 238, "copy slower than its producers",
        workload: Copies, invariant: "X44", origin: "KIP-73";

    /// A partition counts as idle until its new leader has measured its traffic.
    TrafficZeroAfterTransfer = 239, "traffic zero after a transfer",
        workload: Copies, invariant: "X45", origin: "the design of moves";

    /// A candidate gives up after a fixed time, although its votes wait behind the large frames of another group.
    ElectionIgnoresCongestion = 240, "election ignores congestion",
        workload: SlowLinks, invariant: "X46", origin: "the design of slow links";

    /// Next week's jobs count against the limit on backoff, so the group reads no due job behind them.
    ScheduledJobsCountAsBackoff = 241, "scheduled jobs count as backoff",
        workload: Shares + Delays + Schedules, invariant: "X47", origin: "the design of delays";

    /// An ordered group always serves the lowest ready offset, so keys with a long backlog starve the other keys.
    LowestOffsetFirst = 242, "lowest offset first",
        workload: Shares + Order + Backlog, invariant: "X48", origin: "the design of ordered jobs";

    /// A new leader takes a held job for finished, and delivers the next job of its key.
    HeldJobFreesKey = 243, "held job frees its key",
        workload: Shares + Order + Holds, invariant: "X49", origin: "the design of held jobs";

    /// A job that an operator has retried is held again after an election.
    RetryOfHeldJobOnlyInMemory = 244, "retry of a held job only in memory",
        workload: Shares + Order + Holds, invariant: "X42, X49", origin: "the design of held jobs";

    /// A replacement enters the log without the knowledge of the share group's leader, so a worker runs both jobs.
    ReplacedJobNotWithheld = 245, "replaced job not withheld",
        workload: Shares + Ids, invariant: "X50", origin: "the design of deduplication";

    /// A replica takes a replacement with several records for new jobs, so the earlier jobs run too.
    SeveralReplacementsCancelNothing = 385, "several replacements cancel nothing",
        workload: Shares + Ids, invariant: "X50", origin: "the design of deduplication";

    /// An id is forgotten after its window although its job still waits, so a repeat stores a second job.
    IdOfUnfinishedJobForgotten = 246, "id of an unfinished job forgotten",
        workload: Shares + Delays + Ids, invariant: "X41", origin: "the design of deduplication";

    /// A redrive appends its copy like a job without an id, so a replacement does not cancel the copy.
    RedriveOutsideIds = 178, "redrive outside the ids",
        workload: Shares + Ids + Redrives, invariant: "X65", origin: "Flotilla's first redrives";

    /// The copy that a redrive sends takes the id from any job, so a job runs again after its replacement.
    ReplacedJobRedriven = 179, "replaced job redriven",
        workload: Shares + Ids + Redrives, invariant: "X65", origin: "Flotilla's first redrives";

    /// A new leader gives a long lock only the group's lock duration, so a second worker gets the running job.
    LongDeadlineForgotten = 247, "long deadline forgotten",
        workload: Shares + Receipts, invariant: "X51", origin: "the design of the SQS endpoint";

    /// A new leader gives a short lock the group's whole lock duration, so a retry comes late.
    ShortDeadlineForgotten = 248, "short deadline forgotten",
        workload: Shares + Receipts, invariant: "X51", origin: "the design of the SQS endpoint";

    /// A leader confirms a new deadline that is still on the way to the log.
    RenewalAnsweredBeforeCommit = 249, "renewal answered before its commit",
        workload: Shares + Receipts, invariant: "X51", origin: "the design of the SQS endpoint";

    /// A delete after the end of its lock succeeds and changes nothing, so a slow job runs again.
    LateDeleteIgnored = 250, "late delete ignored",
        workload: Shares + Receipts, invariant: "X52", origin: "the design of the SQS endpoint";

    /// A purge that should include the running jobs leaves them, and they return when their locks expire.
    PurgeKeepsRunningJobs = 251, "purge keeps running jobs",
        workload: Shares + Receipts + Purges, invariant: "X52", origin: "the design of the SQS endpoint";

    /// A group without a limit on deliveries gets the default limit, and gives up a job after five deliveries.
    UnlimitedTakenForDefault = 252, "unlimited taken for the default",
        workload: Shares + Receipts, invariant: "X53", origin: "the design of the SQS endpoint";

    /// A new leader does not know the keys of running followers, and gives such a key to a second worker.
    InheritedFollowerFreesKey = 360, "inherited follower frees its key",
        workload: Shares + Order + Receipts + Followers, invariant: "X66, S1", origin: "the design of FIFO receives";

    /// A worker gets followers without the job that they follow.
    FollowersWithoutFirstJob = 361, "followers without their first job",
        workload: Shares + Order + Receipts + Followers, invariant: "X19, X66", origin: "the design of FIFO receives";

    /// Every worker of an ordered group gets followers, although it runs its jobs side by side.
    FollowersForEveryWorker = 362, "followers for every worker",
        workload: Shares + Order, invariant: "X39, X40", origin: "the design of FIFO receives";

    /// A leader allows one running job more than the limit.
    OneRunningJobTooMany = 363, "one running job too many",
        workload: Shares + MaxRunning, invariant: "X67", origin: "the design of a queue's limits";

    /// A leader delivers at twice the rate, as if it had the share of two partitions.
    RateDoubled = 364, "rate doubled",
        workload: Shares + Rate, invariant: "X68", origin: "the design of a queue's limits";

    /// A new leader assumes that the group was idle, and delivers a burst.
    NewLeaderHasCredit = 365, "new leader has credit",
        workload: Shares + Rate, invariant: "X68", origin: "the design of a queue's limits";

    /// A queue deletes its old records as any topic does, and with them the jobs that no worker has run.
    RetentionIgnoresJobs = 165, "retention ignores jobs",
        workload: Shares + QueueRetention, invariant: "X57", origin: "Flotilla's first queues";

    /// A queue deletes all jobs that its groups have read, including those that are delayed or have failed once.
    RetentionPassesReadJobs = 166, "retention passes read jobs",
        workload: Shares + QueueRetention, invariant: "X57", origin: "the design of a queue's retention";

    /// A queue deletes the jobs that a group has finished before a reset, and should now run again.
    RetentionIgnoresReset = 167, "retention ignores a reset",
        workload: Shares + QueueRetention, invariant: "X57", origin: "the design of a queue's retention";

    /// The managers demote the first broker that reports a slow disk, although the other disks are slow too.
    DemotedAmongSlowDisks = 253, "demoted among slow disks",
        workload: Leaders + SlowStorage, invariant: "X54", origin: "Flotilla's first demotions";

    /// A handover does not wait for the running jobs of Kafka clients, so the next leader delivers them again.
    HandoverIgnoresRunningJobs = 254, "handover ignores running jobs",
        workload: Leaders + SkewedTraffic, invariant: "X55", origin: "Flotilla's first handovers";

    /// A partition returns to its preferred leader although that broker's disk is slow.
    HandoverToSlowDisk = 255, "handover to a slow disk",
        workload: Leaders + SlowReturn, invariant: "X54", origin: "Flotilla's first handovers";
}
