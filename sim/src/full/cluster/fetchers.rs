//! Consumers with `read_committed`. They read the real log of any replica, and drop what a real client drops. A follower
//! that they read asks for prompt commits.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use broker_core::partition::{BatchRead, WantedEntries};
use broker_core::record::{Batch, Batches, Offset, Visibility};
use broker_core::service::{CommittedRead, PartitionView, ReadLimit};
use raft_core::GroupId;
use raft_wal::Entry;

use super::Cluster;
use super::cleaners::unwrapped;
use super::tasks::Place;
use super::transactions::Replica;
use crate::full::marks::Mark;
use crate::full::mutant::Mutant;
use crate::full::plan::{Micros, PARTITIONS};
use crate::invariant::{Checked, Invariant, Violation};

/// The longest pause between two fetches, and the longest wait of one for its disk.
const PAUSE: Micros = 40_000;
const DISK: Micros = 300_000;

/// A fetch that has read its batches, and has yet to look up the aborted transactions among them.
struct Fetch {
    host: usize,
    group: GroupId,
    replica: Replica,
    from: Offset,
    /// The version of the partition when it read: see [`Ledger`](crate::full::app::compaction::Ledger).
    version: u64,
    /// A future, because a [`BatchRead`] borrows the state. It is pending once, between the two parts.
    rest: Pin<Box<dyn Future<Output = Result<Option<CommittedRead>, String>>>>,
}

impl Replica {
    pub(super) fn read(&self, from: Offset, until: Offset, bytes: usize) -> Result<BatchRead<'_>, String> {
        let mut read = BatchRead::new(&self.shared.state, from, until, ReadLimit::AtLeastOneBatch(bytes));
        while let Some(WantedEntries { first, last, bytes }) = read.wanted() {
            let entries = self.log.read_from(first, last, bytes).map_err(|why| why.to_string())?;
            let entries: Vec<Entry> = entries.into_iter().map(unwrapped).collect();
            read.take(&entries).map_err(|why| why.to_string())?;
        }
        Ok(read)
    }

    async fn fetch(
        self,
        from: Offset,
        until: Offset,
        bytes: usize,
        mutant: Option<Mutant>,
    ) -> Result<Option<CommittedRead>, String> {
        let (read, mut has_waited) = (self.read(from, until, bytes), false);
        poll_fn(|_| if std::mem::replace(&mut has_waited, true) { Poll::Ready(()) } else { Poll::Pending })
            .await;
        if mutant != Some(Mutant::AbortedListTakenAfterRead) {
            return Ok(read?.finish_committed());
        }
        let (batches, later) = (read?.finish(), self.read(from, until, usize::MAX).ok());
        Ok(later.and_then(BatchRead::finish_committed).map(|later| CommittedRead { batches, ..later }))
    }
}

impl Cluster {
    /// Fetches from random offsets of random replicas, until the faults end.
    pub(super) fn keep_fetching(&mut self) -> Checked {
        if self.healing.is_some() {
            return Ok(());
        }
        let rng = &mut self.transactions.rng;
        let (host, group) = (rng.below(self.hosts.len() as u64) as usize, PARTITIONS[rng.below(2) as usize]);
        let (pause, disk, back, bytes) =
            (rng.below(PAUSE), rng.below(DISK), rng.tailed(1, 30), rng.below(1_500));
        self.after(Place::Client, pause, Self::keep_fetching);
        let Some(replica) = self.replica(host, group) else { return Ok(()) };
        let view = *replica.shared.view.borrow();
        let from = Offset::new(view.high_watermark.as_i64() - back as i64).max(view.log_start);
        if let Some(fetch) = self.begin_fetch(host, group, from, bytes as usize) {
            self.after(replica.place, disk, |it| it.end_fetch(fetch).map(drop));
        }
        Ok(())
    }

    /// Reads a replica from its start to its last stable offset.
    pub(super) fn fetch_all(&mut self, host: usize, group: GroupId) -> Checked {
        let mut next = self.replica(host, group).map(|replica| replica.shared.view.borrow().log_start);
        while let Some(fetch) = next.and_then(|from| self.begin_fetch(host, group, from, 4_000)) {
            next = self.end_fetch(fetch)?;
        }
        Ok(())
    }

    fn begin_fetch(&mut self, host: usize, group: GroupId, from: Offset, bytes: usize) -> Option<Fetch> {
        let replica = self.replica(host, group)?;
        let (state, PartitionView { high_watermark, mut last_stable, .. }) =
            (&replica.shared.state, *replica.shared.view.borrow());
        let mut open = (0..=self.transactions.last_producer_id).filter_map(|id| state.open_transaction(id));
        if self.mutant == Some(Mutant::StableOffsetFromAppendedMarkers)
            && open.all(|txn| !state.is_open(txn.producer))
        {
            last_stable = high_watermark;
        }
        state.followed.note_reader();
        let version = state.compaction().written_bytes;
        let mut rest = Box::pin(replica.clone().fetch(from, last_stable, bytes, self.mutant));
        (from < last_stable && rest.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending())
            .then_some(Fetch { host, group, replica, from, version, rest })
    }

    /// Holds what the application gets against the ledger. Returns the offset at which a consumer goes on.
    fn end_fetch(
        &mut self,
        Fetch { host, group, replica, from, version, mut rest }: Fetch,
    ) -> Checked<Option<Offset>> {
        let (node, view) = (self.hosts[host].id(), *replica.shared.view.borrow());
        let mut read = match rest.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            _ if from < view.log_start => return Ok(None),
            Poll::Ready(Ok(Some(read))) => read,
            // A replica lacks entries after damage, and while it catches up from a snapshot.
            Poll::Ready(Err(why))
                if self.summary.is_healed && view.serving().is_ok() && !self.cleaners.has_damage =>
            {
                let seen = format!("leads, and cannot read offset {from}: {why}");
                return Err(Violation::by(node, Invariant::X13, seen).within(group));
            }
            overtaken => {
                self.summary.marks.hit_if(matches!(overtaken, Poll::Ready(Ok(None))), Mark::FetchOvertaken);
                return Ok(None);
            }
        };
        let Some(ledger) = self.oracle.model(group).records() else { return Ok(None) };
        if self.mutant == Some(Mutant::AbortForgottenWithFirstRecord) {
            read.aborted.retain(|aborted| !ledger.is_cleaned(aborted.first_offset));
        }
        let batches: Result<Vec<Batch>, _> = read.batches.into_iter().flat_map(Batches::new).collect();
        let mut batches =
            batches.map_err(|why| Violation::by(node, Invariant::X10, why.to_string()).within(group))?;
        let end = batches.last().map(Batch::end_offset);
        let mut visibility = Visibility::new(read.aborted.iter().map(|it| (it.first_offset, it.producer)));
        batches.retain(|batch| visibility.shows(batch));
        let checked = ledger.read_committed(version, from, end, &batches);
        checked.map(|()| end).map_err(|(invariant, seen)| Violation::by(node, invariant, seen).within(group))
    }
}
