//! Lists for operators and the console: brokers, topics and partitions. No I/O.

use std::fmt;

use flotilla_ops::table::Table;
use manager_metadata::{Partition, PartitionId, Rack, Topic};
use serde::{Deserialize, Serialize};

use super::view::ClusterView;
use crate::status::{BrokerStatus, PartitionStatus, ReplicaHealth, Status, there};

/// The most items on a page.
pub const MAX_ITEMS: usize = 1_000;

/// One broker, with its addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerDetails {
    /// Its state and what it holds.
    #[serde(flatten)]
    pub status: BrokerStatus,
    /// `HOST:PORT` for Kafka clients.
    pub kafka: String,
    /// `HOST:PORT` for other nodes.
    pub peer: String,
    /// Where it runs. `None` if that is not known.
    pub rack: Option<String>,
    /// The highest feature level that it knows.
    pub feature_level: u16,
}

/// Topics in the order of their names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicPage {
    /// How many topics there are, on this page or not.
    pub count: usize,
    /// At most [`MAX_ITEMS`].
    pub topics: Vec<TopicSummary>,
    /// The name after which the next page begins. `None` on the last page.
    pub next: Option<String>,
}

/// One topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicSummary {
    /// Its name.
    pub name: String,
    /// How many partitions it has.
    pub partitions: usize,
    /// How many replicas its first partition has.
    pub replicas: usize,
    /// How many of its partitions have a leader and all their copies.
    pub whole: usize,
}

/// Partitions in the order of their topics and numbers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionPage {
    /// How many partitions there are, on this page or not.
    pub count: usize,
    /// At most [`MAX_ITEMS`].
    pub partitions: Vec<PartitionStatus>,
    /// `TOPIC/NUMBER` after which the next page begins. `None` on the last page.
    pub next: Option<String>,
}

/// Which part of a list to show.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Part {
    /// Only topics whose names begin with this.
    pub prefix: String,
    /// Only topics whose names contain this in any letter case. It is in lower case.
    pub contains: String,
    /// Only what comes after this: `next` of the last page.
    pub after: Option<String>,
    /// The most items. At least 1, and at most [`MAX_ITEMS`].
    pub limit: usize,
}

impl Part {
    /// The topics with the right names. Their names are sorted.
    fn topics<'a>(&'a self, view: &'a ClusterView) -> impl Iterator<Item = &'a Topic> {
        let topics = view.metadata.topics().map(|topic| &**topic);
        topics.filter(|topic| topic.name.as_str().starts_with(&self.prefix)).filter(|topic| {
            self.contains.is_empty() || topic.name.as_str().to_ascii_lowercase().contains(&self.contains)
        })
    }

    /// Takes one page of the items, and tells whether others follow.
    fn take<T, I>(&self, items: impl Iterator<Item = I>, show: impl Fn(I) -> T) -> (Vec<T>, bool) {
        let mut items = items.peekable();
        let limit = self.limit.clamp(1, MAX_ITEMS);
        let shown: Vec<T> = items.by_ref().take(limit).map(show).collect();
        (shown, items.peek().is_some())
    }
}

/// All brokers, by id.
pub fn brokers(view: &ClusterView) -> Vec<BrokerDetails> {
    let details =
        |(status, broker): (BrokerStatus, &std::sync::Arc<manager_metadata::Broker>)| BrokerDetails {
            status,
            kafka: broker.kafka.to_string(),
            peer: broker.peer.to_string(),
            rack: broker.rack.as_ref().map(Rack::to_string),
            feature_level: broker.knows.as_u16(),
        };
    Status::of(view).brokers.into_iter().zip(view.metadata.brokers()).map(details).collect()
}

/// One page of topics.
pub fn topics(view: &ClusterView, part: &Part) -> TopicPage {
    let there = there(view);
    let is_whole = |partition: &&Partition| ReplicaHealth::of(view, &there, partition).is_whole();
    let is_after = |topic: &&Topic| part.after.as_deref().is_none_or(|after| topic.name.as_str() > after);
    let (topics, has_more) = part.take(part.topics(view).filter(is_after), |topic| TopicSummary {
        name: topic.name.to_string(),
        partitions: topic.partitions.len(),
        replicas: topic.partitions.first().map_or(0, |partition| partition.replicas.as_slice().len()),
        whole: topic.partitions.iter().filter(is_whole).count(),
    });
    let next = topics.last().filter(|_| has_more).map(|last| last.name.clone());
    TopicPage { count: part.topics(view).count(), topics, next }
}

/// One page of partitions. `after` is `TOPIC/NUMBER`; anything else begins after that topic.
pub fn partitions(view: &ClusterView, part: &Part) -> PartitionPage {
    let (topic, number) =
        match part.after.as_deref().map(|after| after.rsplit_once('/').unwrap_or((after, ""))) {
            Some((topic, number)) => (topic, number.parse().map_or(u32::MAX, |number: u32| number)),
            None => ("", u32::MAX),
        };
    let all = part.topics(view).filter(|shown| shown.name.as_str() >= topic);
    let all = all.flat_map(|topic| topic.numbered().map(move |(id, partition)| (topic, id, partition)));
    let is_after =
        |(shown, id, _): &(&Topic, PartitionId, _)| shown.name.as_str() > topic || id.as_u32() > number;
    let there = there(view);
    let (partitions, has_more) = part.take(all.filter(is_after), |(topic, id, partition)| {
        ReplicaHealth::of(view, &there, partition).status(topic, id.as_u32())
    });
    let next =
        partitions.last().filter(|_| has_more).map(|last| format!("{}/{}", last.topic, last.partition));
    PartitionPage { count: part.topics(view).map(|topic| topic.partitions.len()).sum(), partitions, next }
}

/// Brokers as a table.
pub struct Brokers<'a>(pub &'a [BrokerDetails]);

impl fmt::Display for Brokers<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let heading = ["BROKER", "STATE", "RACK", "KAFKA", "PEERS", "PARTITIONS", "LEADS", "LEVEL"];
        let mut table = Table::new(heading);
        for BrokerDetails { status, kafka, peer, rack, feature_level } in self.0 {
            table.row([
                status.id.to_string(),
                status.shown_state(),
                rack.clone().unwrap_or_else(|| "-".to_owned()),
                kafka.clone(),
                peer.clone(),
                status.partitions.to_string(),
                status.leads.to_string(),
                feature_level.to_string(),
            ]);
        }
        write!(f, "{table}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::view::tests::cluster_view;

    fn part(after: Option<&str>, limit: usize) -> Part {
        Part { after: after.map(str::to_owned), limit, ..Part::default() }
    }

    #[test]
    fn the_pages_of_partitions_follow_each_other() {
        let view = cluster_view();
        let first = partitions(&view, &part(None, 1));
        assert_eq!((first.count, first.partitions[0].leader), (2, Some(2)));
        assert_eq!(first.next.as_deref(), Some("lines/0"));
        let second = partitions(&view, &part(first.next.as_deref(), 1));
        assert_eq!((second.partitions[0].partition, second.next), (1, None));
        assert!(partitions(&view, &part(Some("lines"), 9)).partitions.is_empty());
    }

    #[test]
    fn topics_are_listed_with_the_number_of_their_whole_partitions() {
        let page = topics(&cluster_view(), &Part { prefix: "li".to_owned(), ..part(None, 0) });
        let lines = TopicSummary { name: "lines".to_owned(), partitions: 2, replicas: 2, whole: 0 };
        assert_eq!(topics(&cluster_view(), &Part { contains: "ine".to_owned(), ..part(None, 0) }), page);
        assert_eq!((page.count, page.topics, page.next), (1, vec![lines], None));
        assert_eq!(topics(&cluster_view(), &Part { prefix: "x".to_owned(), ..part(None, 9) }).count, 0);
        assert!(topics(&cluster_view(), &part(Some("lines"), 9)).topics.is_empty());
    }

    #[test]
    fn brokers_are_listed_with_their_addresses() {
        let text = Brokers(&brokers(&cluster_view())).to_string();
        assert!(
            text.contains("     1  away   -     127.0.0.1:9092  127.0.0.1:7001           2      0      1"),
            "{text}"
        );
    }
}
