//! The rules for OffsetCommit, TxnOffsetCommit and OffsetDelete.

use std::collections::BTreeSet;

use broker_core::service::group::{CommitOffsets, GroupError, MemberId, ProtocolType, TopicPartitions};
use manager_metadata::TopicName;

use super::group::{Group, Phase, Turn};
use super::member::Member;
use crate::group::subscription;

impl Group {
    /// Checks that the client may commit offsets. If the group has members, only they may.
    ///
    /// During a rebalance a member still commits what it has read until then.
    ///
    /// # Errors
    /// If it may not.
    pub(super) fn check_commit(
        &mut self,
        turn: &Turn<'_>,
        request: &CommitOffsets,
    ) -> Result<(), GroupError> {
        match self.phase {
            Phase::Deleting => return Err(GroupError::Unavailable),
            Phase::Empty if request.generation.is_none() => return Ok(()),
            _ => {}
        }

        let is_completing = matches!(self.phase, Phase::Completing { .. });
        let member = self.committer(request)?;
        if is_completing {
            return Err(GroupError::RebalanceInProgress);
        }

        member.renew_session(turn.now);
        Ok(())
    }

    /// Like [`check_commit`](Self::check_commit), for a transaction. As in Kafka, the producer need not identify a
    /// member, and may commit during a rebalance, because Java's producer would treat that error as fatal.
    pub(super) fn check_txn_commit(&mut self, request: &CommitOffsets) -> Result<(), GroupError> {
        let is_anonymous = request.member.is_none() && request.instance.is_none();
        match self.phase {
            Phase::Deleting => Err(GroupError::Unavailable),
            _ if request.generation.is_none() && (is_anonymous || self.phase == Phase::Empty) => Ok(()),
            _ => self.committer(request).map(drop),
        }
    }

    /// The member that a commit names, if it is of the current generation.
    fn committer(&mut self, request: &CommitOffsets) -> Result<&mut Member, GroupError> {
        let no_id = MemberId::new("");
        let member =
            self.members.check(request.member.as_ref().unwrap_or(&no_id), request.instance.as_ref())?;

        if request.generation == Some(self.generation) {
            Ok(member)
        } else {
            Err(GroupError::IllegalGeneration)
        }
    }

    /// Takes the topics that the group still reads out of a request to delete offsets, and returns their names.
    ///
    /// # Errors
    /// [`GroupError::NotEmpty`] if the members are not consumers.
    pub(super) fn keep_subscribed(
        &self,
        topics: &mut Vec<TopicPartitions>,
    ) -> Result<Vec<TopicName>, GroupError> {
        match self.phase {
            Phase::Empty => return Ok(Vec::new()),
            Phase::Deleting => return Err(GroupError::NotFound),
            _ => {}
        }
        if self.protocol_type.as_ref().map(ProtocolType::as_str) != Some(ProtocolType::CONSUMER) {
            return Err(GroupError::NotEmpty);
        }

        let metadata: Vec<_> = match &self.protocol {
            Some(protocol) => self.members.iter().map(|(_, member)| member.metadata(protocol)).collect(),
            None => Vec::new(),
        };
        let known =
            self.protocol.as_ref().and(subscription::topics(self.protocol_type.as_ref(), metadata.iter()));
        let is_read = |name: &TopicName| {
            known.as_ref().is_none_or(|topics: &BTreeSet<&str>| topics.contains(name.as_str()))
        };

        let read = topics.extract_if(.., |topic| is_read(&topic.topic.name));
        Ok(read.map(|topic| topic.topic.name).collect())
    }
}
