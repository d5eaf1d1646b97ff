//! What a group remembers about the snapshots that it takes, sends and receives. [`super::snapshots`] acts on it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use raft_core::{LogId, LogIndex, Membership, NodeId, Snapshot, Term, Time};
use raft_wal::{StateFile, StateWriter};

use crate::machine::WriteState;
use crate::machine::dedup::Dedup;
use crate::node::storage::state_work::NewState;

/// What an entry counts in the log beside its payload, in bytes.
const ENTRY_BYTES: u64 = 64;

/// The states that a group takes, sends and receives.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    /// The last entry of the newest state.
    pub(crate) newest: LogIndex,
    /// For a machine on disk, the newest state that is known to be no marker.
    pub(super) with_content: Option<LogId>,
    /// The checkpoint of a machine on disk, until the log has that entry.
    pub(super) unconfirmed: Option<LogId>,
    /// The bytes of log that were applied since the last state was taken.
    pub(super) applied_bytes: u64,
    /// The length of the last state in bytes.
    pub(super) state_bytes: u64,
    /// Whether to take a state now, however short the log is.
    pub(crate) is_requested: bool,
    /// Why the machine has last failed to write a state, unless it has written one since.
    pub(crate) failure: Option<String>,
    /// How often in a row it has failed, and when followers may cause the next attempt.
    pub(super) failures: u32,
    pub(super) retry_at: Time,
    /// Whether the application has asked to drop the whole log, however short it is.
    pub(crate) is_discard_requested: bool,
    /// The last entry of the state that is being written.
    pub(super) taking: Option<LogId>,
    /// The last entry of the state that was begun for a clean stop.
    pub(super) before_stop: Option<LogId>,
    /// The states that wait to be written after it, oldest first.
    pub(super) captured: VecDeque<Captured>,
    /// The number of states when the log was last dropped.
    pub(super) kept: u64,
    /// The last state after which a spare one was requested.
    pub(super) spared: LogIndex,
    /// Whether the log may drop entries, as soon as no follower needs them.
    pub(super) is_log_too_long: bool,
    /// The last entry that readers did not need when the log was last dropped.
    pub(super) unneeded: LogIndex,
    /// Another replica has dropped the entries up to here, so readers do not need them.
    pub(crate) dropped_elsewhere: LogIndex,
    /// The followers that need a state.
    pub(crate) wanted: BTreeSet<NodeId>,
    /// For a machine on disk, the state of which each replica has last requested a part, and until when it is kept.
    pub(super) fetched: BTreeMap<NodeId, (LogIndex, Time)>,
    /// The states that could not be read.
    pub(super) damaged: BTreeSet<LogId>,
    /// The last entry for which a disk that is nearly full has requested a state.
    pub(super) requested_for_room: LogIndex,
    /// The followers for which this replica has tried to hand leadership over, because it has no fit state to offer.
    pub(super) passed_on: BTreeSet<NodeId>,
    pub(super) incoming: Option<Incoming>,
    /// A transfer whose sender has stopped answering. It resumes if that leader offers the same state again.
    pub(super) interrupted: Option<Incoming>,
    /// Until then, a disk that is nearly full fetches no state: the last one was too large for it.
    pub(super) too_large_until: Time,
    /// A state that has arrived. The core is about to put it in the place of the log.
    pub(super) received: Option<StateFile>,
}

/// A copy of the machine's state, and its file.
pub(super) struct Captured {
    pub(super) file: NewState,
    pub(super) content: (Dedup, WriteState),
}

impl std::fmt::Debug for Captured {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Captured").field("last", &self.file.last).finish_non_exhaustive()
    }
}

/// A state that another replica sends.
#[derive(Debug)]
pub(super) struct Incoming {
    pub(super) from: NodeId,
    pub(super) last: LogId,
    /// The term in which the transfer began. Another leader, or a restarted one, may have other bytes for the same state.
    pub(super) term: Term,
    /// Whether the log has the entries after it. Then the state does not replace the whole log.
    pub(super) is_in_log: bool,
    pub(super) stage: Stage,
    /// The bytes that have arrived.
    pub(super) offset: u64,
    pub(super) attempts: u32,
    /// When the reply to the last attempt is due.
    pub(super) reply_due: Time,
    /// When to ask for the next part, perhaps again. `None` while one is written.
    pub(super) ask_at: Option<Time>,
}

#[derive(Debug)]
pub(super) enum Stage {
    Offered(Membership),
    Waiting(StateWriter),
    /// Another thread writes a part.
    Writing,
}

impl Snapshots {
    pub(crate) fn new(newest: LogIndex) -> Self {
        Self { newest, ..Self::default() }
    }

    /// An entry was applied.
    pub(crate) fn applied(&mut self, payload_bytes: u64) {
        self.applied_bytes += ENTRY_BYTES + payload_bytes;
    }

    pub(super) fn is_taking_last(&self) -> bool {
        self.taking.is_some() && self.taking == self.before_stop
    }

    /// The fewest bytes of log that are worth a state at the end of a segment.
    pub(super) fn spacing(&self) -> u64 {
        self.state_bytes.saturating_mul((self.kept / 2).max(1)).max(1)
    }

    /// When this group asks for a part of a state.
    pub(crate) fn next_deadline(&self) -> Option<Time> {
        self.incoming.as_ref().and_then(|incoming| incoming.ask_at)
    }

    /// Begins or resumes the transfer of a state that the leader of `term` offers.
    pub(crate) fn offered(&mut self, from: NodeId, term: Term, snapshot: Snapshot) {
        let is_same = |it: &Incoming| it.term == term && it.last == snapshot.last && !it.is_in_log;
        let resumed = self.interrupted.take().filter(is_same).map(|it| Incoming { attempts: 0, ..it });

        self.incoming = Some(resumed.unwrap_or_else(|| Incoming::new(from, term, snapshot, false)));
    }

    /// The state that replaces the log, if it ends with `last`.
    pub(crate) fn take_received(&mut self, last: LogId) -> Option<StateFile> {
        let received = self.received.take_if(|state| state.id().last == last)?;
        *self = Self::new(last.index);
        Some(received)
    }
}

impl Incoming {
    pub(super) fn new(
        from: NodeId,
        term: Term,
        Snapshot { last, membership }: Snapshot,
        is_in_log: bool,
    ) -> Self {
        let stage = Stage::Offered(membership);
        let ask_at = Some(Time::ZERO);
        Self { from, last, term, is_in_log, stage, offset: 0, attempts: 0, reply_due: Time::ZERO, ask_at }
    }
}
