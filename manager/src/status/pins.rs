//! What the status and the dry run say about pinned partitions.

use std::collections::BTreeSet;

use flotilla_ops::table::count;
use manager_metadata::finding::Reader;
use manager_metadata::{Metadata, Replicas, Topic, TopicName};

use super::notices::names;
use super::racks;
use super::view::ClusterView;

/// How many pinned topics a text names.
const MAX_PINNED: usize = 20;

pub(super) fn notices(view: &ClusterView) -> impl Iterator<Item = String> {
    let notices = [overridden(&view.metadata, &view.reader), unbalanced(view, &racks::pinned_topics(view))];

    notices.into_iter().flatten()
}

/// The pins that hold brokers which their users never chose.
fn overridden(metadata: &Metadata, reader: &Reader) -> Option<String> {
    let mut pins = metadata.overridden_pins();
    let (group, chosen) = pins.next()?;
    let (topic, id) = metadata.partition_of(group)?;
    let others = match pins.count() {
        0 => String::new(),
        others => format!(", and replicas of {}", count(others, "other pinned partition")),
    };

    Some(format!(
        "the managers have replaced a replica of {}/{id}{others}. {0}/{id} is pinned to brokers {}, although you chose \
         brokers {}. To keep or change the brokers, reassign the partition. To let the managers choose: flotilla topic \
         alter {0} --unpin",
        reader.topic_name(topic.name.as_str()),
        list(&metadata.partition(group)?.replicas),
        list(chosen)
    ))
}

/// The topics whose pins prevent a move, without those that have a more urgent notice.
fn unbalanced(view: &ClusterView, in_one_rack: &[&Topic]) -> Option<String> {
    let reported: BTreeSet<&TopicName> = in_one_rack.iter().map(|topic| &topic.name).collect();
    let pinned = view.reassignment.iter().flat_map(|reassignment| &reassignment.pinned);
    let topics = pinned.filter(|name| !reported.contains(name));
    let topics = topics.filter_map(|name| view.metadata.topic(name.as_str())).map(|topic| &**topic);

    Some(format!(
        "these topics are not balanced, because their partitions are pinned to brokers: {}. To let the managers move \
         them: flotilla topic alter NAME --unpin",
        names(topics, MAX_PINNED, &view.reader)?
    ))
}

/// For example `[1, 2, 3]`.
fn list(replicas: &Replicas) -> String {
    let brokers: Vec<String> = replicas.as_slice().iter().map(ToString::to_string).collect();
    format!("[{}]", brokers.join(", "))
}
