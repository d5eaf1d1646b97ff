//! Reads the state from the storage of a replica whose group has lost its majority for good.

use super::disk::DiskMachine;
use super::machine::{Kind, Machine, StateMachine};
use super::record::Record;
use super::recovery::{OpenError, Recovered, recover};
use crate::entry::{Entry, Payload};
use crate::id::{LogId, LogIndex};

/// The result of [`salvage`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Salvaged<M> {
    /// The state after the last entry of the log.
    pub state: M,
    /// That entry. If several replicas have survived, use the state with the greatest `last`.
    pub last: LogId,
}

/// Applies all stored commands of a stopped replica to `machine`, so that you can found a new group with the result.
///
/// A replica does not know which of its last entries are committed, so this function applies them all. The state can therefore
/// contain a command that was never acknowledged. The state lacks any acknowledged command that only the lost replicas had stored.
/// If clients have received ids or fencing tokens from a counter in the state, raise that counter, for example to the
/// microseconds since 1970. With a fixed margin, two recoveries of the same state would issue the same numbers.
///
/// # Errors
/// See [`OpenError`].
pub fn salvage<M: StateMachine>(
    records: impl IntoIterator<Item = Record<M::Command>>,
    mut machine: M,
) -> Result<Salvaged<M>, OpenError> {
    let recovered = recover(records, Kind::in_memory::<M>())?;
    recovered.restore(&mut machine)?;
    Ok(apply_after(LogIndex::ZERO, &recovered, machine))
}

/// Like [`salvage()`], for a state on disk. This applies commands to the database, so work on a copy.
///
/// # Errors
/// See [`OpenError`].
pub fn salvage_on_disk<M: DiskMachine>(
    records: impl IntoIterator<Item = Record<M::Command>>,
    machine: M,
) -> Result<Salvaged<M>, OpenError> {
    let recovered = recover(records, Kind::on_disk::<M>())?;
    let applied = recovered.check_database(&machine)?;

    let log = &recovered.restored.log;
    if applied.index > log.before().index && !log.contains(applied) {
        // The database has received a snapshot that makes this log obsolete.
        return Ok(Salvaged { state: machine, last: applied });
    }
    Ok(apply_after(applied.index, &recovered, machine))
}

fn apply_after<M: Machine>(
    applied: LogIndex,
    recovered: &Recovered<M::Command>,
    mut machine: M,
) -> Salvaged<M> {
    for Entry { id, payload } in recovered.entries.iter().filter(|entry| entry.id.index > applied) {
        if let Payload::Command(command) = payload {
            machine.apply(*id, command);
        }
    }
    Salvaged { state: machine, last: recovered.restored.log.last_id() }
}
