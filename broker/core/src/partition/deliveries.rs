//! What share groups add to the state of a partition.

use serde::{Deserialize, Serialize};

use crate::share::{Ledger, Settle};

/// What an entry takes in the log beside its changes, and what a change takes, in bytes.
const ENTRY_BYTES: u64 = 100;
const CHANGE_BYTES: u64 = 16;
/// After this many bytes of [`Settle`] entries, the next batch gets a mark in the index. So a reader scans no more of them.
const MARK_AFTER_BYTES: u64 = 64 << 10;

/// The state after a partition's first [`Settle`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Deliveries {
    pub(super) ledger: Ledger,
    /// The size of the entries since they last caused a mark.
    unmarked_bytes: u64,
}

impl Deliveries {
    /// Notes the entry of a command, and applies its changes if it `counts`.
    pub(super) fn note(&mut self, settle: &Settle, counts: bool) {
        let bytes = ENTRY_BYTES + CHANGE_BYTES * settle.changes.len() as u64;
        self.unmarked_bytes = self.unmarked_bytes.saturating_add(bytes);
        if counts {
            settle.changes.iter().for_each(|change| self.ledger.apply(change));
        }
    }

    /// Whether the batch that is committed now gets a mark.
    pub(super) fn take_mark(&mut self) -> bool {
        let is_due = self.unmarked_bytes >= MARK_AFTER_BYTES;
        if is_due {
            self.unmarked_bytes = 0;
        }
        is_due
    }
}
