//! The invariants that every history keeps, by name, and how a violation of one is reported.
//!
//! All simulators report violations by these names, whichever build of the core broke the invariant. The codes are
//! those of the literature where it has any. The checks themselves are in [`crate::real::invariants`], and beside the
//! one simulator that can see what an invariant speaks of.

use std::any::Any;
use std::fmt;

use raft_core::{GroupId, NodeId};

macro_rules! invariants {
    ($($(#[$doc:meta])* $code:ident = $sentence:literal,)*) => {
        /// An invariant that every step of every history keeps. Ordered by code.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Invariant {
            $($(#[$doc])* $code,)*
        }

        impl Invariant {
            /// The invariant in one sentence.
            pub fn sentence(self) -> &'static str {
                match self {
                    $(Self::$code => $sentence,)*
                }
            }
        }
    };
}

invariants! {
    /// Neither in memory nor over a restart that noted it on the disk.
    L1 = "a replica's commit index never falls",
    /// Neither in memory nor on a disk.
    L2 = "a replica never drops a committed entry",
    /// Votes, terms and entries are on the sender's disk when a message that claims them leaves.
    L4 = "a replica claims nothing that is not on its disk",
    /// Neither more nor less, and a torn write is not taken for damage.
    L8 = "a replica opens with exactly what is on its disk",
    /// It may have acknowledged entries that it cannot read any more.
    L10 = "a replica that lost a part of its log does not stand for election",
    /// Each snapshot is read from the disk as soon as its row names it.
    L11 = "a snapshot that counts is whole on its disk, and is the state after its last entry",
    /// One message must not cause ever more of them.
    O1 = "the number of messages in flight stays bounded",
    /// Raft §5.2, Election Safety.
    R1 = "a term has one leader at most",
    /// Raft §5.3, Leader Append-Only.
    R2 = "a leader only appends to its log",
    /// Raft §5.3, Log Matching. The bytes of an entry never change either.
    R3 = "logs that share an entry share all entries before it",
    /// Raft §5.4, Leader Completeness.
    R4 = "a leader holds all entries that were committed in earlier terms",
    /// Raft §5.4.3, State Machine Safety.
    R5 = "all replicas commit and apply the same entries",
    /// Raft §5.2, over all restarts of a disk.
    R6 = "a replica votes for one candidate in a term",
    /// Raft §5.1, over all restarts of a disk.
    R7 = "the term of a replica never falls",
    /// Raft §5.4.2: entries of earlier terms are committed along with one of the leader's own.
    R8 = "a leader commits an entry of its own term once a quorum has it on disk",
    /// Thesis chapter 4; and a leader first commits an entry of its own term.
    R9 = "memberships change one at a time, and their quorums overlap",
    /// Thesis §4.2.1.
    R10 = "only voters stand for election, and a quorum of voters elects",
    /// Thesis §6.4.
    R11 = "a read is as new as all that was committed when it was asked",
    /// A panic, a broken invariant of the core, or a group that the core has fenced.
    S1 = "a replica does not panic and keeps its own invariants",
    /// Writes in order never fail for want of a file or a folder.
    S2 = "a node asks its disk only for what the disk can do",
    /// Also while one link stays cut that leaves a quorum whole.
    V1 = "a healed group has a leader and commits within twelve election timeouts",
    /// Confirmed or refused.
    V2 = "a healed group answers every read",
    /// Thesis §6.2.
    V3 = "a leader that hears no quorum steps down",
    /// It wakes when its leader's node falls silent, restarts or withdraws.
    V4 = "a follower does not sleep without a leader",
    /// The same log, the same commit index and the same applied state.
    V5 = "members of a healed group come to agree, and terms stop rising",
    /// All nodes must know each other to live.
    V6 = "a healed group with nothing to do falls asleep",
    /// Else the follower needs another snapshot as soon as it has installed this one.
    V7 = "a leader keeps the entries that follow a snapshot in flight",
    /// It may lead on while no other voter answers.
    V8 = "a replica with a failing disk neither campaigns nor keeps leading",
    /// The link must leave a quorum whole.
    V9 = "a broken link deposes one leader at most",
    /// Raft §6, disruptive servers: a replica that does not know of its removal campaigns again and again.
    V10 = "a healed group has the members that it should have, and those that it has removed know it",
    /// The reason is a broker that drains, holds too much or was away for long. No copy goes before there is another one.
    V11 = "a partition moves only for a reason, keeps its good copies meanwhile, and has all of them once it is healed",
    /// The log is an order of all requests that keeps to the order of time: linearizability (Herlihy and Wing 1990).
    X1 = "an answer is true, and as new as all answers before its request",
    /// However late a copy of the request arrives.
    X2 = "an operation that is done stays done, and a refused one never happens",
    /// However often its request is sent.
    X3 = "a command is applied once at most",
    /// Unless the process that was asked has died.
    X4 = "a request ends exactly once, and in time",
    /// However often a customer repeats an operation.
    X5 = "a bank moves the money of an operation once, and keeps all that was paid in and not taken out",
    /// Brokers create and remove logs as the metadata says.
    X6 = "a topic exists with its configs from its creation to its deletion, also for a broker that was away",
    /// However often a producer repeats a batch.
    X7 = "a partition has all batches of a producer, once and in order",
    /// Also when the coordinator changes, and for members that come back late.
    X8 = "a group keeps its committed offsets, and each partition has one consumer in a generation",
    /// Their requests need no operator.
    X9 = "the consumers of a healed group share all partitions",
    /// A read returns original records at their offsets, and one that is gone never returns.
    X10 = "a compacted partition lacks only replaced records and expired tombstones",
    /// Until then, the log holds two copies of its records.
    X11 = "a healed partition finishes the pass of its cleaner",
    /// In all its partitions, and not before it has ended.
    X12 = "a transaction is visible wholly or not at all",
    /// A commit that is refused for good counts as an abort.
    X13 = "an acknowledged commit is visible, and an acknowledged abort never is",
    /// So each record of an input is processed once, whichever instance or member does it.
    X14 = "offsets commit with the records of their transaction, and never replace newer ones",
    /// No transaction stays open in a partition, a group or the coordinator, although its producer is gone.
    X15 = "once faults end, every last stable offset reaches its high watermark",
    /// A member that the log has removed does not count: it is fenced, and finds out with its next heartbeat.
    X16 = "a partition has at most one owner among the answered heartbeats",
    /// Unless its group was reset. A deposed leader may deliver it until it notices.
    X17 = "a record whose accept was answered is not delivered by the same or a later leader",
    /// An acknowledgement of a lock that is lost is refused, and one of a lock that holds is not.
    X18 = "within a term, a record has one lock at most",
    /// Each delivery has the number after the last committed one, up to the limit.
    X19 = "each record of a share group is finally accepted, archived with its letter, or gone",
    /// A command of another term or reset changes nothing.
    X20 = "the delivery state of a partition is the one that its log gives",
    /// Unless the broker that has seen the use died before the coordinator had it in its log.
    X21 = "a share group expires once it is idle, and not earlier than the expiration after its last use",
    /// By the clocks of its leaders, whatever the timestamps of the records say.
    X25 = "a partition forgets exactly the producers that have been idle for too long",
    /// By the clock of the leader that delivers it. A backoff, a release with a delay and a timestamp each give such a time.
    X26 = "no record of a share group is delivered before its time",
    /// So its ledger has at most twice as many ranges.
    X27 = "a share group has begun no more records than its delayed ones, its locks and its archiving ones allow",
    /// Unless it has stopped. It misses no tombstone, and takes no step behind the batch of a producer.
    X28 = "a linked partition has the committed records of its source at their offsets, and no others",
    /// It revives no key, and no group skips input. A read from the bucket returns what the log had.
    X29 = "a restore has the committed records from before the recovery point at their offsets",
    /// Nor does it delete or replace what another history has added, and a prune spares whatever a living table refers to.
    X30 = "a history changes no state file and no object of another timeline",
    /// It revives no key, and no group skips work. With a healthy bucket, it reports no problem.
    X31 = "a restore reports a problem, or has exactly the records of one history up to its recovery point",
    /// A read of such a record returns the original, or fails.
    X32 = "a disk drops a record only if the bucket of all running brokers has it",
    /// Unless a broker reports that the bucket refuses to delete.
    X33 = "an object stays for the undo window, and a deleted record leaves the bucket in the end",
    /// Only an offset that never had a record for the group is passed over in silence. A cancelled job is never delivered.
    X34 = "each job ends as accepted, dead-lettered, cancelled, or reported as dropped",
    /// While nothing else fails. No term rises, and every command and snapshot completes.
    X35 = "a slow link causes no election, and stops no transfer",
    /// Useful bytes are the entries, commands and pieces of snapshots that a receiver gets for the first time.
    X36 = "the payloads on slow links are at most 1.5 times the useful bytes",
    /// It waits for the buffer and for a few frames.
    X37 = "a small record does not wait for the backlog of other groups",
    /// From the moment at which its leader knows of the pause.
    X38 = "a paused share group delivers no record",
    /// In an ordered share group. Finished means that the record can never be delivered again, and that this is
    /// committed.
    X39 = "no record is delivered before the earlier records of its key are finished",
    /// An ordered group commits each lock before the delivery, and a new leader honours the stored locks of any group.
    X40 = "two live locks never hold one key, and a stored lock outlasts its leader",
    /// The window is measured by the times in the log, and is shortened only by the limit on the number of ids.
    X41 = "a deduplication id is stored once within its window, and while its job is unfinished",
    /// The leader confirms a retry only once it is committed.
    X42 = "a retry makes only the chosen delayed jobs due, and outlasts its leader",
    /// The 95th percentile is at most twice that without moves, plus 250 ms.
    X43 = "the copies of a move hardly delay commits",
    /// The clients use 40 % of each link or disk.
    X44 = "every move ends, although clients keep writing",
    /// The traffic of the partitions differs a lot, and varies a little.
    X45 = "under steady traffic, the leaders stop changing",
    /// The other group sends large entries over links of 1 Mbit/s.
    X46 = "an election ends although another group fills the links",
    /// Unless the group has reached a limit on delayed records, on records in backoff or on blocked ranges.
    X47 = "a due job is delivered, whatever else is delayed",
    /// One of the two deliveries may have been locked before the key became ready.
    X48 = "a ready key waits for at most two deliveries of each other key",
    /// The hold ends only if an operator retries or discards the job, or if retention deletes the job.
    X49 = "a failed job holds its key if the group says so, and a held key delivers nothing",
    /// The entry that stores the new job cancels the earlier job, which no worker runs at that time or later.
    X50 = "a replacement leaves exactly one job",
    /// The deadline is committed before a renewal is answered. A new leader ends the lock then, by its own clock.
    X51 = "a deadline that a worker has chosen survives an election",
    /// A delete needs no lock, except in an ordered group. A purge that includes the running jobs leaves none of them.
    X52 = "a deleted message is never delivered again",
    /// Only a rejection sends a job to the dead-letter topic or drops the job.
    X53 = "a group without a limit on deliveries gives up no job",
    /// The same seed without demotions, swaps and handovers is the baseline.
    X54 = "automatic actions slow no write by more than one handover",
    /// Unless the leader's disk hangs.
    X55 = "no job runs twice because of a handover",
    /// A broker whose disk was slow more than once may stay demoted for longer.
    X56 = "a hanging disk is noticed, and a broker with a healthy disk is fit",
    /// Only a trim or an expiry that a user has asked for deletes an unfinished job.
    X57 = "an acknowledged job is finished, failed, cancelled, expired on request, or still there",
    /// Jobs that keep failing take turns with the other jobs.
    X60 = "a due job is delivered whatever else fails",
    /// Unless a share session owns the lock.
    X61 = "a long lock is stored before its delivery",
    /// A majority has confirmed the leader shortly before each delivery.
    X62 = "a deposed leader stops delivering",
    /// The response follows the commit, and a retried job keeps its place in its key.
    X63 = "an operator can end the lock of a running job",
    /// A redrive moves the id to its copy, and sends no job whose id has moved to a later job.
    X65 = "an id has at most one unfinished job",
    /// They are the key's first unfinished jobs, and no other worker gets the key until all their locks have ended.
    X66 = "one worker runs the jobs that a key delivers together",
    /// The log has each lock before its delivery, so a new leader counts that lock.
    X67 = "no more jobs run than the limit allows",
    /// A new leader begins without credit.
    X68 = "a leader delivers no faster than the rate",
    /// Each change of a topic applies once, and only to the offsets that were committed before it.
    X74 = "a group skips no record of an added or recovered partition",
    /// In the partitions that the cut lists, and in the offsets of the groups.
    X80 = "a cut contains only committed transactions, each wholly or not at all",
    /// And a healed cluster takes a cut.
    X81 = "a cut contains every commit that was acknowledged before the cut began",
    /// So cuts with the same id contain the same transactions.
    X82 = "a cut contains all transactions of the cuts whose ids are not greater",
    /// The cut is at least as new as any that a link has stored, and the groups get its offsets.
    X83 = "a promoted standby shows exactly the transactions of one cut, and all copied plain records",
    /// Such a consumer waits at the last stable offset until a cut contains the batch.
    X84 = "a promotion hides no batch that a consumer with read_committed has seen",
    /// A cluster is new until a broker registers, or an operator decides on its access control.
    X85 = "a starting node closes a new cluster, and no other cluster",
    /// A link removes only these ACLs when its source revokes them.
    X86 = "a copied ACL is recorded with its source until the ACL is removed",
}

impl fmt::Display for Invariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// A broken invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant.
    pub invariant: Invariant,
    /// The group, where there are several.
    pub group: Option<GroupId>,
    /// The node that broke it; `None` when all of them did, as when a healed group does nothing.
    pub node: Option<NodeId>,
    /// A description of the violation. The node is its subject.
    pub seen: String,
}

impl Violation {
    /// A violation by no node in particular.
    pub(crate) fn new(invariant: Invariant, seen: impl Into<String>) -> Box<Self> {
        Box::new(Self { invariant, group: None, node: None, seen: seen.into() })
    }

    /// A violation by one node.
    pub(crate) fn by(node: NodeId, invariant: Invariant, seen: impl Into<String>) -> Box<Self> {
        Box::new(Self { node: Some(node), ..*Self::new(invariant, seen) })
    }

    /// The same violation, in this group.
    pub(crate) fn within(mut self: Box<Self>, group: GroupId) -> Box<Self> {
        self.group = Some(group);
        self
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.invariant, self.invariant.sentence())?;
        if let Some(group) = self.group {
            write!(f, ", group {group}")?;
        }
        if let Some(node) = self.node {
            write!(f, ", node {node}")?;
        }
        write!(f, ": {}", self.seen)
    }
}

/// Describes a panic that was caught, for a violation of S1.
pub(crate) fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
    format!("panics: {}", text.unwrap_or_default())
}

/// The result of a check. The violation is boxed, as it is rare and every step returns one of these.
pub(crate) type Checked<T = ()> = Result<T, Box<Violation>>;

/// A violation by the node with this number, from 1. It makes its text only now: most checks pass, a million times a
/// second.
#[cold]
pub(crate) fn violation(invariant: Invariant, node: u64, seen: fmt::Arguments<'_>) -> Box<Violation> {
    Violation::by(NodeId::new(node), invariant, seen.to_string())
}

/// Returns a violation from a function unless a condition holds. The third argument is the number of the node, from 1.
macro_rules! ensure {
    ($holds:expr, $invariant:ident, $node:expr, $($text:tt)*) => {
        if !$holds {
            return Err($crate::invariant::violation($crate::invariant::Invariant::$invariant, $node, format_args!($($text)*)));
        }
    };
}
pub(crate) use ensure;
