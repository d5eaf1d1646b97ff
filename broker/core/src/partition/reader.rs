//! Reads the committed batches of a partition.
//!
//! The returned bytes are those of the log, without a copy. For a plain socket, large batches stay in their files.
//! Entries in the log's memory or in the page cache are returned at once. Others are read by a blocking thread, so that
//! no async task waits for a disk. Below the local start, a read waits for the bucket.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use async_trait::async_trait;
use bytes::Bytes;
use raft_core::LogIndex;
use raft_wal::{LogReader, ReadError};
use tokio::sync::watch;
use tokio::time::Instant;

use super::cold_reads::ColdReads;
use super::read::{BatchRead, PIECE_MIN, WantedEntries, needs_only_header};
use super::read_ahead::{Entries, LastRead, PIECE_BYTES, ReadAhead};
use super::remote::chunk::{RemoteTier, read_tier};
use super::state::PartitionState;
use crate::link::{CutStatus, LinkState};
use crate::record::named::{FoundJob, IdHash};
use crate::record::{Isolation, LeaderEpoch, Offset};
use crate::service::{
    CommittedRead, CompactionStatus, Fetched, Leadership, Loading, PartitionError, PartitionRead,
    PartitionView, ReadLimit, SPAN_LIFE, Sending,
};

/// Reads one partition of this broker. Cheap to clone.
#[derive(Clone)]
pub struct PartitionReader {
    view: watch::Receiver<PartitionView>,
    state: Arc<PartitionState>,
    /// `None` if the log holds something else than records.
    log: Option<LogReader>,
    ahead: Option<Arc<ReadAhead>>,
    cold_reads: Option<Arc<ColdReads>>,
    /// `None` if this broker has no bucket.
    tier: Option<Arc<dyn RemoteTier>>,
}

impl PartitionReader {
    /// Combines the state machine's shared state with a reader of its log.
    pub fn new(view: watch::Receiver<PartitionView>, state: Arc<PartitionState>, log: LogReader) -> Self {
        Self { view, state, log: Some(log), ahead: None, cold_reads: None, tier: None }
    }

    /// Reads ahead for consumers that are behind, within the memory that `ahead` has for all partitions.
    pub fn with_read_ahead(self, ahead: Arc<ReadAhead>) -> Self {
        Self { ahead: Some(ahead), ..self }
    }

    /// Waits for the disk only within the limit that `cold_reads` sets for all partitions.
    pub fn with_cold_reads(self, cold_reads: Arc<ColdReads>) -> Self {
        Self { cold_reads: Some(cold_reads), ..self }
    }

    /// Reads the records before the local start from the bucket.
    pub fn with_tier(self, tier: Option<Arc<dyn RemoteTier>>) -> Self {
        Self { tier, ..self }
    }

    /// A partition that is always empty, and is led like another one. Spawns a task that ends with that one.
    pub fn without_records(mut leadership: watch::Receiver<Leadership>) -> Self {
        let empty = PartitionView::empty;
        let (sender, view) = watch::channel(empty(*leadership.borrow_and_update()));
        tokio::spawn(async move {
            while leadership.changed().await.is_ok() {
                sender.send_replace(empty(*leadership.borrow_and_update()));
            }
        });
        Self { view, state: Arc::default(), log: None, ahead: None, cold_reads: None, tier: None }
    }

    /// The state that the state machine shares.
    pub fn state(&self) -> &Arc<PartitionState> {
        &self.state
    }

    /// Reads the entries of these damaged segments, so that later reads fail only for the lost offsets. Blocks on the disk.
    pub fn survey_damage(&self, segments: &[RangeInclusive<LogIndex>]) {
        if let Some(log) = &self.log
            && let Err(error) = self.state.survey(log, segments)
        {
            tracing::error!(group = %log.group(), %error, "cannot find the damaged offsets");
            self.state.holes.suspect();
        }
    }

    /// Checks that the partition has the record at `from`, or that it is the next one.
    fn check_range(&self, from: Offset) -> Result<PartitionView, PartitionError> {
        let view @ PartitionView { log_start, high_watermark, .. } = *self.view.borrow();
        if from < log_start || from > high_watermark {
            let requested = from.as_i64();
            return Err(PartitionError::OffsetOutOfRange { requested, log_start, high_watermark });
        }
        Ok(view)
    }

    /// Reads entries of the log, for a consumer whose next record is at `position`.
    async fn entries(
        &self,
        log: &LogReader,
        position: Offset,
        WantedEntries { first, last, bytes }: WantedEntries,
        sending: Sending,
    ) -> Result<Entries, ReadError> {
        // The way to another thread and back would cost a consumer a fifth of its rate.
        let checked_at = Instant::now();
        let cached = match sending {
            Sending::FromMemory => log.try_read_packed(first, last, bytes),
            Sending::FromFiles => log.try_read_spans(first, last, bytes, needs_only_header),
        };
        if let Some(entries) = cached {
            return Ok(Entries { entries: Arc::new(entries), is_from_disk: false, checked_at });
        }

        // The log returns the first entry whatever its size, and a block contains that entry.
        let permit = match &self.cold_reads {
            Some(cold_reads) => cold_reads.admit(bytes.max(self.state.block_bytes(position))).await,
            None => None,
        };
        let checked_at = Instant::now();
        let group = log.group();
        let log = log.clone();
        let reading = tokio::task::spawn_blocking(move || {
            // The read continues if its client disconnects, so the thread holds the permit.
            let _permit = permit;
            match sending {
                Sending::FromMemory => log.read_packed(first, last, bytes),
                Sending::FromFiles => log.read_spans(first, last, bytes, needs_only_header),
            }
        });

        match reading.await {
            Ok(read) => {
                read.map(|entries| Entries { entries: Arc::new(entries), is_from_disk: true, checked_at })
            }
            // The thread fails only if the runtime stops.
            Err(_) => Err(ReadError::UnknownGroup { group }),
        }
    }

    /// The entries that `read` wants next, perhaps among others. A consumer that is behind shares them with other
    /// consumers.
    async fn next_piece(
        &self,
        log: &LogReader,
        read: &BatchRead<'_>,
        wanted: WantedEntries,
        sending: Sending,
    ) -> Result<Entries, ReadError> {
        if !read.is_dirty() {
            return self.entries(log, read.position(), wanted, Sending::FromMemory).await;
        }

        let reading = self.entries(log, read.position(), wanted, sending);
        let is_behind =
            || wanted.bytes > PIECE_MIN as u64 && self.state.bytes_from(read.position()) > PIECE_BYTES;
        match self.ahead.as_ref().filter(|_| is_behind()) {
            // Boxed, so that a consumer at the end of the log has a small future.
            Some(ahead) => Box::pin(ahead.take((&self.state, sending), wanted, reading)).await,
            None => reading.await,
        }
    }

    /// Begins the read that will follow this one, if its consumer goes through the log in large pieces and is far from the end.
    fn read_ahead(&self, log: &LogReader, read: &BatchRead<'_>, sending: Sending, last_read: LastRead) {
        let Some(ahead) = &self.ahead else { return };
        let Some(wanted) = read.next(PIECE_BYTES) else { return };

        let log = log.clone();
        let reader = self.clone();
        let position = read.position();
        let reading = async move { reader.entries(&log, position, wanted, sending).await };
        ahead.begin((&self.state, sending), wanted.first, last_read, reading);
    }

    /// Reads from the bucket. `None` if the log has the offset.
    async fn read_remote(
        &self,
        from: Offset,
        limit: ReadLimit,
    ) -> Option<Result<Vec<Bytes>, PartitionError>> {
        let tier = self.tier.as_deref().zip(self.log.as_ref().map(LogReader::group));
        let batches = read_tier(&self.state, tier, from, limit).await?;
        Some(self.check_range(from).and(batches))
    }

    /// Reads the entries that `read` asks for. If batches have stayed in their files, returns when the first one was
    /// checked.
    async fn collect(
        &self,
        log: &LogReader,
        read: &mut BatchRead<'_>,
        sending: Sending,
    ) -> Result<Option<Instant>, PartitionError> {
        let failed = |error: &dyn std::fmt::Display| {
            tracing::error!(group = %log.group(), %error, "fetch: cannot read the log");
            self.state.holes.suspect();
            PartitionError::Storage
        };
        let began = Instant::now();
        let mut last_read = LastRead::default();
        let mut oldest_check: Option<Instant> = None;

        while let Some(wanted @ WantedEntries { first, last, .. }) = read.wanted() {
            if !read.has_batches() {
                self.state.holes.check(read.position(), first)?;
            }

            let Entries { entries, is_from_disk, checked_at } =
                match self.next_piece(log, read, wanted, sending).await {
                    Ok(entries) => entries,
                    Err(ReadError::UnknownGroup { .. }) => return Err(PartitionError::Absent),
                    // The next read reports the error, if it needs these entries.
                    Err(_) if read.has_batches() => return Ok(oldest_check.filter(|_| read.has_spans())),
                    Err(_) if read.relocate() => continue,
                    Err(error) => return Err(failed(&error)),
                };
            last_read.is_from_disk |= is_from_disk;
            oldest_check = Some(oldest_check.map_or(checked_at, |oldest| oldest.min(checked_at)));

            if let Err(missing) = read.take_packed(entries.between(first..=last))
                && !read.relocate()
            {
                return Err(failed(&missing));
            }

            if checked_at >= began && entries.payload_bytes() > PIECE_MIN {
                // A response can have 50 MiB. Other tasks must not wait until all of it is copied and checked.
                tokio::task::yield_now().await;
            }
        }

        last_read.has_spans = read.has_spans();
        self.read_ahead(log, read, sending, last_read);
        Ok(oldest_check.filter(|_| last_read.has_spans))
    }

    /// See [`PartitionRead::fetch`].
    async fn read_batches(
        &self,
        from: Offset,
        limit: ReadLimit,
        isolation: Isolation,
        sending: Sending,
    ) -> Result<Fetched, PartitionError> {
        loop {
            let until = self.check_range(from)?.end(isolation);
            let Some(log) = self.log.as_ref().filter(|_| from < until) else { return Ok(Fetched::default()) };
            if let Some(read) = self.read_remote(from, limit).await {
                return read.map(Fetched::from);
            }

            let mut read = BatchRead::new(&self.state, from, until, limit);
            let collected = self.collect(log, &mut read, sending).await;

            // The log may have dropped the records meanwhile. It then begins with later ones.
            if from < self.state.local_start() {
                continue;
            }
            let checked_at = self.check_range(from).and(collected)?;

            if let Some(fetched) = read.finish_fetch(isolation) {
                self.state.traffic.fetch_add(fetched.bytes() as u64, Ordering::Relaxed);
                return Ok(Fetched { spans_expire_at: checked_at.map(|at| at + SPAN_LIFE), ..fetched });
            }
        }
    }
}

#[async_trait]
impl PartitionRead for PartitionReader {
    fn watch(&self) -> watch::Receiver<PartitionView> {
        self.view.clone()
    }

    fn note_link(&self, from: Offset) {
        self.state.links.note_fetch(from);
    }

    async fn read(&self, from: Offset, limit: ReadLimit) -> Result<Vec<Bytes>, PartitionError> {
        let fetched = self.read_batches(from, limit, Isolation::ReadUncommitted, Sending::FromMemory).await?;
        Ok(fetched.in_memory().batches)
    }

    async fn read_committed(&self, from: Offset, limit: ReadLimit) -> Result<CommittedRead, PartitionError> {
        self.read_batches(from, limit, Isolation::ReadCommitted, Sending::FromMemory)
            .await
            .map(Fetched::in_memory)
    }

    async fn fetch(
        &self,
        from: Offset,
        limit: ReadLimit,
        isolation: Isolation,
        sending: Sending,
    ) -> Result<Fetched, PartitionError> {
        self.read_batches(from, limit, isolation, sending).await
    }

    fn loading(&self, from: Offset) -> Option<Loading> {
        self.tier.as_ref()?.loading(self.log.as_ref()?.group(), self.state.locate_remote(from)?)
    }

    fn local_start(&self) -> Offset {
        self.state.local_start()
    }

    fn uploaded_end(&self) -> Option<Offset> {
        self.state.tiers(|tiers| tiers.objects().next_back().map(|_| tiers.uploaded_end()))
    }

    fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.state.epoch_at(offset)
    }

    fn bytes_from(&self, from: Offset) -> u64 {
        self.state.bytes_from(from)
    }

    fn latest(&self) -> Option<Offset> {
        self.state.latest()
    }

    fn end_of_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        match self.log {
            Some(_) => self.state.end_of_epoch(epoch),
            None => (epoch <= self.view.borrow().serving().ok()?).then_some((epoch, Offset::ZERO)),
        }
    }

    fn compaction(&self) -> Option<CompactionStatus> {
        self.log.as_ref().map(|_| self.state.compaction())
    }

    fn find_id(&self, id: IdHash) -> Option<FoundJob> {
        self.state.find_id(id)
    }

    fn link(&self) -> Option<LinkState> {
        self.state.link()
    }

    fn cut_status(&self) -> Option<CutStatus> {
        Some(self.state.cut_status())
    }

    fn latest_from(&self, from: Offset) -> Option<Offset> {
        self.state.latest_from(from)
    }

    fn search_range(&self, from: Offset, timestamp_ms: i64) -> Option<Range<Offset>> {
        self.state.block_from(from, timestamp_ms).map(|block| block.start.max(from)..block.end)
    }

    fn search_hint(&self, timestamp_ms: i64) -> Offset {
        self.state.search_hint(timestamp_ms)
    }
}

#[cfg(test)]
mod tests;
