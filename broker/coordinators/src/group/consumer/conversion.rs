//! Turns the members of a stable classic group into members of a group of the consumer protocol. They keep their
//! partitions, and their generation becomes their epoch.

use broker_core::service::group::{GroupError, MemberId, PartitionSet};
use manager_metadata::PartitionId;

use crate::group::store::{ClassicProtocol, MemberSubscription, StoredConsumer, StoredGeneration};
use crate::group::subscription;
use crate::group::view::ClusterView;

const UNREADABLE: GroupError = GroupError::NotConvertible("a subscription or an assignment cannot be read");

/// librdkafka copies the user data of this assignor's subscriptions into the assignments, where nothing reads it.
const COOPERATIVE_STICKY: &str = "cooperative-sticky";

/// The members of `classic`.
///
/// # Errors
/// [`GroupError::NotConvertible`], and [`GroupError::Loading`] if they have partitions of a topic that `view` lacks.
pub(super) fn members(
    classic: &StoredGeneration,
    view: &dyn ClusterView,
) -> Result<Vec<(MemberId, StoredConsumer)>, GroupError> {
    let Some(membership) = &classic.membership else { return Ok(Vec::new()) };

    let epoch = classic.generation;
    let mut members = Vec::new();
    let mut held = PartitionSet::new();
    for member in &membership.members {
        let subscribed = subscription::subscribed(&member.metadata).ok_or(UNREADABLE)?;

        let mut assigned = Vec::new();
        // The leader need not name a member that gets nothing.
        if !member.assignment.is_empty() {
            assigned = subscription::assigned(&member.assignment).ok_or(UNREADABLE)?;
            let user_data = subscription::user_data(&member.assignment).ok_or(UNREADABLE)?;
            if !user_data.is_empty() && membership.protocol.as_str() != COOPERATIVE_STICKY {
                return Err(GroupError::NotConvertible(
                    "the group's assignor sends custom user data to the members",
                ));
            }
        }

        if assigned.iter().any(|(topic, numbers)| !numbers.is_empty() && view.topic_named(topic).is_none()) {
            return Err(GroupError::Loading);
        }
        let assigned = with_ids(&assigned, view);
        if !assigned.iter().all(|partition| held.insert(*partition)) {
            return Err(GroupError::NotConvertible(
                "the group's assignor assigns a partition to several members",
            ));
        }

        let topics = subscribed.topics.iter().map(|topic| (*topic).to_owned()).collect();
        let stored = StoredConsumer {
            instance: member.instance.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rack: subscribed.rack.map(str::to_owned),
            session_timeout: member.session_timeout,
            rebalance_timeout: member.rebalance_timeout,
            subscription: MemberSubscription { topics, ..MemberSubscription::default() },
            classic: Some(ClassicProtocol { name: membership.protocol.clone(), version: subscribed.version }),
            epoch,
            previous_epoch: epoch,
            assigned: assigned.into_iter().map(|partition| (partition, epoch)).collect(),
            ..StoredConsumer::default()
        };
        members.push((member.id.clone(), stored, with_ids(&subscribed.owned, view)));
    }

    // Between the two rounds of a cooperative rebalance, a member still uses partitions that are not assigned.
    let members = members.into_iter().map(|(id, stored, owned)| {
        let revoking = owned.into_iter().filter(|partition| held.insert(*partition));
        (id, StoredConsumer { revoking: revoking.map(|partition| (partition, epoch)).collect(), ..stored })
    });
    Ok(members.collect())
}

/// The partitions of the topics that `view` knows.
pub(super) fn with_ids(topics: &[(&str, Vec<i32>)], view: &dyn ClusterView) -> PartitionSet {
    let known = topics.iter().filter_map(|(name, numbers)| Some((view.topic_named(name)?.topic.id, numbers)));
    let partitions = known.flat_map(|(id, numbers)| {
        numbers.iter().filter_map(move |number| Some((id, PartitionId::from_kafka(*number)?)))
    });
    partitions.collect()
}
