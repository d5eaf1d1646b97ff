//! What a replica asks its host to do.
//!
//! The host takes effects with [`crate::Raft::poll_effect`] and carries them out in order. Two kinds need care:
//!
//! - [`Effect::Persist`]: write these in the order of the effects, and report each once it is durable.
//! - [`Effect::Send`]: may leave at once. The replica holds back a message that depends on a write until that write is
//!   reported.

use crate::id::{LogId, LogIndex, NodeId, ReplicaId, Term};
use crate::membership::Membership;
use crate::message::{Message, Snapshot};
use crate::runs::TermRuns;

/// One thing for the host to do or to know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Write this, and report its token to [`crate::Raft::persisted`] once an fsync covers it.
    Persist(Persist),
    /// Send this message. It may get lost: the replica repeats what matters.
    Send {
        /// The receiving node.
        to: NodeId,
        /// The message.
        message: Message,
    },
    /// All entries up to `index` are committed: apply them in order.
    Commit {
        /// The last committed entry, inclusive. Greater than in all earlier effects.
        index: LogIndex,
    },
    /// Serve the read from local state once `index` is applied.
    ReadReady {
        /// The id given to [`crate::Raft::read`].
        read: ReadId,
        /// The last entry that the read must see, inclusive.
        index: LogIndex,
    },
    /// The read could not be confirmed. Nothing was read, so it is safe to try again.
    ReadFailed {
        /// The id given to [`crate::Raft::read`].
        read: ReadId,
        /// The reason.
        reason: ReadFailure,
    },
    /// The role, the term or the known leader changed.
    RoleChanged(SoftState),
    /// This replica dropped the entries after `after`, because a new leader has others in their place.
    ///
    /// The dropped entries may still be committed later: another replica may hold them and become leader. They are lost
    /// only once an entry with another term is *committed* at their index.
    Truncated {
        /// The last entry that stays, inclusive.
        after: LogIndex,
    },
    /// Another membership is in force, because its entry was appended or because the entries after it were cut. See
    /// [`crate::Raft::membership`].
    MembershipActive {
        /// The index of its entry, or the start of the log if no entry there holds it.
        index: LogIndex,
    },
    /// The membership in the entry at `index` is committed.
    MembershipCommitted {
        /// The index of that entry.
        index: LogIndex,
    },
    /// A peer lacks entries that are no longer in this leader's log. Offer it a snapshot with
    /// [`crate::Raft::offer_snapshot`]. The leader repeats this effect until then.
    NeedSnapshot {
        /// The node of the peer.
        peer: NodeId,
        /// The snapshot must include this index.
        at_least: LogIndex,
    },
    /// Fetch this snapshot from `from`, and replace the local state with it. Once it is durable, call
    /// [`crate::Raft::snapshot_installed`]; if that fails, call [`crate::Raft::snapshot_failed`]. Until then this
    /// replica accepts no entries.
    InstallSnapshot {
        /// The leader's node.
        from: NodeId,
        /// The snapshot.
        snapshot: Snapshot,
    },
    /// The transfer of leadership failed: the chosen voter did not catch up in time, or is gone. This replica goes on
    /// leading, unless its disk is slow or full: then it steps down, and [`Effect::RoleChanged`] follows.
    TransferAborted {
        /// The chosen node.
        to: NodeId,
    },
    /// This replica no longer leads in `term`, and followers may be asleep that rely on it.
    ///
    /// Tell the hosts of all other nodes of the group. They call [`crate::Raft::leader_withdrew`] and confirm it.
    /// Repeat that until each has confirmed it, and tell a node again if it restarts meanwhile. If this process ends
    /// instead, the other hosts notice that.
    Withdraw {
        /// The term in which it led.
        term: Term,
    },
    /// The group is fenced on this replica: it does nothing more and refuses every request.
    Fenced {
        /// The reason.
        fault: Fault,
    },
}

/// A write that the host must make durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Persist {
    /// Report this to [`crate::Raft::persisted`] once the whole write is durable.
    pub token: PersistToken,
    /// The new term and vote, if they changed.
    pub hard_state: Option<HardState>,
    /// The change of the log.
    pub log: LogChange,
}

/// A change of the log on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogChange {
    /// The log stays as it is.
    Unchanged,
    /// Drop all entries after `cut`, if it is given. Then append `entries`.
    Append {
        /// The last entry that stays, inclusive.
        cut: Option<LogIndex>,
        /// The indexes and terms of the new entries.
        entries: TermRuns,
        /// The payloads of the new entries.
        content: Content,
    },
    /// Drop the whole log. The new log starts after this entry, the last one of an installed snapshot.
    Restart {
        /// The last entry of the snapshot.
        after: LogId,
    },
}

/// Where the payloads of appended entries come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// The host has them: they came with the message that it passed in, or with its proposal. Choose them by index: the
    /// write leaves out the first entries of a message if the log has them already.
    Payloads,
    /// One entry without a payload. Each leader begins its term with one (Raft §8).
    Noop,
    /// One entry that holds this membership. A host that receives the entry, or reads it at a start, passes the
    /// membership to its replica.
    Membership(Membership),
}

/// Identifies a write. Later writes have greater tokens, and a report of one write includes all earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PersistToken {
    pub(crate) sequence: u64,
    /// The replica's term when it asked for the write.
    pub term: Term,
    /// The last index of the log after the write.
    pub last: LogIndex,
}

/// The term and the vote in it. Both must be on disk before any message that depends on them leaves (Raft figure 2,
/// "persistent state").
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct HardState {
    /// The latest term that this replica has entered.
    pub term: Term,
    /// The replica that got this replica's vote in that term.
    pub vote: Option<ReplicaId>,
}

/// What a replica knows about the current term and may forget in a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SoftState {
    /// This replica's role.
    pub role: RoleKind,
    /// The current term.
    pub term: Term,
    /// The leader of the term, once known.
    pub leader: Option<NodeId>,
}

/// The name of a role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum RoleKind {
    /// Follows a leader or waits for one. Learners are followers that never campaign.
    Follower,
    /// Asks the voters whether an election could succeed.
    PreCandidate,
    /// Asks the voters for their votes.
    Candidate,
    /// Appends entries and sends them to its peers.
    Leader,
}

impl core::fmt::Display for RoleKind {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(match self {
            RoleKind::Follower => "follower",
            RoleKind::PreCandidate => "pre-candidate",
            RoleKind::Candidate => "candidate",
            RoleKind::Leader => "leader",
        })
    }
}

/// The host's name for a read. The effect that ends the read repeats it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReadId(pub u64);

/// Why a read was not confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadFailure {
    /// The leader stepped down, did not answer in time, or has too many reads waiting.
    NotConfirmed,
}

/// Why a group is fenced on a replica.
///
/// The first four contradict the safety properties of Raft (figure 3). They cannot happen while every disk keeps what
/// it has confirmed and every node runs a correct Raft. The others come from the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// Two replicas lead in the same term (Election Safety).
    TwoLeaders,
    /// A leader has another entry in place of a committed one (Leader Completeness).
    CommittedEntryReplaced,
    /// A leader has replaced an entry that it sent earlier in its term (Leader Append-Only).
    SentEntryReplaced,
    /// A follower acknowledged entries that this leader does not have.
    UnknownEntryAcknowledged,
    /// The host broke its contract, for example by reporting a write that this replica never asked for. A host also
    /// passes this to [`crate::Raft::fence`] when the payloads that it holds do not fit the log.
    HostContract,
    /// The host cannot read the log.
    UnreadableLog,
    /// The host cannot apply a committed entry, for example because a newer version wrote it.
    ApplyFailed,
    /// The leader has another first state, or another version of the state machine.
    OtherStateMachine,
}

impl core::fmt::Display for Fault {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(match self {
            Fault::TwoLeaders => "two leaders in one term",
            Fault::CommittedEntryReplaced => "a leader has another entry in place of a committed one",
            Fault::SentEntryReplaced => "a leader has replaced an entry that it sent before",
            Fault::UnknownEntryAcknowledged => {
                "a follower acknowledged entries that its leader does not have"
            }
            Fault::HostContract => "the host reported something impossible to its Raft core",
            Fault::UnreadableLog => "the log cannot be read",
            Fault::ApplyFailed => "a committed entry cannot be applied",
            Fault::OtherStateMachine => {
                "the leader has another first state, or another version of the state machine"
            }
        })
    }
}
