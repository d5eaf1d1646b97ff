//! `atm log migrate`. The commands of the bank have the same bytes in all versions, so this only checks that the directory
//! belongs to an ATM.

use atm_cli::bank::Order;
use raft_core::{Configuration, GroupId};
use raft_net::bytes::Bytes;
use raft_net::raft_wal::{Convert, Entry, EntryKind};
use raft_net::sans_io::open_command;

/// Keeps every entry of a bank, and refuses all other logs.
pub(crate) struct BankLog;

impl Convert for BankLog {
    fn note(&self, group: GroupId, genesis: &Configuration, note: Bytes) -> Result<Bytes, String> {
        match group == GroupId::ROOT && !genesis.voters().is_empty() {
            true => Ok(note),
            false => Err("it belongs to a broker, so use `flotilla log migrate`".to_owned()),
        }
    }

    fn entry(&self, _: GroupId, entry: Entry) -> Result<Entry, String> {
        let is_order = |command: &[u8]| matches!(postcard::take_from_bytes::<Order>(command), Ok((_, [])));
        if entry.kind != EntryKind::Command
            || open_command(&entry.payload).is_some_and(|(_, it)| is_order(&it))
        {
            return Ok(entry);
        }
        let index = entry.id.index;
        Err(format!(
            "entry {index} is not a bank operation. If the directory belongs to a manager, use `flotilla cluster log migrate`"
        ))
    }
}
