//! The partitions that have several replicas in one rack, although the cluster has a better place.

use manager_metadata::racks::Racks;
use manager_metadata::{BrokerId, Partition, Topic};

use super::notices::names;
use super::view::ClusterView;

/// How many topics a notice names.
const MAX_NAMED: usize = 20;

pub(super) fn notices(view: &ClusterView) -> impl Iterator<Item = String> {
    let pinned = pinned_topics(view);
    let mut others = crowded_topics(view);
    others.retain(|topic| pinned.binary_search_by_key(&&topic.name, |it| &it.name).is_err());

    let pinned = names(pinned.into_iter(), MAX_NAMED, &view.reader).map(|names| {
        format!(
            "these topics have a pinned partition with several replicas in one rack, so the loss of that rack can make \
             the partition unavailable: {names}. To let the managers move a replica to another rack: flotilla topic \
             alter NAME --unpin"
        )
    });
    let others = names(others.into_iter(), MAX_NAMED, &view.reader).map(|names| {
        format!(
            "these topics have a partition with several replicas in one rack, so the loss of that rack can make the \
             partition unavailable: {names}. The managers spread the replicas once every broker has a rack, the other \
             racks have space, and no broker is down or draining. Start or decommission the brokers that are down"
        )
    });
    pinned.into_iter().chain(others)
}

/// The topics with a pinned partition that a fit broker could spread over more racks, sorted by name.
pub(super) fn pinned_topics(view: &ClusterView) -> Vec<&Topic> {
    let metadata = &*view.metadata;
    let racks = metadata.racks();
    let is_target = |broker: &BrokerId| metadata.fitness(*broker).is_fit() && !view.full.contains(broker);
    let brokers = metadata.brokers().map(|broker| broker.id());
    let targets: Vec<BrokerId> = brokers.filter(|id| view.live.contains(id)).filter(is_target).collect();

    topics_with(view, |partition| {
        metadata.is_pinned(partition.group) && could_separate(&racks, partition.replicas.as_slice(), &targets)
    })
}

/// The topics with a partition that any registered broker could spread over more racks, even one that is down.
fn crowded_topics(view: &ClusterView) -> Vec<&Topic> {
    let metadata = &*view.metadata;
    let racks = metadata.racks();
    let targets: Vec<BrokerId> = metadata.brokers().map(|broker| broker.id()).collect();

    topics_with(view, |partition| {
        // The original replicas vote until a move ends.
        let voters = metadata.transition(partition.group).map_or(&partition.replicas, |it| it.original);
        could_separate(&racks, voters.as_slice(), &targets)
    })
}

fn topics_with(view: &ClusterView, holds: impl Fn(&Partition) -> bool) -> Vec<&Topic> {
    let topics = view.metadata.topics().map(|topic| &**topic);
    topics.filter(|topic| topic.partitions.iter().any(&holds)).collect()
}

/// Whether one of the `targets` could take a replica from the rack that has the most.
fn could_separate(racks: &Racks, replicas: &[BrokerId], targets: &[BrokerId]) -> bool {
    let neighbours = |broker: &BrokerId| racks.count(racks.of(*broker), replicas.iter().copied());
    let most = replicas.iter().map(neighbours).max().unwrap_or(0);

    most > 1 && targets.iter().any(|to| !replicas.contains(to) && neighbours(to) + 1 < most)
}
