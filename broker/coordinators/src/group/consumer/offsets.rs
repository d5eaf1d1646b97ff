//! The rules for OffsetCommit, TxnOffsetCommit, OffsetFetch and OffsetDelete.

use std::collections::BTreeSet;

use broker_core::service::group::{
    CommitOffsets, Generation, GroupError, GroupTopic, MemberId, TopicPartitions,
};
use manager_metadata::{TopicId, TopicName};

use super::group::Group;
use crate::group::view::ClusterView;

impl Group {
    /// Removes the offsets from a commit that belong to a deleted topic and would be applied to a new topic of the same
    /// name.
    ///
    /// A commit identifies topics by name, and the deleted topic's name is no longer known. However, a member gets no
    /// new partition while it still has one to revoke. An offset is therefore dropped if the member subscribes to the
    /// topic and does not hold the partition, but holds the partition with the same number in a deleted topic.
    pub(in crate::group) fn drop_offsets_of_predecessors(
        &self,
        request: &mut CommitOffsets,
        view: &dyn ClusterView,
    ) {
        let Some(member) = request.member.as_ref().and_then(|id| self.members.get(id)) else { return };
        let member = &*member.stored;
        let holds =
            |partition| member.assigned.contains_key(&partition) || member.revoking.contains_key(&partition);
        let is_deleted = |topic: TopicId| view.topic_with_id(topic).is_none();

        let mut of_deleted = None;
        for offsets in &mut request.topics {
            let GroupTopic { id, name } = &offsets.topic;
            if member.subscription.pattern.is_none() && !member.subscription.topics.contains(name.as_str()) {
                continue;
            }

            offsets.partitions.retain(|(partition, _)| {
                let find = || {
                    member
                        .held()
                        .filter(|(topic, _)| is_deleted(*topic))
                        .map(|(_, it)| *it)
                        .collect::<BTreeSet<_>>()
                };
                holds((*id, *partition)) || !of_deleted.get_or_insert_with(find).contains(partition)
            });
        }
    }

    /// Checks that the client may commit offsets. If the group has members, commits are accepted only from them and
    /// from transactions that identify no member.
    ///
    /// A commit may race with the heartbeat that delivers a new epoch. An earlier epoch is therefore accepted for the
    /// partitions that the member has held since that epoch (KIP-1251).
    pub(in crate::group) fn check_commit(
        &self,
        request: &CommitOffsets,
        is_transactional: bool,
    ) -> Result<(), GroupError> {
        let is_anonymous = request.member.is_none() && request.instance.is_none();
        if request.generation.is_none() && (self.members.is_empty() || is_transactional && is_anonymous) {
            return Ok(());
        }

        let id = request.member.as_ref().ok_or(GroupError::UnknownMember)?;
        let member = &self.members.check(id, request.instance.as_ref())?.stored;

        let has_since = |epoch, partition| {
            let since = member.assigned.get(&partition).or_else(|| member.revoking.get(&partition));
            since.is_some_and(|since| *since <= epoch)
        };
        let mut partitions = request.topics.iter().flat_map(|offsets| {
            offsets.partitions.iter().map(|(partition, _)| (offsets.topic.id, *partition))
        });

        match request.generation.filter(|_| !member.is_away) {
            Some(epoch) if epoch == member.epoch => Ok(()),
            Some(epoch) if epoch < member.epoch && partitions.all(|it| has_since(epoch, it)) => Ok(()),
            // Classic consumers do not understand `StaleMemberEpoch`.
            _ if member.classic.is_some() => Err(GroupError::IllegalGeneration),
            _ => Err(GroupError::StaleMemberEpoch),
        }
    }

    pub(in crate::group) fn check_fetch(
        &self,
        id: &MemberId,
        epoch: Option<Generation>,
    ) -> Result<(), GroupError> {
        let member = &self.members.check(id, None)?.stored;
        if epoch == Some(member.epoch) { Ok(()) } else { Err(GroupError::StaleMemberEpoch) }
    }

    /// Takes the topics that the group still reads out of a request to delete offsets, and returns their names.
    pub(in crate::group) fn keep_subscribed(&self, topics: &mut Vec<TopicPartitions>) -> Vec<TopicName> {
        let subscriptions = self.members.iter().map(|(_, member)| &member.stored.subscription);
        let named: BTreeSet<&str> = subscriptions.flat_map(|it| &it.topics).map(String::as_str).collect();

        // A pattern that the assignor has not seen yet may match anything.
        let has_patterns = !self.members.patterns().is_empty();
        let has_target = self.has_target();
        let is_read = |topic: &GroupTopic| {
            named.contains(topic.name.as_str())
                || has_patterns && (!has_target || self.assigning.topics.contains(&topic.id))
        };

        topics.extract_if(.., |it| is_read(&it.topic)).map(|it| it.topic.name).collect()
    }
}
