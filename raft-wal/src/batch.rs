//! Collects changes of any number of groups that become durable together.
//!
//! A batch checks nothing; [`crate::Wal::submit`] does. Operations on one group keep their order.

use bytes::Bytes;
use raft_core::{Configuration, GroupId, HardState, LogId, LogIndex};

use crate::entry::Entry;
use crate::state_id::StateFile;

/// Operations on groups. [`crate::Wal::batch`] makes a batch, and [`crate::Wal::submit`] takes it.
#[derive(Debug, Default)]
pub struct Batch {
    pub(crate) operations: Vec<(GroupId, Operation)>,
}

#[derive(Debug)]
pub(crate) enum Operation {
    Create { genesis: Configuration, note: Bytes },
    HardState(HardState),
    Log(LogChange),
    Repaired,
    KeepState(StateFile),
    StartAfter(LogId),
    Restart(StateFile),
    Mend(Vec<Entry>),
    Remove,
}

/// An operation that adds a record to a log.
#[derive(Debug)]
pub(crate) enum LogChange {
    /// Drops all entries after this index.
    Truncate(LogIndex),
    Append(Entry),
}

impl Batch {
    /// Creates the group with an empty log. `genesis` is its first configuration. `note` is a label for people, such as
    /// topic and partition; the log does not read it, and [`crate::Wal::open`] returns it. It has at most
    /// [`MAX_NOTE_BYTES`](crate::MAX_NOTE_BYTES).
    ///
    /// If the disk held the group before, the group keeps its term and vote, and its log is in doubt up to the last
    /// entry that it had: see [`crate::Wal::hard_state`] and [`crate::Wal::doubt`].
    pub fn create(&mut self, group: GroupId, genesis: &Configuration, note: Bytes) {
        self.operations.push((group, Operation::Create { genesis: genesis.clone(), note }));
    }

    /// Records term and vote. The term must not fall, and a vote must not change within its term.
    pub fn hard_state(&mut self, group: GroupId, hard_state: HardState) {
        self.operations.push((group, Operation::HardState(hard_state)));
    }

    /// Drops all entries after `after`; `LogIndex::ZERO` drops them all. Does nothing when `after` is the last index or
    /// a later one.
    pub fn truncate(&mut self, group: GroupId, after: LogIndex) {
        self.operations.push((group, Operation::Log(LogChange::Truncate(after))));
    }

    /// Appends an entry, which must follow the last one. The payload is not copied.
    pub fn append(&mut self, group: GroupId, entry: Entry) {
        self.operations.push((group, Operation::Log(LogChange::Append(entry))));
    }

    /// Records that the log is whole again: the entries covered by [`crate::GroupState::doubt`] are durable again, or
    /// they are not committed anywhere. Removes the damaged files that recovery had set aside.
    pub fn repaired(&mut self, group: GroupId) {
        self.operations.push((group, Operation::Repaired));
    }

    /// Keeps a state that [`crate::Wal::state_writer`] has written. The log must hold the last entry of the state, and
    /// states must be kept in the order of their entries.
    pub fn keep_state(&mut self, group: GroupId, state: StateFile) {
        self.operations.push((group, Operation::KeepState(state)));
    }

    /// Drops the entries up to `start`, inclusive, which must be the last one of a kept state. Also drops the states
    /// before that one. The files are deleted in the background, and a state that is being read stays until then.
    /// A segment goes when it has no entry that is left. If `start` is the last entry, that includes the last segment.
    pub fn start_after(&mut self, group: GroupId, start: LogId) {
        self.operations.push((group, Operation::StartAfter(start)));
    }

    /// Replaces the whole log by a state that [`crate::Wal::received_state_writer`] has written. The log then starts
    /// after it, without entries. After a crash the disk has either the old log or the new state.
    pub fn restart(&mut self, group: GroupId, state: StateFile) {
        self.operations.push((group, Operation::Restart(state)));
    }

    /// Gives back entries that the log has lost to damage: the first ones of [`crate::Wal::missing`]. Entries that the
    /// log does not miss, or not any more, are ignored.
    #[doc(alias("repair", "repair_hole"))]
    pub fn mend(&mut self, group: GroupId, entries: Vec<Entry>) {
        self.operations.push((group, Operation::Mend(entries)));
    }

    /// Removes the group and its log. The disk remembers only its term, its vote and the id of its last entry.
    pub fn remove(&mut self, group: GroupId) {
        self.operations.push((group, Operation::Remove));
    }

    /// Takes all operations on the group out of the batch.
    pub fn forget(&mut self, group: GroupId) {
        self.operations.retain(|(of, _)| *of != group);
    }

    /// Whether the batch has no operations.
    pub fn is_empty(&self) -> bool {
        self.operations.is_empty()
    }
}
