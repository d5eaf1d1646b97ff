//! The rules for JoinGroup, SyncGroup, Heartbeat and LeaveGroup in a group of the consumer protocol.
//!
//! A classic member moves towards its target when it joins, and its heartbeat tells it when to do so. It is never the
//! leader, and waits for no other member. Its generation is its epoch.

use broker_core::service::group::*;

use super::conversion::with_ids;
use super::describe::by_topic;
use super::group::{Group, Turn};
use super::members::Member;
use crate::coordinator::Ticket;
use crate::group::classic::new_id;
use crate::group::output::Reply;
use crate::group::store::{ClassicProtocol, MemberSubscription, StoredConsumer};
use crate::group::subscription;

impl Group {
    pub(super) fn classic_join(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        request: &JoinGroup,
    ) -> Result<(), GroupError> {
        let protocol =
            request.protocols.first().filter(|_| request.protocol_type.as_str() == ProtocolType::CONSUMER);
        let protocol = protocol.ok_or(GroupError::InconsistentProtocol)?;
        let subscribed =
            subscription::subscribed(&protocol.metadata).ok_or(GroupError::InconsistentProtocol)?;
        let mut owned = with_ids(&subscribed.owned, turn.view);

        let (id, before) = self.joiner(request, !owned.is_empty())?;
        let topics = subscribed.topics.iter().map(|topic| (*topic).to_owned()).collect();
        let known = self.members.get(&before).map(|member| (*member.stored).clone());
        let mut next = StoredConsumer {
            instance: request.instance.clone(),
            client_id: request.client.id.clone(),
            client_host: request.client.host.clone(),
            rack: subscribed.rack.map(str::to_owned),
            session_timeout: request.session_timeout,
            rebalance_timeout: turn.settings.rebalance_timeout(request.rebalance_timeout),
            subscription: MemberSubscription { topics, ..MemberSubscription::default() },
            classic: Some(ClassicProtocol { name: protocol.name.clone(), version: subscribed.version }),
            is_away: false,
            ..known.unwrap_or_default()
        };

        self.check_room(turn, &id, &next, Some(&before))?;
        if before != id {
            self.rename(turn, &before, &id);
        }

        // An unknown topic name may refer to any unknown topic id, so assume that the member still uses those
        // partitions.
        if subscribed.owned.iter().any(|(name, it)| !it.is_empty() && turn.view.topic_named(name).is_none()) {
            owned.extend(next.held().filter(|(topic, _)| turn.view.topic_with_id(*topic).is_none()));
        }
        self.reconcile(&id, &mut next, Some(&owned));
        next.previous_epoch = next.epoch;

        let joined = Joined {
            member: id.clone(),
            generation: next.epoch,
            protocol_type: request.protocol_type.clone(),
            protocol: protocol.name.clone(),
            leader: MemberId::new(""),
            members: Vec::new(),
            skip_assignment: false,
        };

        let is_revoking = !next.revoking.is_empty();
        self.put(turn, &id, next);
        self.confirm(turn, &id, Some(&owned));
        if let Some(clocks) = self.members.clocks(&id).filter(|_| !is_revoking) {
            clocks.rebalance_deadline = None;
        }

        self.journal.answer(&id, ticket, Reply::Joined(Ok(joined)), turn.out);
        Ok(())
    }

    /// The id of the member that joins, and the id under which the group may know it.
    fn joiner(&self, request: &JoinGroup, uses_partitions: bool) -> Result<(MemberId, MemberId), GroupError> {
        let id = match (&request.member, &request.instance) {
            (None, Some(instance)) => {
                let id = MemberId::new(format!("{instance}-{}", request.random));
                return Ok((id.clone(), self.members.instance(instance).cloned().unwrap_or(id)));
            }
            (None, None) if request.level >= JoinLevel::MemberIdRequired => {
                return Err(GroupError::MemberIdRequired { id: new_id(request) });
            }
            (None, None) => new_id(request),
            // A new member returns with the id that it was issued. A removed member that still uses partitions must
            // first learn that it has lost them.
            (Some(id), None) if self.members.get(id).is_none() && !uses_partitions => {
                if id.as_str().len() > 2 * NAME_BYTES_MAX {
                    return Err(GroupError::UnknownMember);
                }
                id.clone()
            }
            (Some(id), instance) => self.classic_member(id, instance.as_ref()).map(|_| id.clone())?,
        };

        Ok((id.clone(), id))
    }

    fn classic_member(
        &self,
        id: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<(&Member, &ClassicProtocol), GroupError> {
        let member = self.members.check(id, instance)?;
        Ok((member, member.stored.classic.as_ref().ok_or(GroupError::UnknownMember)?))
    }

    pub(super) fn classic_sync(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        request: &SyncGroup,
    ) -> Result<(), GroupError> {
        let (Member { stored, .. }, protocol) =
            self.classic_member(&request.member, request.instance.as_ref())?;
        if request.generation != Some(stored.epoch) {
            return Err(GroupError::IllegalGeneration);
        }
        if request.protocol_type.as_ref().is_some_and(|it| it.as_str() != ProtocolType::CONSUMER)
            || request.protocol.as_ref().is_some_and(|name| *name != protocol.name)
        {
            return Err(GroupError::InconsistentProtocol);
        }

        let mut topics = by_topic(stored.assigned.keys(), turn.view);
        // The member would never hear of the partitions of a topic whose name this broker does not know yet.
        if topics.iter().map(|topic| topic.partitions.len()).sum::<usize>() < stored.assigned.len() {
            return Err(GroupError::RebalanceInProgress);
        }

        // Java's consumer rejects an assignment with other topics.
        topics.retain(|it| stored.subscription.topics.contains(it.topic.name.as_str()));
        let synced = Synced {
            protocol_type: ProtocolType::new(ProtocolType::CONSUMER),
            protocol: protocol.name.clone(),
            assignment: subscription::assignment(protocol.version, &topics),
        };

        self.heard_from(turn.now, &request.member);
        self.journal.answer(&request.member, ticket, Reply::Synced(Ok(synced)), turn.out);
        Ok(())
    }

    pub(super) fn classic_heartbeat(
        &mut self,
        turn: &mut Turn<'_>,
        request: &Heartbeat,
    ) -> Result<(), GroupError> {
        let (member, _) = self.classic_member(&request.member, request.instance.as_ref())?;
        if request.generation != Some(member.stored.epoch) {
            return Err(GroupError::IllegalGeneration);
        }

        let must_join = member.stored.epoch != self.epoch
            || !member.stored.revoking.is_empty()
            || member.awaited().any(|partition| !self.members.is_held(partition));
        let join_by = turn.now.after(member.stored.rebalance_timeout);

        self.heard_from(turn.now, &request.member);
        let Some(clocks) = self.members.clocks(&request.member) else { return Ok(()) };
        if !must_join {
            clocks.rebalance_deadline = None;
            return Ok(());
        }

        clocks.rebalance_deadline.get_or_insert(join_by);
        self.wake_by(join_by);
        Err(GroupError::RebalanceInProgress)
    }

    /// Removes a classic member that leaves, or any member that an operator removes.
    pub(super) fn classic_leave(&mut self, turn: &mut Turn<'_>, leaving: &Leaving) -> Result<(), GroupError> {
        let by_name = || self.members.instance(leaving.instance.as_ref()?);
        let id = leaving.member.as_ref().or_else(by_name).ok_or(GroupError::UnknownMember)?.clone();
        self.members.check(&id, leaving.instance.as_ref())?;

        self.remove(turn, &id, leaving.reason.as_deref().unwrap_or("the member left the group"));
        Ok(())
    }
}
