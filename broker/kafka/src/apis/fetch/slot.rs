//! One partition of a Fetch request: what the client asks for, and what the partition has.

use broker_core::record::{Isolation, Offset};
use broker_core::service::{
    Fetched, Leadership, Part, PartitionError, PartitionRead, PartitionView, ReadLimit, Sending,
};
use kafka_protocol::messages::fetch_request::FetchPartition;
use raft_core::NodeId;
use tokio::sync::watch;

use super::response::{Bounds, FetchedPartition, RequestedTopic};
use super::routes::{PartitionKey, Router};
use crate::apis::leader_epoch::check_leader_epoch;
use crate::error_code;

/// What a follower says in place of any other error: the leader knows better.
const ASK_THE_LEADER: PartitionError = PartitionError::NotLeader { leader: None };

/// A read of the log takes a buffer of twice this size or more.
const FEW_BYTES: usize = 32 * 1024;

pub(super) struct Slot {
    pub(super) topic: RequestedTopic,
    pub(super) index: i32,
    requested: Requested,
    open: Result<Open, PartitionError>,
    bounds: Option<Bounds>,
    /// Bytes of batches that may be read, as of the last look at the partition.
    pub(super) available: usize,
    records: Fetched,
    /// In a fetch session, partitions with a lower rank are read first.
    pub(super) rank: u64,
    /// The bounds in the session's last response for this partition. `None` before the first one, and after an error.
    reported: Option<Option<Bounds>>,
    /// Who serves the partition, as of the last look at it.
    source: Source,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    /// This broker as the leader, or no one.
    Leader,
    /// This broker as a follower.
    Follower,
    /// The follower that this leader names.
    Other(NodeId),
}

struct Open {
    partition: Box<dyn PartitionRead>,
    watch: watch::Receiver<PartitionView>,
    /// Whether this request has looked at the partition.
    is_seen: bool,
    /// Whether the records were on their way from the bucket then.
    is_loading: bool,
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

    /// The same on a follower. The offset may lie above its high watermark, because the leader learns of commits first.
    fn check_on_follower(
        &self,
        view: &PartitionView,
        key: PartitionKey<'_>,
        router: &mut Router<'_>,
    ) -> Result<Offset, PartitionError> {
        let epoch = router.follow(key).ok_or(ASK_THE_LEADER)?;
        // After UNKNOWN_LEADER_EPOCH, the Java client would ask this follower again at once.
        check_leader_epoch(epoch, self.leader_epoch).map_err(|error| match error {
            PartitionError::FencedLeaderEpoch { .. } => error,
            _ => ASK_THE_LEADER,
        })?;
        let is_ahead = self.offset > view.high_watermark.as_i64();
        if self.offset < view.log_start.as_i64() || is_ahead && !router.waits_for(key, self.offset) {
            return Err(ASK_THE_LEADER);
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
            records: Fetched::default(),
            rank,
            reported: None,
            source: Source::Leader,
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
        self.open = found.map(|partition| Open {
            watch: partition.watch(),
            partition,
            is_seen: false,
            is_loading: false,
        });
        (self.bounds, self.source) = (None, Source::Leader);
    }

    /// Tells the partition how far the client, which is a link, has copied it.
    pub(super) fn note_link(&self) {
        if let Ok(open) = &self.open {
            open.partition.note_link(Offset::new(self.requested.offset));
        }
    }

    /// Makes the next request look the partition up again.
    pub(super) fn close(&mut self) {
        self.open = Err(PartitionError::Absent);
    }

    pub(super) fn has_failed(&self) -> bool {
        self.open.is_err()
    }

    /// Whether the client must ask another broker, or has an error to handle.
    pub(super) fn is_urgent(&self) -> bool {
        self.has_failed() || matches!(self.source, Source::Other(_))
    }

    /// Whether this broker serves it as a follower.
    pub(super) fn is_followed(&self) -> bool {
        self.source == Source::Follower
    }

    /// Makes the next look check the partition even if it has not changed.
    pub(super) fn look_again(&mut self) {
        if let Ok(open) = &mut self.open {
            open.is_seen = false;
        }
    }

    pub(super) fn is_beyond_end(&self) -> bool {
        matches!(self.open, Err(PartitionError::OffsetOutOfRange { requested, high_watermark, .. })
            if requested > high_watermark.as_i64())
    }

    /// The most bytes that the client takes from this partition.
    pub(super) fn max_bytes(&self) -> usize {
        self.requested.max_bytes
    }

    /// Ends when the partition has changed since the last look, is deleted, or has heard from the bucket. `None` after an error.
    pub(super) fn changed(&self) -> Option<impl Future<Output = ()> + Send + use<>> {
        let open = self.open.as_ref().ok()?;
        // A clone, since waiting on the original would mark the change as seen.
        let mut watch = open.watch.clone();
        let loading = open.is_loading.then(|| open.partition.loading(Offset::new(self.requested.offset)));
        Some(async move {
            match loading {
                None => drop(watch.changed().await),
                Some(Some(loading)) => loading.await,
                Some(None) => {}
            }
        })
    }

    /// Looks at the partition, unless this request has done so since its last change.
    pub(super) fn look(&mut self, isolation: Isolation, router: Option<&mut Router<'_>>) {
        let Ok(open) = &mut self.open else { return self.available = 0 };
        let is_unchanged = open.is_seen && !open.is_loading && !open.watch.has_changed().unwrap_or(true);
        if is_unchanged || matches!(self.source, Source::Other(_)) {
            return;
        }

        let Some(view) = open.view() else { return self.fail(PartitionError::Absent) };
        let key = (&self.topic, self.index);
        let requested = &self.requested;
        let checked = match (router, view.leadership) {
            (Some(router), Leadership::Elsewhere { leader: Some(_) }) if router.is_near => {
                requested.check_on_follower(&view, key, router).map(|from| (from, Source::Follower))
            }
            (router, _) => requested.check(&view).map(|from| {
                let follower = router.and_then(|router| router.redirect(key, requested.offset));
                (from, follower.map_or(Source::Leader, Source::Other))
            }),
        };
        let (from, source) = match checked {
            Ok(checked) => checked,
            Err(error) => return (self.open, self.available) = (Err(error), 0),
        };

        // The bytes of open transactions count too, but only if there are stable ones. Otherwise the consumer would spin.
        let has_records = from < view.end(isolation) && !matches!(source, Source::Other(_));
        // The other partitions of the request must not wait for the bucket.
        open.is_loading = has_records && open.partition.loading(from).is_some();
        let available = if has_records && !open.is_loading { open.partition.bytes_from(from) } else { 0 };
        self.available = usize::try_from(available).unwrap_or(usize::MAX);

        // A consumer that knows more than this follower would compute a negative lag from its bounds.
        let is_outdated = source == Source::Follower && from > view.end(isolation);
        let PartitionView { log_start, high_watermark, last_stable, .. } = view;
        self.bounds = (!is_outdated).then_some(Bounds { log_start, high_watermark, last_stable });
        self.source = source;
    }

    /// The replica is gone or cannot be read. That of a follower says nothing about the partition.
    fn fail(&mut self, error: PartitionError) {
        self.open = Err(if self.is_followed() { ASK_THE_LEADER } else { error });
        self.available = 0;
    }

    /// Reads batches for the response, and returns their size.
    pub(super) async fn read(
        &mut self,
        limit: ReadLimit,
        isolation: Isolation,
        sending: Sending,
        router: Option<&mut Router<'_>>,
    ) -> usize {
        // This broker may have lost its leadership while the request waited for memory.
        self.look(isolation, router);
        let from = Offset::new(self.requested.offset);
        if let Ok(open) = &self.open
            && self.available > 0
            && open.partition.loading(from).is_none()
        {
            match open.partition.fetch(from, limit, isolation, sending).await {
                Ok(fetched) => self.records = fetched.joined(),
                Err(error) => self.fail(error),
            }
        }
        self.records.bytes()
    }

    /// Copies the records if they are few. As slices they would keep a far larger buffer for each partition of a response, which
    /// no pool counts.
    pub(super) fn detach_few_records(&mut self) {
        let bytes = self.records.bytes();
        if !(1..FEW_BYTES).contains(&bytes) || self.records.spans_expire_at.is_some() {
            return;
        }

        let mut copy = Vec::with_capacity(bytes);
        self.records.parts.drain(..).for_each(|part| copy.extend_from_slice(part.head()));
        self.records.parts.push(Part::Bytes(copy.into()));
    }

    pub(super) fn has_records(&self) -> bool {
        !self.records.parts.is_empty()
    }

    /// Ends the request for this partition. `None` if it has no records and no error, and the session's client knows its bounds.
    pub(super) fn take_response(&mut self, router: Option<&mut Router<'_>>) -> Option<FetchedPartition> {
        let (mut bounds, records) = (self.bounds, std::mem::take(&mut self.records));
        self.look_again();
        let error = self.open.as_ref().err();
        if let Some(PartitionError::OffsetOutOfRange { log_start, high_watermark, .. }) = error {
            let last_stable = bounds.map_or(*log_start, |bounds| bounds.last_stable).max(*log_start);
            bounds = Some(Bounds { log_start: *log_start, high_watermark: *high_watermark, last_stable });
        }
        let is_refused = matches!(error, Some(PartitionError::NotLeader { .. }));
        let mut preferred = router.and_then(|router| router.answered((&self.topic, self.index), is_refused));
        let error = error.map(error_code::of_partition);
        if let Source::Other(follower) = self.source {
            preferred = Some(follower);
            // So it stays due in a session. A client that comes back does not name it again.
            self.close();
        }
        let is_served = error.is_none() && preferred.is_none();
        let reported = std::mem::replace(&mut self.reported, is_served.then_some(bounds));
        let is_news = !is_served || !records.parts.is_empty() || reported != Some(bounds);
        let (index, is_from_follower) = (self.index, self.is_followed());
        is_news.then_some(FetchedPartition {
            index,
            error,
            leader: None,
            preferred,
            is_from_follower,
            bounds,
            records,
        })
    }
}

impl Open {
    /// The present view, which counts as seen: a later change ends the next wait. `None` if the replica is gone.
    fn view(&mut self) -> Option<PartitionView> {
        let view = *self.watch.borrow_and_update();
        self.is_seen = true;
        self.watch.has_changed().is_ok().then_some(view)
    }
}
