//! One partition of a Fetch request: what the client asks for, and what the partition has.

use broker_core::record::{Isolation, Offset};
use broker_core::service::{CommittedRead, PartitionError, PartitionRead, PartitionView, ReadLimit};
use bytes::Bytes;
use kafka_protocol::messages::fetch_request::FetchPartition;
use tokio::sync::watch;

use super::response::{Bounds, FetchedPartition, RequestedTopic};
use crate::apis::leader_epoch::check_leader_epoch;
use crate::error_code;

pub(super) struct Slot {
    pub(super) topic: RequestedTopic,
    pub(super) index: i32,
    requested: Requested,
    open: Result<Open, PartitionError>,
    bounds: Option<Bounds>,
    /// Bytes of batches that may be read, as of the last look at the partition.
    pub(super) available: usize,
    records: CommittedRead,
    /// In a fetch session, partitions with a lower rank are read first.
    pub(super) rank: u64,
    /// The bounds in the session's last response for this partition. `None` after an error.
    reported: Option<Bounds>,
}

struct Open {
    partition: Box<dyn PartitionRead>,
    watch: watch::Receiver<PartitionView>,
    /// Whether this request has looked at the partition.
    is_seen: bool,
}

/// The part of the request for one partition.
#[derive(Clone, Copy)]
struct Requested {
    offset: i64,
    max_bytes: usize,
    leader_epoch: i32,
}

impl Requested {
    fn of(partition: &FetchPartition) -> Self {
        Self {
            offset: partition.fetch_offset,
            max_bytes: usize::try_from(partition.partition_max_bytes).unwrap_or(0),
            leader_epoch: partition.current_leader_epoch,
        }
    }

    /// Checks whether the partition may be read, and returns the offset to start from.
    fn check(&self, view: &PartitionView) -> Result<Offset, PartitionError> {
        check_leader_epoch(view.serving()?, self.leader_epoch)?;
        let PartitionView { log_start, high_watermark, .. } = *view;
        let range = log_start.as_i64()..=high_watermark.as_i64();
        if !range.contains(&self.offset) {
            return Err(PartitionError::OffsetOutOfRange {
                requested: self.offset,
                log_start,
                high_watermark,
            });
        }
        Ok(Offset::new(self.offset))
    }
}

impl Slot {
    /// A slot that is not [open](Self::open) yet.
    pub(super) fn new(topic: RequestedTopic, partition: &FetchPartition, rank: u64) -> Self {
        Self {
            topic,
            index: partition.partition,
            requested: Requested::of(partition),
            open: Err(PartitionError::Absent),
            bounds: None,
            available: 0,
            records: CommittedRead::default(),
            rank,
            reported: None,
        }
    }

    /// A later request of the session names the partition again.
    pub(super) fn update(&mut self, partition: &FetchPartition) {
        self.requested = Requested::of(partition);
    }

    /// Whether it has a partition that still exists.
    pub(super) fn is_open(&self) -> bool {
        self.open.as_ref().is_ok_and(|open| open.watch.has_changed().is_ok())
    }

    pub(super) fn open(&mut self, found: Result<Box<dyn PartitionRead>, PartitionError>) {
        self.open = found.map(|partition| Open { watch: partition.watch(), partition, is_seen: false });
        self.bounds = None;
    }

    /// Makes the next request look the partition up again.
    pub(super) fn close(&mut self) {
        self.open = Err(PartitionError::Absent);
    }

    pub(super) fn has_failed(&self) -> bool {
        self.open.is_err()
    }

    pub(super) fn is_beyond_end(&self) -> bool {
        matches!(self.open, Err(PartitionError::OffsetOutOfRange { requested, high_watermark, .. })
            if requested > high_watermark.as_i64())
    }

    /// The most bytes that the client takes from this partition.
    pub(super) fn max_bytes(&self) -> usize {
        self.requested.max_bytes
    }

    /// Ends when the partition has changed since the last look, or is deleted. `None` after an error.
    pub(super) fn changed(&self) -> Option<impl Future<Output = ()> + Send + use<>> {
        // A clone, since waiting on the original would mark the change as seen.
        let mut watch = self.open.as_ref().ok()?.watch.clone();
        Some(async move { drop(watch.changed().await) })
    }

    /// Looks at the partition, unless this request has done so since its last change.
    pub(super) fn look(&mut self, isolation: Isolation) {
        let Ok(open) = &mut self.open else { return self.available = 0 };
        if open.is_seen && !open.watch.has_changed().unwrap_or(true) {
            return;
        }
        match open.look(&self.requested, isolation) {
            Ok((bounds, available)) => (self.bounds, self.available) = (Some(bounds), available),
            Err(error) => (self.open, self.available) = (Err(error), 0),
        }
    }

    /// Reads batches for the response, and returns their size.
    pub(super) async fn read(&mut self, limit: ReadLimit, isolation: Isolation) -> usize {
        // This broker may have lost its leadership while the request waited for memory.
        self.look(isolation);
        if let (Ok(open), true) = (&self.open, self.available > 0) {
            let from = Offset::new(self.requested.offset);
            let read = match isolation {
                Isolation::ReadCommitted => open.partition.read_committed(from, limit).await,
                Isolation::ReadUncommitted => open
                    .partition
                    .read(from, limit)
                    .await
                    .map(|batches| CommittedRead { batches, aborted: Vec::new() }),
            };
            match read {
                Ok(records) => self.records = records,
                Err(error) => self.open = Err(error),
            }
        }
        self.records.batches.iter().map(Bytes::len).sum()
    }

    pub(super) fn has_records(&self) -> bool {
        !self.records.batches.is_empty()
    }

    /// Ends the request for this partition. `None` if it has no records and no error, and the session's client knows its bounds.
    pub(super) fn take_response(&mut self) -> Option<FetchedPartition> {
        let (mut bounds, records) = (self.bounds, std::mem::take(&mut self.records));
        if let Ok(open) = &mut self.open {
            open.is_seen = false;
        }
        let error = self.open.as_ref().err();
        if let Some(PartitionError::OffsetOutOfRange { log_start, high_watermark, .. }) = error {
            let last_stable = bounds.map_or(*log_start, |bounds| bounds.last_stable).max(*log_start);
            bounds = Some(Bounds { log_start: *log_start, high_watermark: *high_watermark, last_stable });
        }
        let reported = std::mem::replace(&mut self.reported, bounds.filter(|_| error.is_none()));
        let is_news = error.is_some() || !records.batches.is_empty() || reported != bounds;
        let error = error.map(error_code::of_partition);
        is_news.then_some(FetchedPartition { index: self.index, error, leader: None, bounds, records })
    }
}

impl Open {
    /// Checks whether the partition may be read. Returns its bounds, and how many bytes there are to read.
    fn look(
        &mut self,
        requested: &Requested,
        isolation: Isolation,
    ) -> Result<(Bounds, usize), PartitionError> {
        // This marks the view as seen. A later change ends the next wait.
        let view = *self.watch.borrow_and_update();
        self.is_seen = true;
        if self.watch.has_changed().is_err() {
            return Err(PartitionError::Absent);
        }
        let from = requested.check(&view)?;
        let PartitionView { log_start, high_watermark, last_stable, .. } = view;
        // The bytes of open transactions count too, but only if there are stable ones. Otherwise the consumer would spin.
        let available = if from < view.end(isolation) { self.partition.bytes_from(from) } else { 0 };
        Ok((
            Bounds { log_start, high_watermark, last_stable },
            usize::try_from(available).unwrap_or(usize::MAX),
        ))
    }
}
