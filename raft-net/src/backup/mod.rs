//! Backups of typed groups. `docs/internals/formats/state.md` describes the bytes.

mod chunks;

use std::io::{self, BufWriter, Read, Write};

use crate::disk_machine::DiskMachine;
use crate::machine::WriteState;
use crate::machine::checkpoint::Checkpoint;
use crate::outcome::RequestError;
use crate::state_machine::{StateMachine, encode_state, states, types};

/// Ends the backup of a state in memory.
const MAGIC: &[u8; 8] = b"FLBACK01";

/// Why a backup was not written or read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The state could not be read from the group.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The machine, the writer or the reader has failed. What was written is no backup.
    #[error("cannot copy the state: {0}")]
    Io(#[from] io::Error),
    /// The bytes are not what [`Group::export`](crate::Group::export) or [`DiskGroup::export`](crate::DiskGroup::export) has written.
    #[error("the backup is incomplete or damaged, or it is not a backup of this kind of state machine")]
    Damaged,
    /// The state type of this program is not the one that wrote the backup.
    #[error("this program cannot read the backup: {0}")]
    OtherType(String),
}

impl From<chunks::Failure> for BackupError {
    fn from(failure: chunks::Failure) -> Self {
        match failure {
            chunks::Failure::Damaged => Self::Damaged,
            chunks::Failure::Io(error) => Self::Io(error),
        }
    }
}

/// Writes a state, then its types, their length, a checksum of all that, and [`MAGIC`]. With `is_held_back`, the state has the
/// previous version if the machine can write that, and the types of that version are unknown.
pub(crate) fn write_backup<M: StateMachine>(
    state: M,
    is_held_back: bool,
    mut to: impl Write,
) -> io::Result<()> {
    let is_downgraded = is_held_back && state.downgrade_state().is_some();
    if is_held_back && !is_downgraded {
        tracing::warn!(
            version = M::VERSION,
            "downgrade_state returns None, so the old program cannot read this backup"
        );
    }

    let state = encode_state(state, is_downgraded)?;
    let described = if is_downgraded { Vec::new() } else { types::<M>().describe() };

    let mut crc = crc32fast::Hasher::new();
    for part in [&state[..], &described, &(described.len() as u32).to_le_bytes()] {
        crc.update(part);
        to.write_all(part)?;
    }
    to.write_all(&[&crc.finalize().to_le_bytes()[..], MAGIC].concat())?;
    to.flush()
}

/// Reads what [`Group::export`](crate::Group::export) has written, also in an older [version](StateMachine::VERSION). Give the
/// result to a new group with [`NodeBuilder::adopt_state`](crate::NodeBuilder::adopt_state) or
/// [`NodeHandle::open_group_from`](crate::NodeHandle::open_group_from). Blocks on `from`.
///
/// # Numbers that clients have seen
/// A restore rolls back every counter in the state, so the new group would issue some fencing tokens, ids and event
/// numbers again. Raise each such counter before the adoption, above anything that an earlier group can have issued. A
/// fixed margin repeats numbers if you restore the same backup twice. The example `locks` therefore raises its counters
/// to the microseconds since 1970.
///
/// Clients may also rely on leases that the backup lacks. Stop the old group, and wait for the longest lease to end.
///
/// # Errors
/// See [`BackupError`].
pub fn read_backup<M: StateMachine>(mut from: impl Read) -> Result<M, BackupError> {
    let mut bytes = Vec::new();
    from.read_to_end(&mut bytes)?;
    let (state, described) = split(&bytes).ok_or(BackupError::Damaged)?;
    types::<M>().check_state(described).map_err(BackupError::OtherType)?;
    states::<M>().decode(state).map_err(|why| BackupError::OtherType(why.to_string()))
}

/// The state and the types in an intact backup.
fn split(backup: &[u8]) -> Option<(&[u8], &[u8])> {
    let (checked, crc) = backup.strip_suffix(MAGIC)?.split_last_chunk()?;
    let (content, len) =
        checked.split_last_chunk().filter(|_| crc32fast::hash(checked) == u32::from_le_bytes(*crc))?;
    content.split_at_checked(content.len().checked_sub(u32::from_le_bytes(*len) as usize)?)
}

/// Writes the backup of a state on disk.
pub(crate) fn write_disk_backup(write: WriteState, to: impl Write) -> io::Result<()> {
    let mut chunks = chunks::Writer::new(BufWriter::new(to))?;
    write(&mut chunks)?;
    chunks.finish()
}

/// Replaces the state of a machine that no node has by what [`DiskGroup::export`](crate::DiskGroup::export) has written. Only a
/// new group that [adopts](crate::NodeBuilder::adopt_state) it takes the machine afterwards. Blocks on the disk.
///
/// The machine reads only bytes whose checksum is right, and gets an error at the first damage. Restore into a new database, so
/// that a damaged backup does not replace a part of your data. A backup of an earlier version has no checksums, and is passed on as
/// it is.
///
/// Before the adoption, raise the [counters that clients have seen](read_backup#numbers-that-clients-have-seen).
///
/// # Errors
/// [`BackupError::Damaged`], also for an empty file. The errors of the machine's [`restore`](DiskMachine::restore) and
/// [`sync`](DiskMachine::sync).
pub fn restore_backup<M: DiskMachine>(machine: &mut M, from: impl Read) -> Result<(), BackupError> {
    let mut state = chunks::Reader::new(from)?;
    let restored = machine.restore(Checkpoint::of_no_replica(), &mut state);

    // Damage is the cause of whatever the machine reports.
    state.finish()?;
    restored?;
    Ok(machine.sync()?)
}
