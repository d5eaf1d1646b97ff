//! Rebuilds a replica's durable state from its records, and checks that no record is missing between them.

use alloc::vec::Vec;
use core::fmt;

use super::disk::DiskMachine;
use super::machine::{Kind, RestoreError, StateMachine};
use super::record::{Image, Record, Start, Version};
use crate::entry::{Entry, memberships_of};
use crate::id::{LogId, LogIndex, ReplicaId, Term};
use crate::options::OptionsError;
use crate::raft::Restored;
use crate::runs::TermRuns;

/// Why a replica did not open.
#[derive(Debug)]
#[non_exhaustive]
pub enum OpenError {
    /// There are no records. A new storage begins with [`Record::format`].
    Unformatted,
    /// The record before this record is missing, and no later checkpoint replaces it.
    Gap {
        /// The number of the first record after the gap.
        sequence: u64,
    },
    /// A record is repeated, or comes after a record with a higher number.
    Disorder {
        /// The number of the misplaced record.
        sequence: u64,
    },
    /// The storage contains the records of two replicas.
    Mixed {
        /// The replica that wrote the first record.
        first: ReplicaId,
        /// The other replica.
        other: ReplicaId,
    },
    /// The entries of a record do not continue the log.
    Damaged {
        /// The number of the record.
        sequence: u64,
    },
    /// The state machine could not read the stored snapshot.
    Restore(RestoreError),
    /// [`DiskMachine::claim`] or the export of the first state has failed.
    Database(RestoreError),
    /// The settings are not valid.
    Settings(OptionsError),
    /// Another [version](super::Machine::VERSION) of the state machine wrote the records.
    Version {
        /// The version of the records.
        stored: u32,
        /// The version of this program.
        program: u32,
    },
    /// The records belong to a state on disk and were opened for a state in memory, or the other way round.
    Place {
        /// Whether the records belong to a state on disk.
        is_on_disk: bool,
    },
    /// The database lacks commands that the log has dropped. It is an older copy, or a flush did not sync.
    DatabaseBehind {
        /// The index that the database has applied.
        applied: LogIndex,
        /// The index that the database had flushed.
        flushed: LogIndex,
    },
    /// The database does not belong to the replica that wrote the records. It was lost or mixed up.
    ForeignDatabase {
        /// The replica that has claimed the database, if any.
        owner: Option<ReplicaId>,
    },
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unformatted => {
                f.write_str("the storage contains no records; format it, which gives the node a new identity")
            }
            Self::Gap { sequence } => write!(f, "the record before record {sequence} is missing"),
            Self::Disorder { sequence } => {
                write!(f, "record {sequence} is repeated or out of order; pass the records oldest first")
            }
            Self::Mixed { first, other } => {
                write!(f, "the storage contains records of both replica {first} and replica {other}")
            }
            Self::Damaged { sequence } => {
                write!(f, "the entries of record {sequence} do not continue the log")
            }
            Self::Restore(why) => write!(f, "the state machine cannot read the stored snapshot: {why}"),
            Self::Database(why) => write!(f, "the database cannot be claimed or read: {why}"),
            Self::Settings(why) => write!(f, "the settings are not valid: {why}"),
            Self::Version { stored, program } => write!(
                f,
                "version {stored} of the state machine wrote the records, but this program has version {program}; \
                 start the earlier program, or convert its state and found a new group"
            ),
            Self::Place { is_on_disk: true } => {
                f.write_str("the records belong to a state on disk; open them with `open_on_disk`")
            }
            Self::Place { is_on_disk: false } => {
                f.write_str("the records belong to a state in memory; open them with `open`")
            }
            Self::DatabaseBehind { applied, flushed } => write!(
                f,
                "the database has applied index {applied}, but had flushed index {flushed}; replace this node's disk"
            ),
            Self::ForeignDatabase { owner: Some(owner) } => {
                write!(
                    f,
                    "the database belongs to replica {owner}, and the records belong to another replica"
                )
            }
            Self::ForeignDatabase { owner: None } => {
                f.write_str("the database is new, but the records are not; replace this node's disk")
            }
        }
    }
}

impl core::error::Error for OpenError {}

/// What the records contain in the end.
pub(super) struct Recovered<C> {
    pub(super) replica: ReplicaId,
    pub(super) version: Version,
    /// The number of the last record.
    pub(super) sequence: u64,
    pub(super) image: Image,
    pub(super) entries: Vec<Entry<C>>,
    pub(super) restored: Restored,
}

/// `kind` is that of the program.
pub(super) fn recover<C>(
    records: impl IntoIterator<Item = Record<C>>,
    kind: Kind,
) -> Result<Recovered<C>, OpenError> {
    let mut previous: Option<(ReplicaId, u64)> = None;
    // A gap is an error only if no checkpoint follows: a crash may interrupt the deletion of obsolete records.
    let mut recovered = Err(OpenError::Unformatted);

    for Record { version, replica, sequence, hard_state, committed, start, entries } in records {
        match previous.replace((replica, sequence)) {
            Some((first, _)) if first != replica => return Err(OpenError::Mixed { first, other: replica }),
            Some((_, last)) if last >= sequence => return Err(OpenError::Disorder { sequence }),
            _ => {}
        }

        let (mut state, after) = match (start, recovered) {
            (Start::Checkpoint(image), _) => {
                let after = image.snapshot.last.index;
                (Recovered::new(replica, image), after)
            }
            (Start::After(after), Ok::<Recovered<C>, _>(state)) if state.sequence + 1 == sequence => {
                (state, after)
            }
            (Start::After(_), Err(gap @ OpenError::Gap { .. })) => {
                recovered = Err(gap);
                continue;
            }
            (Start::After(_), _) => {
                recovered = Err(OpenError::Gap { sequence });
                continue;
            }
        };

        state.append(after, entries).ok_or(OpenError::Damaged { sequence })?;
        state.version = version;
        state.sequence = sequence;
        state.restored.hard_state = hard_state;
        state.restored.committed = committed;
        recovered = Ok(state);
    }

    let mut state = recovered?;
    let stored = if state.is_new() { kind } else { state.version.kind() };
    if stored.is_on_disk != kind.is_on_disk {
        return Err(OpenError::Place { is_on_disk: stored.is_on_disk });
    }
    if stored.version != kind.version {
        return Err(OpenError::Version { stored: stored.version, program: kind.version });
    }

    state.restored.memberships = memberships_of(&state.entries);
    Ok(state)
}

impl<C> Recovered<C> {
    fn new(replica: ReplicaId, image: Image) -> Self {
        let restored = Restored { log: TermRuns::empty(image.snapshot.last), ..Restored::default() };
        Self { replica, version: Version::V1, sequence: 0, image, entries: Vec::new(), restored }
    }

    /// Whether the storage was only formatted.
    pub(super) fn is_new(&self) -> bool {
        self.sequence == 0
    }

    /// Checks that a database belongs to these records. Returns the last id that it has stored.
    pub(super) fn check_database(&self, machine: &impl DiskMachine) -> Result<LogId, OpenError> {
        let owner = machine.owner();
        if owner != Some(self.replica) {
            return Err(OpenError::ForeignDatabase { owner });
        }

        let applied = machine.applied();
        let flushed = self.image.stored();
        if applied.index < flushed {
            return Err(OpenError::DatabaseBehind { applied: applied.index, flushed });
        }
        Ok(applied)
    }

    /// Gives the machine the stored state, if the records contain one.
    pub(super) fn restore(&self, machine: &mut impl StateMachine) -> Result<(), OpenError> {
        let has_first_state = self.version.has_first_state();
        if has_first_state || !self.image.state.is_empty() || self.image.snapshot.last.index > LogIndex::ZERO
        {
            machine.restore(&self.image.state).map_err(OpenError::Restore)?;
        }
        Ok(())
    }

    /// Replaces the entries after `after`. Returns `None` if the result would not be a log.
    fn append(&mut self, after: LogIndex, entries: Vec<Entry<C>>) -> Option<()> {
        let log = &mut self.restored.log;
        log.term_at(after)?;
        log.truncate(after);
        self.entries.truncate(log.len() as usize);

        for Entry { id, .. } in &entries {
            let last = log.last_id();
            if id.index != last.index.next() || id.term < last.term || id.term == Term::ZERO {
                return None;
            }
            log.append(id.term, 1);
        }
        self.entries.extend(entries);
        (log.last_index() <= LogIndex::LAST).then_some(())
    }
}
