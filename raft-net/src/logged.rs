//! The log of a typed group, for people who want to see it.

use raft_core::{LogId, LogIndex};
use raft_wal::{Entry, EntryKind, LogReader, ReadError};

use crate::request::{Receipt, open_command};
use crate::state_machine::{StateMachine, commands};

/// The most bytes of one read.
const READ_BYTES: u64 = 1 << 20;

/// An entry in the log of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedEntry<C> {
    /// Its place in the log.
    pub id: LogId,
    /// Whether this member knows that the entry is committed. Until then, another leader may overwrite it.
    pub is_committed: bool,
    /// What the entry holds.
    pub content: Logged<C>,
}

/// The content of a [`LoggedEntry`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Logged<C> {
    /// An entry without a command, usually the first entry of a new leader (Raft §8). A leader also appends such an
    /// entry to replace a damaged snapshot, or to free large answers that their callers have received.
    Noop,
    /// The members of the group from here on.
    Membership,
    /// A command. A retry can be in the log twice; it is applied once.
    Command(C),
    /// A command of another version.
    Unreadable,
}

/// The last `count` entries after `start`, oldest first. Blocks on the disk.
pub(crate) fn read_last<M: StateMachine>(
    log: &LogReader,
    start: LogIndex,
    commit: LogIndex,
    count: u64,
) -> Result<Vec<LoggedEntry<M::Command>>, ReadError> {
    let last = log.last().unwrap_or_default().index;
    let before = last.as_u64().saturating_sub(count).max(start.as_u64());
    let mut next = LogIndex::new(before + 1);
    let mut entries = Vec::new();
    while next <= last {
        let read = log.read_from(next, last, READ_BYTES)?;
        next = read.last().map_or(last, |entry| entry.id.index).next();
        entries.extend(read.iter().map(|entry| LoggedEntry {
            id: entry.id,
            is_committed: entry.id.index <= commit,
            content: content::<M>(entry),
        }));
    }
    Ok(entries)
}

pub(crate) fn content<M: StateMachine>(entry: &Entry) -> Logged<M::Command> {
    match entry.kind {
        EntryKind::Noop => Logged::Noop,
        EntryKind::Membership => Logged::Membership,
        EntryKind::Command if Receipt::from_payload(&entry.payload).is_some() => Logged::Noop,
        EntryKind::Command | EntryKind::Batch => open_command(&entry.payload)
            .and_then(|(_, command)| commands::<M>().decode(&command).ok())
            .map_or(Logged::Unreadable, Logged::Command),
    }
}
