//! Backups of typed groups. `docs/formats/state.md` describes the bytes.

use std::io::{self, Read, Write};

use crate::disk_machine::DiskMachine;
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
    /// The bytes are not what [`Group::export`](crate::Group::export) has written.
    #[error("this is no backup of a state in memory, or it is incomplete or damaged")]
    Damaged,
    /// The state type of this program is not the one that wrote the backup.
    #[error("this program cannot read the backup: {0}")]
    OtherType(String),
}

/// Writes a state, then its types, their length, a checksum of all that, and [`MAGIC`].
pub(crate) fn write_backup<M: StateMachine>(state: M, mut to: impl Write) -> io::Result<()> {
    let (state, described) = (encode_state(state, false)?, types::<M>().describe());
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

/// Replaces the state of a machine that no node has by what [`DiskGroup::export`](crate::DiskGroup::export) has written. Only a
/// new group that [adopts](crate::NodeBuilder::adopt_state) it takes the machine afterwards. Blocks on the disk.
///
/// # Errors
/// Those of the machine's [`restore`](DiskMachine::restore) and [`sync`](DiskMachine::sync).
pub fn restore_backup<M: DiskMachine>(machine: &mut M, mut from: impl Read) -> Result<(), BackupError> {
    machine.restore(Checkpoint::of_no_replica(), &mut from)?;
    Ok(machine.sync()?)
}
