//! The rules for ConsumerGroupHeartbeat.

use core::time::Duration;

use broker_core::service::group::{
    ConsumerHeartbeat, ConsumerHeartbeatResponse, Generation, GroupError, MemberId, PartitionSet, Presence,
};

use super::group::{Group, Turn};
use crate::coordinator::Ticket;
use crate::group::output::Reply;
use crate::group::store::{MemberSubscription, StoredConsumer};

/// The time between the heartbeats of a member that waits for partitions.
const WAITING_INTERVAL: Duration = Duration::from_millis(100);

impl Group {
    /// Handles a heartbeat. The response is sent once the heartbeat's changes are committed.
    ///
    /// # Errors
    /// If it is refused. Then nothing has changed, and the ticket is not answered.
    pub(super) fn heartbeat(
        &mut self,
        turn: &mut Turn<'_>,
        ticket: Ticket,
        request: ConsumerHeartbeat,
    ) -> Result<(), GroupError> {
        let id = request.member.clone();
        let place = match request.presence {
            Presence::Joins => Some(self.join(turn, request)?),
            Presence::Stays(epoch) => Some(self.stay(turn, request, epoch)?),
            Presence::Leaves => {
                self.sender(&request)?;
                self.remove(turn, &id, "the member left the group");
                None
            }
            Presence::StepsAway => {
                let mut next = self.sender(&request)?.clone();
                next.is_away = true;
                next.revoking.clear();
                self.put(turn, &id, next);
                None
            }
        };

        self.journal.answer(&id, ticket, Reply::Heartbeat(Ok(place)), turn.out);
        Ok(())
    }

    fn sender(&self, request: &ConsumerHeartbeat) -> Result<&StoredConsumer, GroupError> {
        let member = &*self.members.check(&request.member, request.instance.as_ref())?.stored;
        if member.classic.is_some() { Err(GroupError::UnknownMember) } else { Ok(member) }
    }

    /// Handles a joining member, which uses no partitions. If the group knows its member id or instance id, the member
    /// gets its previous partitions back.
    fn join(
        &mut self,
        turn: &mut Turn<'_>,
        request: ConsumerHeartbeat,
    ) -> Result<ConsumerHeartbeatResponse, GroupError> {
        let id = request.member.clone();
        if self.members.get(&id).is_some_and(|member| member.stored.classic.is_some()) {
            return Err(GroupError::InvalidRequest("a classic member of the group has this id".to_owned()));
        }

        let by_name = request.instance.as_ref().and_then(|instance| self.members.instance(instance));
        let before = by_name.unwrap_or(&id).clone();
        let known = self.members.get(&before).map(|member| &*member.stored);
        // A classic member cannot announce a temporary leave, so it may be replaced at any time.
        if before != id && known.is_some_and(|known| !known.is_away && known.classic.is_none()) {
            return Err(GroupError::UnreleasedInstance);
        }

        let mut next = StoredConsumer {
            instance: request.instance.clone(),
            subscription: MemberSubscription::default(),
            rack: None,
            classic: None,
            is_away: false,
            ..known.cloned().unwrap_or_default()
        };
        self.update(turn, &mut next, request);

        // After a change of subscription the member has no target yet, and keeps only the topics that it lists by name.
        let MemberSubscription { topics, pattern, .. } = &next.subscription;
        if known.is_some_and(|known| {
            (&known.subscription.topics, &known.subscription.pattern) != (topics, pattern)
        }) {
            next.assigned.retain(|(id, _), _| {
                turn.view.topic_with_id(*id).is_some_and(|it| topics.contains(it.topic.name.as_str()))
            });
        }

        self.check_room(turn, &id, &next, Some(&before))?;
        if before != id {
            self.rename(turn, &before, &id);
        }

        self.reconcile(&id, &mut next, Some(&PartitionSet::new()));
        next.previous_epoch = next.epoch;
        Ok(self.place(turn, &id, next, true, None))
    }

    fn stay(
        &mut self,
        turn: &mut Turn<'_>,
        mut request: ConsumerHeartbeat,
        epoch: Generation,
    ) -> Result<ConsumerHeartbeatResponse, GroupError> {
        let known = self.sender(&request)?;
        let has_missed_an_answer = (known.previous_epoch..known.epoch).contains(&epoch)
            && request.owned.as_ref().is_some_and(|owned| {
                owned.iter().all(|it| known.assigned.contains_key(it) || known.revoking.contains_key(it))
            });
        if known.is_away || epoch != known.epoch && !has_missed_an_answer {
            return Err(GroupError::FencedMemberEpoch);
        }

        // A client sends all fields after an error or a timeout.
        let is_full = request.rebalance_timeout.is_some()
            && (request.topics.is_some() || request.pattern.is_some())
            && request.owned.is_some();

        let id = request.member.clone();
        let owned = request.owned.take();
        let mut next = known.clone();
        self.update(turn, &mut next, request);
        self.check_room(turn, &id, &next, Some(&id))?;

        self.reconcile(&id, &mut next, owned.as_ref());
        if next.epoch != known.epoch {
            next.previous_epoch = epoch;
        }

        Ok(self.place(turn, &id, next, is_full || has_missed_an_answer, owned.as_ref()))
    }

    /// Copies the fields of a heartbeat into `next`, the member's new state.
    fn update(&self, turn: &Turn<'_>, next: &mut StoredConsumer, request: ConsumerHeartbeat) {
        let ConsumerHeartbeat { client, viewer, rack, rebalance_timeout, topics, pattern, assignor, .. } =
            request;

        next.client_id = client.id;
        next.client_host = client.host;
        next.rack = rack.or(next.rack.take());
        next.session_timeout = turn.view.configs(&self.name).consumer_session_timeout;
        next.rebalance_timeout =
            turn.settings.rebalance_timeout(rebalance_timeout.unwrap_or(next.rebalance_timeout));

        let subscription = &mut next.subscription;
        if let Some(topics) = topics {
            subscription.topics = topics;
        }
        subscription.pattern = pattern.or(subscription.pattern.take()).filter(|pattern| !pattern.is_empty());
        subscription.viewer = viewer.filter(|_| subscription.pattern.is_some());
        subscription.assignor = assignor.or(subscription.assignor);
    }

    /// Stores the member and builds its heartbeat response.
    fn place(
        &mut self,
        turn: &mut Turn<'_>,
        id: &MemberId,
        next: StoredConsumer,
        wants_all: bool,
        owned: Option<&PartitionSet>,
    ) -> ConsumerHeartbeatResponse {
        let epoch = next.epoch;
        let session_timeout = next.session_timeout;
        // This response replaces any response that still waits for the log, which may contain the assignment.
        let wants_all = wants_all || self.journal.has_answer_for(id);

        self.put(turn, id, next);
        let is_told = self.members.clocks(id).is_some_and(|it| core::mem::replace(&mut it.is_told, true));
        let tells = wants_all || !is_told;
        if tells {
            self.confirm(turn, id, owned);
        }

        let member = self.members.get(id);
        let is_waiting = member.is_some_and(|it| it.target.is_none() || it.awaited().next().is_some());
        let chosen = turn.view.configs(&self.name).consumer_heartbeat_interval;
        // The two configs are set independently, so make sure that the session cannot expire between two heartbeats.
        let interval = chosen.min(session_timeout / 2);

        ConsumerHeartbeatResponse {
            epoch,
            interval: if is_waiting { interval.min(WAITING_INTERVAL) } else { interval },
            assignment: member.filter(|_| tells).map(|it| it.stored.assigned.keys().copied().collect()),
        }
    }
}
