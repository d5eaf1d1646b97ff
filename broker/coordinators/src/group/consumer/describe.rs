//! A group, as operators see it.

use broker_core::service::group::*;
use manager_metadata::{PartitionId, TopicId};

use super::group::Group;
use super::members::Member;
use crate::group::view::ClusterView;

impl Group {
    fn state(&self) -> GroupState {
        // Targets are not replicated. Until a new coordinator has computed them, the stored members decide the state.
        let is_inherited = self.assigning.is_inherited;
        let has_arrived = |Member { stored, target, .. }: &Member| {
            let has_target = target.as_deref().map_or(is_inherited, |it| stored.assigned.keys().eq(it));
            has_target && stored.epoch == self.epoch && stored.revoking.is_empty() && !stored.is_away
        };

        if self.members.is_empty() {
            GroupState::Empty
        } else if !is_inherited && !self.has_target() {
            GroupState::Assigning
        } else if self.members.iter().all(|(_, member)| has_arrived(member)) {
            GroupState::Stable
        } else {
            GroupState::Reconciling
        }
    }

    pub(super) fn listed(&self) -> ListedGroup {
        ListedGroup {
            group: self.name.clone(),
            group_type: GroupType::Consumer,
            protocol_type: Some(ProtocolType::new(ProtocolType::CONSUMER)),
            state: self.state(),
        }
    }

    pub(super) fn describe(&self, view: &dyn ClusterView) -> ConsumerGroupDescription {
        let members = self.members.iter().map(|(id, Member { stored, target, .. })| {
            let assignment = by_topic(stored.assigned.keys(), view);
            ConsumerDescription {
                member: id.clone(),
                instance: stored.instance.clone(),
                rack: stored.rack.clone(),
                epoch: (!stored.is_away).then_some(stored.epoch),
                client: ClientInfo { id: stored.client_id.clone(), host: stored.client_host.clone() },
                topics: stored.subscription.topics.clone(),
                pattern: stored.subscription.pattern.clone(),
                target: target.as_ref().map_or_else(|| assignment.clone(), |it| by_topic(it.iter(), view)),
                assignment,
                is_classic: stored.classic.is_some(),
            }
        });

        let state = self.state();
        let epoch = self.epoch;
        let assignor = self.assignor();
        ConsumerGroupDescription { state, epoch, assignor, members: members.collect() }
    }
}

/// Sorted partitions with the names of their topics. Those of unknown topics are left out.
pub(super) fn by_topic<'a>(
    partitions: impl Iterator<Item = &'a (TopicId, PartitionId)>,
    view: &dyn ClusterView,
) -> Vec<TopicPartitions> {
    let partitions: Vec<_> = partitions.collect();
    let topics = partitions.chunk_by(|a, b| a.0 == b.0).filter_map(|chunk| {
        let topic = view.topic_with_id(chunk[0].0)?.topic;
        Some(TopicPartitions { topic, partitions: chunk.iter().map(|(_, partition)| *partition).collect() })
    });
    topics.collect()
}
