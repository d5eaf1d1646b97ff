//! Reads the committed batches of a partition.
//!
//! The returned bytes are those of the log, without a copy. Entries in the log's memory or in the page cache are
//! returned at once. Others are read by a blocking thread, so that no async task waits for a disk. Below the local start, a
//! read waits for the bucket.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use async_trait::async_trait;
use bytes::Bytes;
use raft_core::LogIndex;
use raft_wal::{LogReader, ReadError};
use tokio::sync::watch;

use super::cold_reads::ColdReads;
use super::read::{BatchRead, PIECE_MIN, WantedEntries};
use super::read_ahead::{Entries, PIECE_BYTES, ReadAhead};
use super::remote::chunk::{RemoteTier, read_tier};
use super::state::PartitionState;
use crate::link::LinkState;
use crate::record::{LeaderEpoch, Offset};
use crate::service::{
    CommittedRead, CompactionStatus, Leadership, Loading, PartitionError, PartitionRead, PartitionView,
    ReadLimit,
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
    ) -> Result<Entries, ReadError> {
        // The way to another thread and back would cost a consumer a fifth of its rate.
        if let Some(entries) = log.try_read_packed(first, last, bytes) {
            return Ok(Entries { entries, is_from_disk: false });
        }

        // The log returns the first entry whatever its size, and a block contains that entry.
        let permit = match &self.cold_reads {
            Some(cold_reads) => cold_reads.admit(bytes.max(self.state.block_bytes(position))).await,
            None => None,
        };
        let group = log.group();
        let log = log.clone();
        let reading = tokio::task::spawn_blocking(move || {
            // The read continues if its client disconnects, so the thread holds the permit.
            let _permit = permit;
            log.read_packed(first, last, bytes)
        });

        match reading.await {
            Ok(read) => read.map(|entries| Entries { entries, is_from_disk: true }),
            // The thread fails only if the runtime stops.
            Err(_) => Err(ReadError::UnknownGroup { group }),
        }
    }

    /// Begins the read that will follow this one, if its consumer goes through the log in large pieces and is far from the end.
    fn read_ahead(&self, log: &LogReader, read: &BatchRead<'_>, is_on_disk: bool) {
        let Some(ahead) = &self.ahead else { return };
        let Some(wanted) = read.next(PIECE_BYTES) else { return };

        let log = log.clone();
        let reader = self.clone();
        let position = read.position();
        let reading = async move { reader.entries(&log, position, wanted).await };
        ahead.begin(&self.state, wanted.first, is_on_disk, reading);
    }

    fn count_traffic(&self, batches: &[Bytes]) {
        let bytes: usize = batches.iter().map(Bytes::len).sum();
        self.state.traffic.fetch_add(bytes as u64, Ordering::Relaxed);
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

    /// Reads the entries that `read` asks for.
    async fn collect(&self, log: &LogReader, read: &mut BatchRead<'_>) -> Result<(), PartitionError> {
        let failed = |error: &dyn std::fmt::Display| {
            tracing::error!(group = %log.group(), %error, "fetch: cannot read the log");
            self.state.holes.suspect();
            PartitionError::Storage
        };
        let mut is_on_disk = false;
        while let Some(wanted @ WantedEntries { first, bytes, .. }) = read.wanted() {
            if !read.has_batches() {
                self.state.holes.check(read.position(), first)?;
            }

            let ready = match &self.ahead {
                Some(ahead) if bytes > PIECE_MIN as u64 => ahead.take(&self.state, first).await,
                _ => None,
            };
            let is_new = ready.is_none();
            let entries = if let Some(entries) = ready {
                Ok(entries)
            } else {
                self.entries(log, read.position(), wanted).await
            };
            let Entries { entries, is_from_disk } = match entries {
                Ok(entries) => entries,
                Err(ReadError::UnknownGroup { .. }) => return Err(PartitionError::Absent),
                // The next read reports the error, if it needs these entries.
                Err(_) if read.has_batches() => return Ok(()),
                Err(_) if read.relocate() => continue,
                Err(error) => return Err(failed(&error)),
            };
            is_on_disk |= is_from_disk;
            if let Err(missing) = read.take_packed(entries.iter())
                && !read.relocate()
            {
                return Err(failed(&missing));
            }
            if is_new && entries.payload_bytes() > PIECE_MIN {
                // A response can have 50 MiB. Other tasks must not wait until all of it is copied and checked.
                tokio::task::yield_now().await;
            }
        }
        self.read_ahead(log, read, is_on_disk);
        Ok(())
    }
}

#[async_trait]
impl PartitionRead for PartitionReader {
    fn watch(&self) -> watch::Receiver<PartitionView> {
        self.view.clone()
    }

    async fn read(&self, from: Offset, limit: ReadLimit) -> Result<Vec<Bytes>, PartitionError> {
        loop {
            let high_watermark = self.check_range(from)?.high_watermark;
            let Some(log) = &self.log else { return Ok(Vec::new()) };
            if let Some(read) = self.read_remote(from, limit).await {
                return read;
            }
            let mut read = BatchRead::new(&self.state, from, high_watermark, limit);
            let collected = self.collect(log, &mut read).await;
            // The log may have dropped the records meanwhile. It then begins with later ones.
            if from >= self.state.local_start() {
                let batches = self.check_range(from).and(collected).map(|()| read.finish());
                return batches.inspect(|batches| self.count_traffic(batches));
            }
        }
    }

    async fn read_committed(&self, from: Offset, limit: ReadLimit) -> Result<CommittedRead, PartitionError> {
        loop {
            let last_stable = self.check_range(from)?.last_stable;
            let Some(log) = self.log.as_ref().filter(|_| from < last_stable) else {
                return Ok(CommittedRead::default());
            };
            if let Some(read) = self.read_remote(from, limit).await {
                return read.map(|batches| CommittedRead { batches, aborted: Vec::new() });
            }
            let mut read = BatchRead::new(&self.state, from, last_stable, limit);
            let finished = self.collect(log, &mut read).await.map(|()| read.finish_committed());
            if from >= self.state.local_start()
                && let Some(read) = self.check_range(from).and(finished)?
            {
                self.count_traffic(&read.batches);
                return Ok(read);
            }
        }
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

    fn link(&self) -> Option<LinkState> {
        self.state.link()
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
mod tests {
    use std::io;
    use std::path::Path;
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

    use proptest::prelude::*;
    use raft_core::{Configuration, GroupId, LogId, LogIndex, Term};
    use raft_net::{Body, LogMachine, Prepared};
    use raft_wal::{DiskRequest, Entry, EntryKind, Fs, Options, RealFs, Wal};

    use super::*;
    use crate::partition::PartitionMachine;
    use crate::record::Batches;
    use crate::testing::sample::{self, Sample};

    /// A partition with a real log. Each pair in `entries` is a number of records and the size of their values; no
    /// records make a no-op. The last `uncommitted` entries are not applied. Also returns the committed batches, with
    /// the offset after each.
    fn partition(
        dir: &Path,
        entries: &[(usize, usize)],
        uncommitted: usize,
        tail_cache_bytes: u64,
    ) -> (PartitionReader, Vec<(Offset, Bytes)>, PartitionMachine) {
        partition_on(Arc::new(RealFs::new()), dir, entries, uncommitted, tail_cache_bytes)
    }

    fn partition_on(
        fs: Arc<dyn Fs>,
        dir: &Path,
        entries: &[(usize, usize)],
        uncommitted: usize,
        tail_cache_bytes: u64,
    ) -> (PartitionReader, Vec<(Offset, Bytes)>, PartitionMachine) {
        let options = Options { tail_cache_bytes, ..Options::default() };
        let (mut wal, _) = Wal::open(fs.clone(), dir, options).expect("a new log");
        let group = GroupId::new(1, 1);
        let mut machine = PartitionMachine::new(10);
        let mut batch = wal.batch();
        batch.create(group, &Configuration::none(), Bytes::new());
        let mut log = Vec::new();
        let mut committed = Vec::new();
        for (at, (records, size)) in (1..).zip(entries) {
            let id = LogId::new(Term::new(1), LogIndex::new(at));
            let sample =
                Sample { timestamps: vec![at as i64; *records], value: vec![7; *size], ..Sample::default() };
            let body = match records {
                0 => Body::Noop,
                _ => match machine.prepare(id, sample::batch(&sample)) {
                    Prepared::Append(bytes) => Body::Batch(bytes),
                    other => panic!("not appended: {other:?}"),
                },
            };
            machine.appended(id, &body);
            let (kind, payload) = match &body {
                Body::Batch(bytes) => (EntryKind::Batch, bytes.clone()),
                _ => (EntryKind::Noop, Bytes::new()),
            };
            batch.append(group, Entry { id, kind, payload: payload.into() });
            if at as usize + uncommitted <= entries.len()
                && let Body::Batch(bytes) = &body
            {
                committed.push((machine.appended_end(), bytes.clone()));
            }
            log.push((id, body));
        }
        wal.submit(batch).expect("a good batch");
        while let Some(flush) = wal.flush() {
            flush.requests.iter().for_each(|request| fs.execute(request).expect("a working disk"));
            wal.completed(flush.round);
        }
        for (id, body) in log.iter().take(entries.len().saturating_sub(uncommitted)) {
            machine.apply(*id, body).expect("an entry this machine knows");
        }
        let reader = wal.reader(group).expect("the group");
        (PartitionReader::new(machine.watch(), machine.state(), reader), committed, machine)
    }

    fn wait<T>(work: impl Future<Output = T>) -> T {
        tokio::runtime::Builder::new_current_thread().build().expect("a runtime").block_on(work)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(40))]
        #[test]
        fn a_read_returns_whole_batches_from_the_one_that_contains_the_offset(
            entries in proptest::collection::vec((0usize..4, 0usize..30_000), 1..40),
            uncommitted in 0usize..3,
            in_memory: bool,
            reads in proptest::collection::vec((0i64..130, 0usize..200_000, any::<bool>()), 8),
        ) {
            let dir = tempfile::tempdir().expect("a directory");
            let cache = if in_memory { 1 << 30 } else { 0 };
            let (partition, committed, _machine) = partition(dir.path(), &entries, uncommitted, cache);
            let high_watermark = committed.last().map_or(Offset::ZERO, |(end, _)| *end);
            for (from, most, at_least_one) in reads {
                let from = Offset::new(from);
                let limit = if at_least_one { ReadLimit::AtLeastOneBatch(most) } else { ReadLimit::AtMost(most) };
                let read = wait(partition.read(from, limit));
                if from > high_watermark {
                    let refused = matches!(read, Err(PartitionError::OffsetOutOfRange { .. }));
                    prop_assert!(refused);
                    continue;
                }
                let mut expected = Vec::new();
                let mut bytes = 0;
                for (_, batch) in committed.iter().filter(|(end, _)| *end > from) {
                    bytes += batch.len();
                    if bytes > most && !(at_least_one && expected.is_empty()) {
                        break;
                    }
                    expected.push(batch.clone());
                }
                prop_assert_eq!(read.map(|runs| runs.concat()), Ok(expected.concat()));
            }
        }
    }

    /// Counts the bytes that are read from files.
    struct Counting {
        disk: RealFs,
        read: AtomicUsize,
        /// Whether all files are in the page cache.
        is_cached: AtomicBool,
        /// The reads that were allowed to wait.
        waits: AtomicUsize,
    }

    impl Counting {
        fn new() -> Arc<Self> {
            let (read, is_cached, waits) = Default::default();
            Arc::new(Self { disk: RealFs::new(), read, is_cached, waits })
        }
    }

    impl Fs for Counting {
        fn execute(&self, request: &DiskRequest) -> io::Result<()> {
            self.disk.execute(request)
        }

        fn read_at(&self, path: &Path, offset: u64, len: usize) -> io::Result<Vec<u8>> {
            let bytes = self.disk.read_at(path, offset, len)?;
            self.read.fetch_add(bytes.len(), Ordering::Relaxed);
            self.waits.fetch_add(1, Ordering::Relaxed);
            Ok(bytes)
        }

        fn try_read_at(&self, path: &Path, offset: u64, len: usize) -> Option<Vec<u8>> {
            self.disk.read_at(path, offset, len).ok().filter(|_| self.is_cached.load(Ordering::Relaxed))
        }

        fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
            self.disk.list(dir)
        }

        fn len(&self, path: &Path) -> io::Result<u64> {
            self.disk.len(path)
        }

        fn lock(&self, dir: &Path) -> io::Result<Box<dyn Send + Sync>> {
            self.disk.lock(dir)
        }
    }

    /// Each Fetch once read a whole batch more, only to drop it, and searched the segment for its first batch. With small
    /// batches it also began some of them too early.
    #[test]
    fn a_consumer_makes_the_disk_read_little_more_than_it_gets() {
        for (batches, size) in [(40, 90_000), (3_000, 5_000)] {
            let dir = tempfile::tempdir().expect("a directory");
            let fs = Counting::new();
            let entries = vec![(1, size); batches];
            let (partition, committed, _machine) = partition_on(fs.clone(), dir.path(), &entries, 0, 0);
            let opened = fs.read.load(Ordering::Relaxed);
            let (mut next, mut got) = (Offset::ZERO, 0);
            while got < committed.len() {
                let read =
                    wait(partition.read(next, ReadLimit::AtLeastOneBatch(100_000))).expect("a good log");
                let read: Vec<Bytes> = read
                    .into_iter()
                    .flat_map(Batches::new)
                    .map(|batch| batch.unwrap().bytes().clone())
                    .collect();
                assert_eq!(
                    read[..],
                    committed[got..got + read.len()].iter().map(|(_, batch)| batch).collect::<Vec<_>>()
                );
                got += read.len();
                next = committed[got - 1].0;
            }
            let read = fs.read.load(Ordering::Relaxed) - opened;
            assert!(read < batches * size * 5 / 4, "read {read} bytes for {batches} batches of {size}");
        }
    }

    #[test]
    fn small_batches_come_in_few_slices() {
        for cache in [0, 1 << 30] {
            let dir = tempfile::tempdir().expect("a directory");
            let (partition, committed, _machine) = partition(dir.path(), &[(1, 100); 1_000], 0, cache);

            let runs = wait(partition.read(Offset::ZERO, ReadLimit::AtMost(1 << 20))).expect("a good log");
            assert!(runs.len() <= 6, "{} slices", runs.len());
            assert!(runs.concat() == committed.into_iter().flat_map(|(_, batch)| batch).collect::<Vec<_>>());
        }
    }

    #[test]
    fn only_the_first_read_of_a_consumer_skips_a_part_of_a_block() {
        let dir = tempfile::tempdir().expect("a directory");
        let (partition, committed, _machine) = partition(dir.path(), &[(1, 7_000); 1_200], 0, 0);
        assert_eq!(partition.search_range(Offset::ZERO, 0), Some(Offset::ZERO..Offset::new(10)));

        // The batch at offset `n` is the entry `n + 1`.
        let skipped_by_read_at = |offset: u32| {
            let from = Offset::ZERO.plus(offset);
            let limit = ReadLimit::AtMost(8_000);
            let wanted = BatchRead::new(partition.state(), from, from.plus(1), limit).wanted();

            assert_eq!(wait(partition.read(from, limit)), Ok(vec![committed[offset as usize].1.clone()]));
            u64::from(offset) + 1 - wanted.expect("a committed offset").first.as_u64()
        };
        assert_eq!([15, 16, 16, 18].map(skipped_by_read_at), [5, 0, 0, 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_read_from_the_disk_waits_for_the_limit_on_cold_reads() {
        for (tail_cache_bytes, waits) in [(0, true), (1 << 20, false)] {
            let dir = tempfile::tempdir().expect("a directory");
            let (partition, committed, _machine) =
                partition_on(Counting::new(), dir.path(), &[(1, 90_000); 3], 0, tail_cache_bytes);
            let cold_reads = Arc::new(ColdReads::default());
            let partition = partition.with_cold_reads(cold_reads.clone());
            let read = || partition.read(Offset::ZERO, ReadLimit::AtLeastOneBatch(1));

            let mut running = Vec::new();
            for _ in 0..32 {
                running.push(cold_reads.admit(1).await);
            }
            // The paused clock moves only when no thread reads.
            let outcome = tokio::time::timeout(std::time::Duration::from_secs(1), read()).await;
            assert_eq!(outcome.is_err(), waits);

            running.pop();
            assert_eq!(read().await, Ok(vec![committed[0].1.clone()]));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_small_read_waits_for_the_memory_of_the_whole_batch() {
        let dir = tempfile::tempdir().expect("a directory");
        let entries = [(1, 90_000), (1, 3 << 20), (1, 90_000)];
        let (partition, _, _machine) = partition_on(Counting::new(), dir.path(), &entries, 0, 0);
        let cold_reads = Arc::new(ColdReads::default());
        let partition = partition.with_cold_reads(cold_reads.clone());
        let _running = cold_reads.admit(30 << 20).await;

        for (offset, waits) in [(0, false), (1, true), (2, false)] {
            let read = partition.read(Offset::new(offset), ReadLimit::AtMost(1));
            let outcome = tokio::time::timeout(std::time::Duration::from_secs(1), read).await;
            assert_eq!(outcome.is_err(), waits, "at offset {offset}");
        }
    }

    #[test]
    fn a_consumer_of_cached_files_needs_no_blocking_thread() {
        let (dir, fs) = (tempfile::tempdir().expect("a directory"), Counting::new());
        let (partition, committed, _machine) = partition_on(fs.clone(), dir.path(), &[(1, 90_000); 40], 0, 0);
        for (offset, (_, batch)) in (0..).zip(&committed) {
            let is_cached = offset % 4 != 0;
            fs.is_cached.store(is_cached, Ordering::Relaxed);
            fs.waits.store(0, Ordering::Relaxed);
            let read = wait(partition.read(Offset::new(offset), ReadLimit::AtLeastOneBatch(100_000)));
            assert_eq!(read, Ok(vec![batch.clone()]));
            assert_eq!(fs.waits.load(Ordering::Relaxed) == 0, is_cached, "at offset {offset}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_consumer_that_is_behind_finds_its_next_batches_read_and_nothing_is_read_twice() {
        let (dir, fs) = (tempfile::tempdir().expect("a directory"), Counting::new());
        let (partition, committed, _machine) =
            partition_on(fs.clone(), dir.path(), &[(1, 100_000); 100], 0, 0);
        let (partition, opened) =
            (partition.with_read_ahead(Arc::default()), fs.read.load(Ordering::Relaxed));
        let (mut got, mut without_waiting) = (Vec::new(), 0);
        while got.len() < committed.len() {
            // The paused clock moves only when no thread reads.
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
            let read = partition.read(Offset::new(got.len() as i64), ReadLimit::AtLeastOneBatch(1 << 20));
            let mut read = std::pin::pin!(read);
            let first_poll =
                std::future::poll_fn(|context| std::task::Poll::Ready(read.as_mut().poll(context))).await;
            without_waiting += usize::from(first_poll.is_ready());
            let batches = if let std::task::Poll::Ready(batches) = first_poll { batches } else { read.await };
            got.extend(batches.expect("a good log"));
        }
        assert!(got.iter().eq(committed.iter().map(|(_, batch)| batch)));
        assert!(without_waiting >= 3, "{without_waiting} of 10 reads");
        assert!(fs.read.load(Ordering::Relaxed) - opened < 100 * 100_000 * 5 / 4);
    }

    #[test]
    fn no_record_before_the_search_hint_is_as_new_as_the_requested_time() {
        let dir = tempfile::tempdir().expect("a directory");
        let entries = vec![(1, 20_000); 40];
        let (partition, _, _machine) = partition(dir.path(), &entries, 0, 1 << 20);
        // The batch at offset `n` has the timestamp `n + 1`.
        assert_eq!(partition.search_hint(0), Offset::ZERO);
        for time in 1..=40 {
            let hint = partition.search_hint(time).as_i64();
            assert!(hint < time && hint >= time - 5, "hint {hint} for {time}");
        }
        assert_eq!(partition.search_hint(41), Offset::new(40));
    }

    #[test]
    fn the_epoch_of_a_record_is_the_term_in_which_it_was_appended() {
        let dir = tempfile::tempdir().expect("a directory");
        let (partition, _, _machine) = partition(dir.path(), &[(0, 0), (3, 1), (2, 1)], 1, 0);
        let first = crate::record::LeaderEpoch::from_term(Term::new(1));
        assert_eq!(partition.state().epoch_at(Offset::new(2)), Some(first));
        assert_eq!(
            partition.state().epoch_at(Offset::new(3)),
            None,
            "records above the high watermark have no epoch yet"
        );
    }
}
