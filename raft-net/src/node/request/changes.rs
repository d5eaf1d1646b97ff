//! Changes of a group's members, which any node of the group takes and forwards to the leader, and of its leader.
//!
//! A change of the members ends at the node that took it, when that sees the decision in its own log.

use std::time::Duration;

use raft_core::{
    ChangeError, GroupId, Learner, LogId, MembershipChange, NodeId, SoftState, Time, TransferError,
};

use crate::frame::{ChangeAnswer, FrameBody};
use crate::node::output::Ticket;
use crate::node::peer::note::Note;
use crate::node::request::requests::{Change, Kind, Pending, Stage};
use crate::node::{ADMITTED, ENDS_WITH_GROUP, Node};
use crate::outcome::{Outcome, Refusal};

impl Node {
    /// Changes the members of a group. See [`NodeHandle::change_membership`](crate::NodeHandle::change_membership).
    pub fn change_membership(
        &mut self,
        now: Time,
        ticket: Ticket,
        group: GroupId,
        change: MembershipChange,
        timeout: Duration,
    ) {
        if let Err(refusal) = self.admit(group, 0) {
            return self.host.answer(ticket, Outcome::Refused(refusal));
        }

        self.last_change = self.last_change.wrapping_add(1);
        let kind = Kind::Change(Change { request: self.last_change, change, stage: Stage::Waiting });
        self.host.requests.add(ticket, Pending { group, deadline: now.after(timeout), timeout, kind });
        self.forward_change(now, ticket, group);
    }

    /// Gives a change of the members to the leader, if one is known and can be reached.
    pub(in crate::node) fn forward_change(&mut self, now: Time, ticket: Ticket, id: GroupId) {
        self.host.requests.retry_later(now);

        let SoftState { leader, term, .. } = self.groups.get(&id).expect(ENDS_WITH_GROUP).core.soft_state();
        let Some(leader) = leader else { return };

        let pending = self.host.requests.change_mut(ticket).expect("the change is pending");
        let request = pending.request;
        let change = pending.change.clone();

        if leader == self.me.node && self.leaves_no_leader(id, &change) {
            self.host.end(ticket, Outcome::Refused(Refusal::NoVoterMayLead));
        } else if leader == self.me.node {
            let answer = self.begin_membership(now, id, change);
            self.change_answered(now, ticket, id, answer);
        } else if self.host.peers.contains_key(&leader) {
            self.host.requests.change_mut(ticket).expect("the change is pending").stage =
                Stage::Sent(leader, term);
            self.forward(now, id, leader, FrameBody::Change { request, change });
        }
    }

    /// Whether this node leads a group, and all voters would have priority 0 after a change. The change could never finish,
    /// because this leader would find no successor.
    fn leaves_no_leader(&self, id: GroupId, change: &MembershipChange) -> bool {
        let Some(group) = self.groups.get(&id).filter(|group| group.is_leader()) else { return false };
        let mut voters = group.core.membership().voters().voters().to_vec();

        match change {
            MembershipChange::Voters(new) => voters = new.voters().to_vec(),
            MembershipChange::RemoveVoter(old) => voters.retain(|voter| voter != old),
            MembershipChange::AddLearner(Learner { replica, replaces: Some(old) }) => {
                voters.retain(|voter| voter != old);
                voters.push(*replica);
            }
            _ => return false,
        }

        !voters.is_empty() && !group.has_possible_leader(&voters)
    }

    /// Ends a forwarded change that the leader has refused because none of the new voters may lead.
    pub(in crate::node) fn on_no_voter_may_lead(&mut self, from: NodeId, id: GroupId, request: u64) {
        if let Some(ticket) = self.host.requests.ticket_of_change(id, request, from) {
            self.host.end(ticket, Outcome::Refused(Refusal::NoVoterMayLead));
        }
    }

    /// Begins a change of the members, if this node leads the group.
    fn begin_membership(&mut self, now: Time, id: GroupId, change: MembershipChange) -> ChangeAnswer {
        let Some(group) = self.groups.get_mut(&id) else { return ChangeAnswer::NotLeader };
        match group.core.propose_membership(now, change) {
            Ok(proposed) => {
                group.drain(&mut self.host, now, Vec::new());
                self.ready.insert(id);
                ChangeAnswer::Begun(LogId::new(proposed.term, proposed.first))
            }
            Err(
                ChangeError::NotLeader { .. }
                | ChangeError::NotServing
                | ChangeError::Transferring { .. }
                | ChangeError::Fenced,
            ) => ChangeAnswer::NotLeader,
            Err(why) => ChangeAnswer::Refused(why),
        }
    }

    /// Another node forwards a change of the members.
    pub(in crate::node) fn on_change(
        &mut self,
        now: Time,
        from: NodeId,
        id: GroupId,
        request: u64,
        change: MembershipChange,
    ) {
        let answer = if self.leaves_no_leader(id, &change) {
            // `ChangeError` is part of the wire format and cannot grow, so a note gives the real reason.
            self.host.send_note(id, from, &Note::NoVoterMayLead { request });
            ChangeAnswer::Refused(ChangeError::NoMajority { silent: self.me.node })
        } else {
            self.begin_membership(now, id, change)
        };

        self.wake(now, id);
        self.host.send(id, from, FrameBody::ChangeReply { request, answer });
    }

    /// Handles the reply to a membership change that this node has forwarded.
    pub(in crate::node) fn on_change_reply(
        &mut self,
        now: Time,
        from: NodeId,
        id: GroupId,
        request: u64,
        answer: ChangeAnswer,
    ) {
        if let Some(ticket) = self.host.requests.ticket_of_change(id, request, from) {
            self.change_answered(now, ticket, id, answer);
        }
    }

    fn change_answered(&mut self, now: Time, ticket: Ticket, id: GroupId, answer: ChangeAnswer) {
        // The change has ended already if the group was fenced while it began.
        let Some(pending) = self.host.requests.change_mut(ticket) else { return };

        match answer {
            ChangeAnswer::Begun(first) => {
                pending.stage = Stage::Begun;
                let group = self.groups.get_mut(&id).expect(ENDS_WITH_GROUP);
                group.change_begun(&mut self.host, first, ticket);
            }
            ChangeAnswer::NotLeader => {
                pending.stage = Stage::Waiting;
                self.host.requests.retry_later(now);
            }
            ChangeAnswer::Refused(why) => self.host.end(ticket, Outcome::Refused(Refusal::Change(why))),
        }
    }

    /// Hands leadership to another voter. See
    /// [`NodeHandle::transfer_leadership`](crate::NodeHandle::transfer_leadership).
    pub fn transfer_leadership(
        &mut self,
        now: Time,
        ticket: Ticket,
        group: GroupId,
        to: Option<NodeId>,
        timeout: Duration,
    ) {
        let begun = self.admit(group, 0).and_then(|()| {
            let open = self.groups.get_mut(&group).expect(ADMITTED);
            open.core.transfer_leadership(now, to).map_err(|why| transfer_refused(group, why))?;
            Ok(open)
        });

        match begun {
            Ok(open) => {
                // Register the request before `drain`, which may already end the transfer.
                let deadline = now.after(timeout);
                self.host.requests.add(ticket, Pending { group, deadline, timeout, kind: Kind::Transfer });
                open.waiting.set_transfer(ticket);

                open.drain(&mut self.host, now, Vec::new());
                self.ready.insert(group);
            }
            Err(refusal) => self.host.answer(ticket, Outcome::Refused(refusal)),
        }
    }
}

/// Refusals that other requests can meet too are the same for all of them.
fn transfer_refused(group: GroupId, error: TransferError) -> Refusal {
    match error {
        TransferError::NotLeader { leader } => Refusal::NotLeader { leader },
        TransferError::Transferring { to } => Refusal::Transferring { to },
        TransferError::Fenced => Refusal::Fenced(group),
        other => Refusal::Transfer(other),
    }
}
