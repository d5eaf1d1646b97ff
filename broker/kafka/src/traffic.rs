//! The bytes and records that clients write and read, in total and for each topic.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use flotilla_ops::metrics::MetricsText;
use parking_lot::RwLock;

/// The most topics with series of their own. Those that have traffic first get them.
pub const MAX_TOPIC_SERIES: usize = 1_000;
/// The label of the series that sums up all further topics. No topic can have this name.
pub const OTHER_TOPICS: &str = "(other)";

/// An amount of records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Volume {
    /// Size of their batches, as they are in the log.
    pub(crate) bytes: u64,
    /// Their number.
    pub(crate) records: u64,
}

impl std::ops::AddAssign for Volume {
    fn add_assign(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.records += other.records;
    }
}

#[derive(Clone, Copy)]
pub(crate) enum Direction {
    /// Batches of a producer were committed.
    Produced,
    /// A consumer gets batches.
    Fetched,
}

/// Bytes and records, for each [`Direction`].
#[derive(Debug, Default)]
struct Counters([[AtomicU64; 2]; 2]);

impl Counters {
    fn add(&self, direction: Direction, volume: Volume) {
        let [bytes, records] = &self.0[direction as usize];
        bytes.fetch_add(volume.bytes, Ordering::Relaxed);
        records.fetch_add(volume.records, Ordering::Relaxed);
    }

    fn read(&self, position: usize) -> u64 {
        self.0.as_flattened()[position].load(Ordering::Relaxed)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Traffic {
    total: Counters,
    topics: RwLock<BTreeMap<Arc<str>, Counters>>,
    others: Counters,
    follower_bytes: AtomicU64,
    redirects: AtomicU64,
}

impl Traffic {
    /// Only a topic that exists has a volume, so clients cannot make names up.
    pub(crate) fn add(&self, topic: &Arc<str>, direction: Direction, volume: Volume) {
        if volume == Volume::default() {
            return;
        }
        self.total.add(direction, volume);
        let topics = self.topics.read();
        if let Some(counters) =
            topics.get(topic).or((topics.len() >= MAX_TOPIC_SERIES).then_some(&self.others))
        {
            return counters.add(direction, volume);
        }
        drop(topics);
        let mut topics = self.topics.write();
        topics.entry(topic.clone()).or_default().add(direction, volume);
    }

    /// A consumer gets this many bytes from a follower. They count as [`Direction::Fetched`], too.
    pub(crate) fn add_from_follower(&self, bytes: u64) {
        self.follower_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// A leader sends a consumer to a follower.
    pub(crate) fn add_redirect(&self) {
        self.redirects.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn add_totals(&self, page: &mut MetricsText) {
        let metrics = [
            (
                "flotilla_produced_bytes_total",
                "Bytes of record batches that were produced to this broker and committed.",
            ),
            ("flotilla_produced_records_total", "Records that were produced to this broker and committed."),
            (
                "flotilla_fetched_bytes_total",
                "Bytes of record batches that consumers fetched from this broker.",
            ),
            ("flotilla_fetched_records_total", "Records that consumers fetched from this broker."),
        ];
        for (position, (name, help)) in metrics.into_iter().enumerate() {
            page.counter(name, help, self.total.read(position));
        }
        page.counter(
            "flotilla_follower_fetched_bytes_total",
            "Bytes of record batches that consumers fetched from follower replicas on this broker.",
            self.follower_bytes.load(Ordering::Relaxed),
        );
        page.counter(
            "flotilla_follower_redirects_total",
            "Times that this broker, as a leader, redirected a consumer to a follower in the consumer's rack.",
            self.redirects.load(Ordering::Relaxed),
        );
    }

    /// Forgets the topics that are deleted, and adds those of the others that are shown.
    pub(crate) fn add_topics(
        &self,
        page: &mut MetricsText,
        exists: impl Fn(&str) -> bool,
        is_shown: impl Fn(&str) -> bool,
    ) {
        let read = |counters: &Counters| [0, 1, 2, 3].map(|position| counters.read(position));
        let mut topics: Vec<(Arc<str>, [u64; 4])> = {
            let topics = self.topics.read();
            topics.iter().map(|(name, counters)| (name.clone(), read(counters))).collect()
        };

        for (deleted, _) in topics.extract_if(.., |(name, _)| !exists(name)) {
            self.topics.write().remove(&deleted);
        }
        topics.retain(|(name, _)| is_shown(name));
        topics
            .extend(Some((OTHER_TOPICS.into(), read(&self.others))).filter(|(_, counts)| *counts != [0; 4]));

        let metrics = [
            (
                "flotilla_topic_produced_bytes_total",
                "Bytes of record batches that were produced to this broker and committed, by topic.",
            ),
            (
                "flotilla_topic_produced_records_total",
                "Records that were produced to this broker and committed, by topic.",
            ),
            (
                "flotilla_topic_fetched_bytes_total",
                "Bytes of record batches that consumers fetched from this broker, by topic.",
            ),
            (
                "flotilla_topic_fetched_records_total",
                "Records that consumers fetched from this broker, by topic.",
            ),
        ];

        for (position, (name, help)) in metrics.into_iter().enumerate() {
            page.counters(
                (name, "topic"),
                help,
                topics.iter().map(|(topic, counts)| (&**topic, counts[position])),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_beyond_the_bound_share_a_series_until_others_are_deleted() {
        let traffic = Traffic::default();
        let produce = |topic: usize| {
            traffic.add(&format!("t{topic}").into(), Direction::Produced, Volume { bytes: 9, records: 2 })
        };
        let series = |exists: fn(&str) -> bool| {
            let mut page = MetricsText::default();
            traffic.add_topics(&mut page, exists, |topic| topic != "t1");
            let lines = page
                .as_str()
                .lines()
                .filter_map(|line| line.strip_prefix("flotilla_topic_produced_records_total"));
            lines.map(str::to_owned).collect::<Vec<_>>()
        };
        (0..MAX_TOPIC_SERIES + 3).for_each(produce);
        let all = series(|_| true);
        assert_eq!(
            (all.len(), all[MAX_TOPIC_SERIES - 1].as_str()),
            (MAX_TOPIC_SERIES, r#"{topic="(other)"} 6"#)
        );
        series(|_| false);
        produce(5000);
        assert_eq!(series(|_| true), [r#"{topic="t5000"} 2"#, r#"{topic="(other)"} 6"#]);
    }
}
