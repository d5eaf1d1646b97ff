//! Decides which partitions go back to the source, and creates those that the source lacks.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use broker_client::admin::NewTopic;
use broker_client::{ErrorKind, TopicPartition};
use broker_core::record::Isolation;

use crate::configs::LOCAL;
use crate::inventory::{Inventory, Topic};
use crate::link::{Error, Link};
use crate::origin::Origin;
use crate::reader::LEADER_RETRY;
use crate::report::{Kind, Report};

/// The configs that a new topic gets at the source. Every version of Kafka has them.
const PORTABLE: [&str; 7] = [
    "cleanup.policy",
    "delete.retention.ms",
    "max.message.bytes",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
    "segment.ms",
];

/// A partition of the destination whose records and positions go back.
pub(super) struct Returning {
    pub(super) partition: TopicPartition,
    /// The topic in the destination, and at the source.
    pub(super) topic: Arc<Topic>,
    pub(super) at_source: Option<Arc<Topic>>,
    /// Whether the source has the partition.
    pub(super) exists: bool,
    /// Whether the topic is still read-only, so that only groups go back.
    pub(super) is_linked: bool,
    /// Where the link has ended. Both clusters have the same offsets before that.
    pub(super) cutover: i64,
    /// The committed offsets to copy.
    pub(super) offsets: Range<i64>,
}

impl Returning {
    /// Whether the source replaces the timestamps of the records that it receives.
    pub(super) fn loses_timestamps(&self) -> bool {
        let config = self.at_source.as_ref().and_then(|topic| topic.configs.get("message.timestamp.type"));
        config.is_some_and(|config| config.value == "LogAppendTime")
    }
}

impl Link {
    pub(super) async fn returning(&self, report: &mut Report) -> Result<Vec<Returning>, Error> {
        let (source, destination) = self.inventories().await?;
        let topics = choose(&source, destination, report);
        let all: Vec<_> = topics.iter().flat_map(|(name, topic)| topic.partitions(name)).collect();
        let states = self.destination.link_states(&all).await.complete().map_err(Error::Destination)?;
        let bounds = self
            .destination
            .bounds(&all, Isolation::ReadCommitted)
            .await
            .complete()
            .map_err(Error::Destination)?;

        let mut returning = Vec::new();
        for (name, topic) in topics {
            let topic = Arc::new(topic);
            let at_source = source.topics.get(&name).cloned().map(Arc::new);
            let is_linked = topic.source().is_some();
            let first = returning.len();

            for partition in topic.partitions(&name) {
                let cutover = states[&partition].map_or(0, |state| state.end.as_i64());
                let bounds = bounds[&partition];
                if bounds.start > cutover && !is_linked {
                    let text = format!(
                        "{name}/{}: the destination cluster has deleted the offsets {cutover} to {}, which were written after the cutover",
                        partition.1,
                        bounds.start - 1
                    );
                    report.add(Kind::Missed, &name, text);
                }

                returning.push(Returning {
                    exists: at_source.as_ref().is_some_and(|topic| partition.1 < topic.partitions),
                    offsets: if is_linked { cutover..cutover } else { cutover.max(bounds.start)..bounds.end },
                    topic: topic.clone(),
                    at_source: at_source.clone(),
                    partition,
                    is_linked,
                    cutover,
                });
            }

            if returning[first..].iter().any(|it| it.loses_timestamps() && !it.offsets.is_empty()) {
                report.warnings.push(format!(
                    "topic '{name}' uses LogAppendTime at the source, so the records that are copied back get new timestamps"
                ));
            }
        }
        Ok(returning)
    }

    /// Creates the topics and the partitions that were added in the destination, and waits until the source lists them.
    pub(super) async fn create_at_source(&self, partitions: &mut [Returning]) -> Result<(), Error> {
        let controller = Inventory::read(&self.source, &self.topics).await.map_err(Error::Source)?.controller;
        let admin =
            if controller.0 >= 0 { self.source.with_controller(controller) } else { self.source.clone() };
        let absent: BTreeMap<String, &Returning> =
            partitions.iter().filter(|it| !it.exists).map(|it| (it.partition.0.clone(), it)).collect();

        for (name, it) in &absent {
            let created = match it.at_source {
                Some(_) => admin.create_partitions(name, it.topic.partitions).await,
                None => admin.create_topic(new_topic(name, &it.topic)).await.map(drop),
            };
            created.map_err(|error| Error::NotCreated { topic: name.clone(), error })?;
        }

        let list = async || {
            let found = Inventory::read(&self.source, &self.topics).await?;
            let is_listed = |(name, it): &(&String, &&Returning)| {
                found.topics.get(*name).is_some_and(|topic| topic.partitions >= it.topic.partitions)
            };
            match absent.iter().find(|it| !is_listed(it)) {
                Some((name, it)) => {
                    Err(ErrorKind::NoLeader { topic: name.clone(), partition: it.partition.1 }.into())
                }
                None => Ok::<_, broker_client::Error>(found),
            }
        };
        let found = LEADER_RETRY.run_idempotent(list).await.map_err(Error::Source)?;

        for it in partitions.iter_mut().filter(|it| !it.exists) {
            it.at_source = found.topics.get(&it.partition.0).cloned().map(Arc::new);
            it.exists = true;
        }
        Ok(())
    }
}

/// The copies of this source, and the topics that were created in the destination.
fn choose(source: &Inventory, destination: Inventory, report: &mut Report) -> BTreeMap<String, Topic> {
    for (name, error) in &destination.unknown {
        report.add(
            Kind::Missing,
            name,
            format!("cannot describe topic '{name}' in the destination cluster: {error}"),
        );
    }

    let mut chosen = BTreeMap::new();
    for (name, topic) in destination.topics {
        let at_source = source.topics.get(&name);
        match (Origin::of(&topic), source.unknown.get(&name)) {
            (Some(origin), _) if origin.cluster != source.cluster => {
                report.warnings.push(format!(
                    "topic '{name}' is not copied back, because it came from another cluster, {}",
                    origin.cluster
                ));
            }
            (_, Some(error)) => report.add(
                Kind::Missing,
                &name,
                format!("cannot describe topic '{name}' in the source cluster: {error}"),
            ),
            (Some(origin), _) if at_source.is_none_or(|it| !origin.is_of(&source.cluster, it.id)) => {
                let text = format!(
                    "topic '{name}' cannot be copied back: it was deleted or recreated at the source, or is hidden from \
                     the link's user"
                );
                report.add(Kind::Gone, &name, text);
            }
            _ => {
                if at_source.is_none() {
                    warn_of_new_topic(&name, &topic, report);
                }
                chosen.insert(name, topic);
            }
        }
    }
    chosen
}

fn warn_of_new_topic(name: &str, topic: &Topic, report: &mut Report) {
    let is_lost = |name: &&String| !PORTABLE.contains(&name.as_str()) && !LOCAL.contains(&name.as_str());
    let lost: Vec<&str> = topic
        .configs
        .iter()
        .filter(|(_, it)| it.is_set)
        .map(|(name, _)| name)
        .filter(is_lost)
        .map(String::as_str)
        .collect();
    let without =
        if lost.is_empty() { String::new() } else { format!(", without the configs {}", lost.join(", ")) };
    report.warnings.push(format!("topic '{name}' is new, and is created at the source{without}"));
}

fn new_topic(name: &str, topic: &Topic) -> NewTopic {
    let configs = PORTABLE
        .iter()
        .filter_map(|name| Some(((*name).to_owned(), topic.configs.get(*name)?.value.clone())));
    NewTopic {
        name: name.to_owned(),
        partitions: Some(topic.partitions),
        replicas: None,
        configs: configs.collect(),
    }
}
