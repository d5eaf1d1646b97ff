//! How the topics of both clusters relate.

use std::collections::{BTreeMap, BTreeSet};

use broker_client::offsets::OffsetSpec;
use broker_client::{Client, TopicPartition};
use kafka_protocol::ResponseError;
use manager_metadata::configs::table::LINK_PROBLEMS;

use crate::groups::Ends;
use crate::inventory::{Inventory, TOPICS_AT_ONCE, Topic, has_cuts, is_flotilla};
use crate::link::{Error, Link};
use crate::origin::{Origin, Stage};
use crate::report::{Difference, Kind};

/// What to do about a topic that is in the way.
const REMEDY: &str =
    "Delete the topic in the destination cluster to copy it again, or exclude it with --exclude-topics";

/// A topic of the source, and its copy.
#[derive(Clone)]
pub(crate) struct Pair {
    pub(crate) source: Topic,
    pub(crate) copy: Topic,
}

/// A writable copy whose source has received nothing since the promotion.
#[derive(Clone)]
pub(crate) struct Promoted {
    pub(crate) pair: Pair,
    /// Where each partition of the source ends.
    pub(crate) ends: Ends,
    /// Whether its origin says that the promotion found no difference. Otherwise only a comparison can tell.
    pub(crate) is_verified: bool,
}

/// The chosen topics, by what a link must do with them.
#[derive(Default)]
pub(crate) struct TopicDiff {
    /// The id of the source.
    pub(crate) cluster: String,
    /// Whether the destination is Flotilla.
    pub(crate) is_flotilla: bool,
    /// Whether both clusters have feature level 15.
    pub(crate) has_cuts: bool,
    /// Whether any chosen topic of the destination is a promoted copy from this source.
    pub(crate) has_promoted: bool,
    /// They have no copy yet.
    pub(crate) absent: BTreeMap<String, Topic>,
    pub(crate) linked: BTreeMap<String, Pair>,
    pub(crate) promoted: BTreeMap<String, Promoted>,
    /// Copies whose topic was deleted at the source, or replaced.
    pub(crate) orphaned: BTreeMap<String, Topic>,
    /// Copies whose topic the link's user may no longer see.
    pub(crate) denied: BTreeMap<String, Topic>,
    /// Copies that get no more records, because anonymous clients could read them. They are in `unknown` too.
    pub(crate) withheld: BTreeMap<String, Topic>,
    /// Promoted topics that were deleted while this link ran. It does not copy them again.
    pub(crate) deleted: BTreeSet<String>,
    /// Why a topic of the destination is in the way.
    pub(crate) conflicts: BTreeMap<String, String>,
    /// Why a topic is left out for now, for example because it is not known to which of these classes it belongs.
    pub(crate) unknown: BTreeMap<String, String>,
    /// The topics of the destination that have the config `flotilla.link.problems`, apart from the copies of other clusters.
    pub(crate) reporting: BTreeSet<String>,
}

impl TopicDiff {
    /// The topics that are neither linked nor promoted.
    pub(crate) fn differences(&self) -> Vec<Difference> {
        let mut found = Vec::new();
        for name in self.absent.keys() {
            let text =
                format!("topic '{name}' has no copy in the destination cluster: start `flotilla link run`");
            found.push(Difference::new(Kind::Missing, name, text));
        }
        for (name, text) in self.conflicts.iter().chain(&self.unknown) {
            found.push(Difference::new(Kind::Missing, name, text.clone()));
        }
        for name in self.denied.keys() {
            let text = format!(
                "the link's user is not authorized to describe topic '{name}' at the source: grant Read and Describe"
            );
            found.push(Difference::new(Kind::Missing, name, text));
        }
        for name in self.orphaned.keys() {
            let text = format!("topic '{name}' was deleted or recreated at the source. {REMEDY}");
            found.push(Difference::new(Kind::Gone, name, text));
        }
        found
    }

    /// The topics whose records a link copies.
    pub(crate) fn copied_topics(&self) -> Vec<&str> {
        self.absent.keys().chain(self.linked.keys()).map(String::as_str).collect()
    }

    /// The partitions that both a linked topic and its source have.
    pub(crate) fn linked_partitions(&self) -> Vec<TopicPartition> {
        let shared = self.linked.iter().flat_map(|(name, Pair { source, copy })| {
            if source.partitions < copy.partitions { source.partitions(name) } else { copy.partitions(name) }
        });
        shared.collect()
    }

    /// Whether a linked topic gets cuts. The cuts of a source know nothing of a topic that is itself an unfinished
    /// copy.
    pub(crate) fn has_cuts_of(&self, name: &str) -> bool {
        self.has_cuts && self.linked.get(name).is_some_and(|pair| pair.source.source().is_none())
    }

    /// Whether the link will never copy this topic unless someone acts. The status names such a topic, and neither
    /// positions nor cuts wait for it.
    pub(crate) fn is_left_out(&self, name: &str) -> bool {
        self.conflicts.contains_key(name) || self.orphaned.contains_key(name) || self.deleted.contains(name)
    }

    fn add_conflict(&mut self, name: &str, why: &str) {
        self.conflicts.insert(name.to_owned(), format!("topic '{name}' {why}. {REMEDY}"));
    }
}

impl Link {
    pub(crate) async fn diff(&self) -> Result<TopicDiff, Error> {
        let (source, mut destination) = self.inventories().await?;
        let is_flotilla = is_flotilla(&self.destination).await.map_err(Error::Destination)?;
        let has_cuts = has_cuts(&self.destination).await.map_err(Error::Destination)?
            && has_cuts(&self.source).await.map_err(Error::Source)?;
        let mut diff = TopicDiff { cluster: source.cluster, is_flotilla, has_cuts, ..TopicDiff::default() };

        for (name, topic) in &destination.topics {
            let is_foreign = topic.source().is_some_and(|(cluster, _)| cluster != diff.cluster);
            if topic.config(&LINK_PROBLEMS).is_some() && !is_foreign {
                diff.reporting.insert(name.clone());
            }
            diff.has_promoted |= topic.source().is_none()
                && Origin::of(topic).is_some_and(|origin| origin.cluster == diff.cluster);
        }
        for (cluster, unknown) in [("source", &source.unknown), ("destination", &destination.unknown)] {
            for (name, error) in unknown {
                diff.unknown.insert(
                    name.clone(),
                    format!("cannot describe topic '{name}' in the {cluster} cluster: {error}"),
                );
            }
        }
        destination.topics.retain(|name, _| !diff.unknown.contains_key(name));

        let mut writable = BTreeMap::new();
        for (name, topic) in source.topics {
            let Some(copy) = destination.topics.remove(&name) else {
                if !diff.unknown.contains_key(&name) {
                    diff.absent.insert(name, topic);
                }
                continue;
            };

            let is_linked = copy.source().is_some();
            match Origin::of(&copy) {
                _ if is_linked && Origin::is_of_restore(&copy) => {
                    diff.add_conflict(&name, "belongs to an unfinished restore")
                }
                Some(origin) if origin.cluster != diff.cluster => {
                    let verb = if is_linked { "is linked to" } else { "was copied from" };
                    diff.add_conflict(&name, &format!("{verb} another cluster, {}", origin.cluster));
                }
                Some(origin) if !origin.is_of(&diff.cluster, topic.id) && is_linked => {
                    drop(diff.orphaned.insert(name, copy))
                }
                Some(origin) if !origin.is_of(&diff.cluster, topic.id) => {
                    diff.add_conflict(
                        &name,
                        "was promoted earlier, and has since been recreated at the source",
                    );
                }
                _ if is_linked => drop(diff.linked.insert(name, Pair { source: topic, copy })),
                _ => drop(writable.insert(name, Pair { source: topic, copy })),
            }
        }

        destination
            .topics
            .retain(|_, copy| copy.source().is_some_and(|(cluster, _)| cluster == diff.cluster));
        destination.topics.retain(|_, copy| !Origin::is_of_restore(copy));
        self.add_unlisted(destination.topics, &mut diff).await?;
        self.add_writable(writable, &mut diff).await;
        Ok(diff)
    }

    /// The chosen topics of the source and of the destination.
    pub(crate) async fn inventories(&self) -> Result<(Inventory, Inventory), Error> {
        let destination =
            Inventory::read(&self.destination, &self.topics).await.map_err(Error::Destination)?;
        let source = Inventory::read(&self.source, &self.topics).await.map_err(Error::Source)?;
        if source.cluster == destination.cluster {
            return Err(Error::SameCluster);
        }
        Ok((source, destination))
    }

    /// Adds the copies whose topics the source does not list. It also omits the topics that the user may not describe.
    async fn add_unlisted(&self, copies: BTreeMap<String, Topic>, diff: &mut TopicDiff) -> Result<(), Error> {
        let names: Vec<&str> = copies.keys().map(String::as_str).collect();
        let errors = topic_errors(&self.source, &names).await.map_err(Error::Source)?;

        for (name, copy) in copies {
            match errors.get(&name) {
                Some(ResponseError::UnknownTopicOrPartition) => drop(diff.orphaned.insert(name, copy)),
                Some(ResponseError::TopicAuthorizationFailed) => drop(diff.denied.insert(name, copy)),
                _ => {
                    let text = format!(
                        "the brokers of the source cluster disagree on whether topic '{name}' exists"
                    );
                    diff.unknown.insert(name, text);
                }
            }
        }
        Ok(())
    }

    /// Adds the topics that exist in the destination and are not linked. Their partitions remember where a copy ended.
    async fn add_writable(&self, writable: BTreeMap<String, Pair>, diff: &mut TopicDiff) {
        let of_source: Vec<_> =
            writable.iter().flat_map(|(name, pair)| pair.source.partitions(name)).collect();
        let of_copies: Vec<_> = writable.iter().flat_map(|(name, pair)| pair.copy.partitions(name)).collect();
        let source_ends = self.source.offsets(&of_source, OffsetSpec::End).await.known;
        let states = self.destination.link_states(&of_copies).await.known;

        for (name, pair) in writable {
            let origin = Origin::recorded(&pair.copy);
            let copies = pair.copy.partitions(&name);
            let sources = pair.source.partitions(&name);
            if !(copies.iter().all(|at| states.contains_key(at))
                && sources.iter().all(|at| source_ends.contains_key(at)))
            {
                let text = format!("topic '{name}' exists in both clusters, and a partition has no leader");
                diff.unknown.insert(name, text);
                continue;
            }

            let copied = |at: &TopicPartition| Some(states.get(at)?.unwrap_or_default().end.as_i64());
            let changed = sources.iter().find(|at| copied(at) != source_ends.get(at).copied());
            if origin.is_none() && copies.iter().all(|at| states[at].is_none()) {
                diff.add_conflict(&name, "exists in the destination cluster and is not linked");
            } else if let Some(at @ (_, number)) = changed {
                let since = match copied(at) {
                    Some(end) if end < source_ends[at] => {
                        format!("has records that were never copied, starting at offset {end}")
                    }
                    Some(end) => format!("now ends before offset {end}, where the copy ended"),
                    None => "is new".to_owned(),
                };
                diff.add_conflict(
                    &name,
                    &format!(
                        "was promoted or restored earlier, and partition {number} of the source {since}"
                    ),
                );
            } else {
                let ends = sources.into_iter().map(|at| (at.clone(), source_ends[&at])).collect();
                let is_verified = origin.is_some_and(|origin| origin.stage == Stage::Promoted);
                diff.promoted.insert(name, Promoted { pair, ends, is_verified });
            }
        }
    }
}

/// Asks for topics by their names. Returns the error of each topic that has one.
pub(crate) async fn topic_errors(
    client: &Client,
    names: &[&str],
) -> Result<BTreeMap<String, ResponseError>, broker_client::Error> {
    let mut errors = BTreeMap::new();
    for part in names.chunks(TOPICS_AT_ONCE) {
        for topic in client.metadata(Some(part)).await?.topics {
            errors.extend(
                topic.name.map(|name| name.to_string()).zip(ResponseError::try_from_code(topic.error_code)),
            );
        }
    }
    Ok(errors)
}
