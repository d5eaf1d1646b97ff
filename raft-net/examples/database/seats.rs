//! The seats of a theatre in a redb database, as a state machine.

use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::Path;

use raft_net::{Batch, Checkpoint, DiskMachine, WriteState};
use redb::{Database, ReadableTable, ReadableTableMetadata, TableDefinition, WriteTransaction};
use serde::{Deserialize, Serialize};

/// The guest on each seat that is sold.
pub(crate) const SEATS: TableDefinition<'_, u32, &str> = TableDefinition::new("seats");
const CHECKPOINT: TableDefinition<'_, (), &[u8]> = TableDefinition::new("checkpoint");
const CACHE_BYTES: usize = 32 << 20;

pub(crate) struct Seats(pub(crate) Database);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    Book { seat: u32, guest: String },
}

impl DiskMachine for Seats {
    type Command = Command;
    /// Whether the guest has the seat now.
    type Answer = bool;
    /// A snapshot lists the seats in order.
    const HAS_CANONICAL_SNAPSHOTS: bool = true;

    fn apply(&mut self, batch: Batch<'_, '_, Self>) -> io::Result<()> {
        let transaction = self.begin()?;
        let mut seats = transaction.open_table(SEATS).map_err(io::Error::other)?;
        let checkpoint = batch.apply(|_, command| book(&mut seats, command).map_err(io::Error::other))?;
        drop(seats);
        commit(transaction, &checkpoint)
    }

    fn checkpoint(&mut self) -> io::Result<Option<Checkpoint>> {
        let transaction = self.0.begin_read().map_err(io::Error::other)?;
        let table = transaction.open_table(CHECKPOINT).map_err(io::Error::other)?;
        Ok(table.get(()).map_err(io::Error::other)?.map(|bytes| Checkpoint::from_bytes(bytes.value())))
    }

    fn snapshot(&self) -> io::Result<WriteState> {
        // The read transaction keeps this version of the table while further commands are applied.
        let transaction = self.0.begin_read().map_err(io::Error::other)?;
        let seats = transaction.open_table(SEATS).map_err(io::Error::other)?;
        Ok(Box::new(move |out| {
            let mut out = BufWriter::new(out);
            out.write_all(&seats.len().map_err(io::Error::other)?.to_le_bytes())?;
            for row in seats.iter().map_err(io::Error::other)? {
                let (seat, guest) = row.map_err(io::Error::other)?;
                out.write_all(&seat.value().to_le_bytes())?;
                out.write_all(&(guest.value().len() as u64).to_le_bytes())?;
                out.write_all(guest.value().as_bytes())?;
            }
            out.flush()
        }))
    }

    fn restore(&mut self, checkpoint: Checkpoint, state: &mut dyn Read) -> io::Result<()> {
        let mut state = BufReader::new(state);
        let transaction = self.begin()?;
        transaction.delete_table(SEATS).map_err(io::Error::other)?;
        let mut seats = transaction.open_table(SEATS).map_err(io::Error::other)?;
        for _ in 0..u64::from_le_bytes(array(&mut state)?) {
            let (seat, len) =
                (u32::from_le_bytes(array(&mut state)?), u64::from_le_bytes(array(&mut state)?));
            let guest = io::read_to_string(state.by_ref().take(len))?;
            seats.insert(seat, guest.as_str()).map_err(io::Error::other)?;
        }
        drop(seats);
        commit(transaction, &checkpoint)
    }
}

impl Seats {
    pub(crate) fn open(file: &Path) -> io::Result<Self> {
        Self::of(Database::builder().set_cache_size(CACHE_BYTES).create(file).map_err(io::Error::other)?)
    }

    /// Creates the tables, unless the database has them.
    pub(crate) fn of(database: Database) -> io::Result<Self> {
        let seats = Self(database);
        let transaction = seats.begin()?;
        transaction.open_table(SEATS).map_err(io::Error::other)?;
        transaction.open_table(CHECKPOINT).map_err(io::Error::other)?;
        transaction.commit().map_err(io::Error::other)?;
        Ok(seats)
    }

    pub(crate) fn guest(&self, seat: u32) -> io::Result<Option<String>> {
        let seats =
            self.0.begin_read().map_err(io::Error::other)?.open_table(SEATS).map_err(io::Error::other)?;
        Ok(seats.get(seat).map_err(io::Error::other)?.map(|guest| guest.value().to_owned()))
    }

    pub(crate) fn begin(&self) -> io::Result<WriteTransaction> {
        let mut transaction = self.0.begin_write().map_err(io::Error::other)?;
        // Otherwise redb reads the whole file after a crash.
        transaction.set_quick_repair(true);
        Ok(transaction)
    }
}

pub(crate) fn book(seats: &mut redb::Table<'_, u32, &str>, command: Command) -> redb::Result<bool> {
    let Command::Book { seat, guest } = command;
    if let Some(owner) = seats.get(seat)? {
        return Ok(owner.value() == guest);
    }
    seats.insert(seat, guest.as_str())?;
    Ok(true)
}

/// Stores the checkpoint together with the changes that it describes.
fn commit(transaction: WriteTransaction, checkpoint: &Checkpoint) -> io::Result<()> {
    let mut table = transaction.open_table(CHECKPOINT).map_err(io::Error::other)?;
    table.insert((), checkpoint.as_bytes()).map_err(io::Error::other)?;
    drop(table);
    transaction.commit().map_err(io::Error::other)
}

fn array<const N: usize>(from: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    from.read_exact(&mut bytes).map(|()| bytes)
}
