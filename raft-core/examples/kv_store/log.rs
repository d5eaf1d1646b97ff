//! The replica's records, in a second redb database, so that a commit never waits for a flush of the state.

use raft_core::durable::Record;
use redb::{Database, ReadableTable, TableDefinition};

use super::Result;
use super::protocol::Command;

const RECORDS: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("records");

pub(super) fn store(log: &Database, record: &Record<Command>) -> Result<()> {
    let transaction = log.begin_write()?;
    if record.is_checkpoint() {
        transaction.delete_table(RECORDS)?;
    }

    transaction.open_table(RECORDS)?.insert(record.sequence(), &super::encode(record)[..])?;
    Ok(transaction.commit()?)
}

pub(super) fn read(log: &Database) -> Result<Vec<Record<Command>>> {
    let records = log.begin_read()?.open_table(RECORDS)?;
    records.iter()?.map(|pair| Ok(postcard::from_bytes(pair?.1.value())?)).collect()
}
