//! Turns the core's writes into records, and the host's receipts into reports to the core.
//!
//! At most one record is with the host at a time, so the host cannot reorder writes. Whatever changes meanwhile goes into
//! the next record, and shares one fsync.

use super::machine::Kind;
use super::record::{Image, Record, Start, Version};
use crate::effect::{LogChange, Persist, PersistToken};
use crate::entry::Entries;
use crate::id::LogIndex;
use crate::raft::Raft;

/// A record that the host must make durable. The host may move the write to another thread.
#[derive(Debug)]
#[must_use = "the replica hands out no further write until this write is stored"]
pub struct Write<C> {
    record: Record<C>,
    receipt: Receipt,
}

/// Shows that a [`Write`] is durable. Pass the receipt to [`DurableReplica::stored`](super::DurableReplica::stored).
#[derive(Debug, PartialEq, Eq)]
#[must_use = "the replica hands out no further write until it gets this receipt"]
pub struct Receipt {
    /// The seed of the replica's run, so that a reopened replica ignores the receipts of an earlier run.
    run: u64,
    sequence: u64,
}

impl<C> Write<C> {
    /// The record to store.
    pub fn record(&self) -> &Record<C> {
        &self.record
    }

    /// Calls `write_and_sync`, and returns the receipt if that function succeeds. The function must return only after an
    /// fsync that covers this record and all earlier records.
    ///
    /// # Errors
    /// The error of `write_and_sync`. End the process then: after a failed fsync, the contents of a file are unknown.
    pub fn store<E>(self, write_and_sync: impl FnOnce(Record<C>) -> Result<(), E>) -> Result<Receipt, E> {
        write_and_sync(self.record)?;
        Ok(self.receipt)
    }

    /// Like [`Write::store`], for an asynchronous storage on any runtime.
    ///
    /// # Errors
    /// The error of `write_and_sync`.
    pub async fn store_async<E, F>(self, write_and_sync: impl FnOnce(Record<C>) -> F) -> Result<Receipt, E>
    where
        F: Future<Output = Result<(), E>>,
    {
        write_and_sync(self.record).await?;
        Ok(self.receipt)
    }
}

/// Tracks what the storage lacks.
#[derive(Debug)]
pub(super) struct Writer {
    /// What each further record says about the group, once the log has an entry.
    pub(super) version: Version,
    kind: Kind,
    run: u64,
    /// The number of the latest record.
    sequence: u64,
    /// The records so far contain the present log up to this index, inclusive.
    written: LogIndex,
    next: Option<Batch>,
    in_flight: Option<Batch>,
    has_synced: bool,
}

/// The changes that share a record.
#[derive(Debug, Default)]
struct Batch {
    /// The core's latest write among the changes.
    token: Option<PersistToken>,
    is_checkpoint: bool,
}

impl Writer {
    /// Each run begins with a write. The last record of a killed process can be readable without being durable, and the
    /// fsync of this first write covers that record.
    pub(super) fn new(version: Version, kind: Kind, run: u64, sequence: u64, written: LogIndex) -> Self {
        Self {
            version,
            kind,
            run,
            sequence,
            written,
            next: Some(Batch::default()),
            in_flight: None,
            has_synced: false,
        }
    }

    /// Whether the first write of this run is durable, and so all that the replica has read from its storage.
    pub(super) fn has_synced(&self) -> bool {
        self.has_synced
    }

    /// Whether all changes are durable.
    pub(super) fn is_idle(&self) -> bool {
        self.next.is_none() && self.in_flight.is_none()
    }

    /// The seed of this run.
    pub(super) fn run(&self) -> u64 {
        self.run
    }

    pub(super) fn persist(&mut self, persist: &Persist) {
        self.next.get_or_insert_default().token = Some(persist.token);
        match persist.log {
            LogChange::Append { cut: Some(after), .. } => self.written = self.written.min(after),
            LogChange::Restart { .. } => self.request_checkpoint(),
            LogChange::Append { cut: None, .. } | LogChange::Unchanged => {}
        }
    }

    pub(super) fn request_checkpoint(&mut self) {
        self.next.get_or_insert_default().is_checkpoint = true;
    }

    /// The next write, if one is due and the host has finished the previous write.
    pub(super) fn poll<C: Clone>(
        &mut self,
        raft: &Raft,
        entries: &Entries<C>,
        image: &Image,
    ) -> Option<Write<C>> {
        if self.in_flight.is_some() {
            return None;
        }
        let batch = self.in_flight.insert(self.next.take()?);

        let (start, after) = match batch.is_checkpoint {
            true => (Start::Checkpoint(image.clone()), image.snapshot.last.index),
            false => (Start::After(self.written), self.written),
        };
        self.sequence = self.sequence.saturating_add(1);
        self.written = raft.log().last_index();

        let version = if self.written == LogIndex::ZERO { Version::V1 } else { self.version };
        let record = Record {
            version: version.with_kind(self.kind),
            replica: raft.me(),
            sequence: self.sequence,
            hard_state: raft.hard_state(),
            committed: raft.commit(),
            start,
            entries: entries.after(after).cloned().collect(),
        };
        Some(Write { record, receipt: Receipt { run: self.run, sequence: self.sequence } })
    }

    /// Ends the write in flight. Returns the token to report to the core, if the write contained one.
    pub(super) fn stored(&mut self, receipt: Receipt) -> Option<PersistToken> {
        let expected = Receipt { run: self.run, sequence: self.sequence };
        let batch = self.in_flight.take_if(|_| receipt == expected)?;
        self.has_synced = true;
        batch.token
    }
}
