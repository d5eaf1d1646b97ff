//! Measures for how long open transactions hold records back from `read_committed` consumers.
//!
//! Followers measure too, so that the time survives a failover. Only leaders report it.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use broker_core::record::Offset;
use broker_core::service::PartitionView;
use flotilla_ops::table::count;
use manager_metadata::Metadata;
use manager_metadata::finding::Finding;
use parking_lot::Mutex;
use raft_core::GroupId;

/// A transaction that is open for longer is a notice. Clients end theirs within a minute, unless they are told otherwise.
const LONG: Duration = Duration::from_secs(60);

/// The partitions whose last stable offset is below their high watermark.
#[derive(Debug, Default)]
pub(crate) struct Stalls(Mutex<HashMap<GroupId, Stall>>);

#[derive(Clone, Copy, Debug)]
struct Stall {
    last_stable: Offset,
    since: Instant,
    lasted: Duration,
    records: u64,
    is_led: bool,
}

impl Stalls {
    /// Takes the present state of all replicas.
    pub(super) fn observe(&self, views: impl Iterator<Item = (GroupId, PartitionView)>, now: Instant) {
        let stalled: Vec<_> = views.filter(|(_, view)| view.last_stable < view.high_watermark).collect();
        let mut known = self.0.lock();
        let stall = |(group, view): (GroupId, PartitionView)| {
            let PartitionView { last_stable, high_watermark, .. } = view;
            let since =
                known.get(&group).filter(|it| it.last_stable == last_stable).map_or(now, |it| it.since);
            let (records, is_led) = (high_watermark.since(last_stable), view.serving().is_ok());
            (group, Stall { last_stable, since, lasted: now - since, records, is_led })
        };
        *known = stalled.into_iter().map(stall).collect();
    }

    /// The longest stall in a partition that this broker leads.
    pub(super) fn longest(&self) -> Duration {
        self.0.lock().values().filter(|it| it.is_led).map(|it| it.lasted).max().unwrap_or_default()
    }

    /// Names the partition with the longest stall, if that is long. The text continues "broker 1 ".
    pub(crate) fn notice(&self, metadata: &Metadata) -> Option<Finding> {
        let known = self.0.lock();
        let long = || known.iter().filter(|(_, it)| it.is_led && it.lasted >= LONG);
        let (group, stall) = long().max_by_key(|(group, it)| (it.lasted, **group))?;
        let (topic, partition) = metadata.partition_of(*group)?;
        let others = match long().count() - 1 {
            0 => String::new(),
            others => format!(", and more in {}", count(others, "other partition")),
        };
        let text = format!(
            "has held back {} of {}/{partition} behind an open transaction for {} s{others}: find the transaction with \
             flotilla topic describe {1}",
            count(stall.records, "record"),
            topic.name,
            stall.lasted.as_secs(),
        );
        Some(Finding::of_topic(topic.name.as_str(), text))
    }
}

#[cfg(test)]
mod tests {
    use broker_core::record::LeaderEpoch;
    use broker_core::service::Leadership;
    use manager_metadata::testing::{apply_all, create, register};

    use super::*;

    #[test]
    fn only_a_last_stable_offset_that_stays_for_a_minute_is_a_notice() {
        let metadata = apply_all(&[register(1), create("lines", 7, &[&[1]])]);
        let (stalls, start) = (Stalls::default(), Instant::now());
        let after = |seconds, last_stable, end| {
            let view = PartitionView {
                last_stable: Offset::new(last_stable),
                high_watermark: Offset::new(end),
                ..PartitionView::empty(Leadership::Serving(LeaderEpoch::from_term(raft_core::Term::new(1))))
            };
            stalls.observe([(GroupId::new(1, 1), view)].into_iter(), start + Duration::from_secs(seconds));
            (stalls.longest().as_secs(), stalls.notice(&metadata))
        };
        assert_eq!([after(0, 0, 5), after(100, 4, 6), after(159, 4, 9)], [(0, None), (0, None), (59, None)]);
        let notice = "has held back 6 records of lines/0 behind an open transaction for 60 s: find the transaction with \
                      flotilla topic describe lines";
        assert_eq!(after(160, 4, 10), (60, Some(Finding::of_topic("lines", notice.to_owned()))));
        assert_eq!([after(161, 10, 10), after(300, 10, 10)], [(0, None), (0, None)]);
    }
}
