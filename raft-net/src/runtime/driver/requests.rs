//! Requests of handles on their way to the node.

use raft_core::{GroupId, Time};
use tokio::sync::oneshot;

use super::Driver;
use crate::node::{OpenGroupError, Ticket};
use crate::outcome::{Outcome, Refusal};
use crate::runtime::inbox::{Answer, Guard, Request, SHARES, Write};

impl Driver {
    /// Passes a request to the node. While the disk is behind, commands and batches wait in the backlog.
    pub(super) fn on_request(&mut self, request: Request) {
        let is_behind = !self.backlog.is_empty() || !self.node.has_room();
        match &request {
            Request::Submit(write) | Request::SubmitInOrder(write, _) | Request::Propose(write)
                if is_behind && self.stopping.is_none() =>
            {
                self.backlog.push(self.now().after(write.timeout), request);
            }
            _ => self.pass(request),
        }
    }

    /// Passes commands and batches of the backlog to the node, as far as the disk has room. Refuses those whose time
    /// has run out.
    pub(super) fn take_backlog(&mut self, now: Time) {
        for request in self.backlog.overdue(now) {
            self.refuse(request, Refusal::Overloaded { limit: SHARES });
        }
        while self.node.has_room()
            && let Some((deadline, mut request)) = self.backlog.pop()
        {
            if let Request::Submit(write) | Request::SubmitInOrder(write, _) | Request::Propose(write) =
                &mut request
            {
                write.timeout = deadline.since(now);
            }
            self.pass(request);
        }
    }

    fn pass(&mut self, request: Request) {
        let now = self.now();
        match request {
            Request::Open { spec, answer } => {
                // The driver opens the root group itself, as soon as the cluster is formed.
                let result = match spec.group {
                    GroupId::ROOT if self.root.is_some() => Err(OpenGroupError::AlreadyOpen(GroupId::ROOT)),
                    _ => self.node.open_group(now, spec),
                };
                let _ = answer.send(result);
            }
            Request::Remove { group, answer } => {
                let ticket = self.callers.removal(answer);
                self.node.remove_group(now, group, ticket);
            }
            Request::RemoveReplica { group, committed, answer } => {
                if self.node.ends_by(group, committed) {
                    let ticket = self.callers.removal(answer);
                    self.node.remove_group(now, group, ticket);
                }
            }
            Request::Submit(Write { group, payload, route, timeout, answer, _shares, .. }) => {
                if let Some(ticket) = self.admit(group, answer, None) {
                    self.node.submit_as(now, ticket, group, (payload, route), timeout);
                }
            }
            Request::SubmitInOrder(Write { group, payload, route, timeout, answer, _shares, .. }, rest) => {
                let list = std::iter::once((payload, answer)).chain(rest);
                let admitted =
                    list.map_while(|(command, answer)| Some((self.admit(group, answer, None)?, command)));
                let commands = admitted.collect();
                self.node.submit_in_order_as(now, group, (commands, route), timeout);
            }
            Request::Propose(write) => {
                if let Some(ticket) = self.admit(write.group, write.answer, write.guard) {
                    self.node.propose(now, ticket, write.group, write.payload, write.timeout);
                }
            }
            Request::Query { group, query, consistency, timeout, answer } => {
                if let Some(ticket) = self.admit(group, answer, None) {
                    self.node.query(now, ticket, group, query, consistency, timeout);
                }
            }
            Request::Change { group, change, timeout, answer } => {
                if let Some(ticket) = self.admit(group, answer, None) {
                    self.node.change_membership(now, ticket, group, change, timeout);
                }
            }
            Request::Transfer { group, to, timeout, answer } => {
                if let Some(ticket) = self.admit(group, answer, None) {
                    self.node.transfer_leadership(now, ticket, group, to, timeout);
                }
            }
            Request::Look(look) => look(&mut self.node, now),
            Request::Load { answer } => drop(answer.send(self.load())),
            Request::Pause { time } => self.pause = time,
            Request::Cut { node, cut } => self.cut(node, cut),
            Request::AddPeer { node, address } => self.call(node, Some(address)),
            Request::Advertise { address, answer } => self.advertise(address, answer),
            Request::ForgetPeer { node } => self.forget_peer(node),
            Request::Expect { members } => self.node.expect_members(members),
            Request::Prefer { replicas } => self.shared.prefer(&replicas),
            Request::Stop { answer } => self.stop(Some(answer)),
        }
    }

    /// A ticket for a request. A request to the root group is refused while the cluster forms.
    fn admit(&mut self, group: GroupId, answer: Answer, guard: Option<Guard>) -> Option<Ticket> {
        if group == GroupId::ROOT && self.formation.is_some() && self.stopping.is_none() {
            let waiting_for = self.waiting_for();
            let _ = answer.send(Outcome::Refused(Refusal::Forming { waiting_for }));
            return None;
        }
        Some(self.callers.request(answer, guard))
    }

    /// Ends a request that the node does not get. The caller of a list waits for no outcome behind a refusal.
    pub(super) fn refuse(&mut self, request: Request, refusal: Refusal) {
        match request {
            Request::Open { answer, .. } => {
                let _ = answer.send(Err(OpenGroupError::Stopping));
            }
            Request::Submit(write) | Request::SubmitInOrder(write, _) | Request::Propose(write) => {
                let _ = write.answer.send(Outcome::Refused(refusal));
            }
            Request::Query { answer, .. }
            | Request::Change { answer, .. }
            | Request::Transfer { answer, .. } => {
                let _ = answer.send(Outcome::Refused(refusal));
            }
            Request::Advertise { answer, .. } => drop(answer.send(Err(refusal))),
            Request::Stop { answer } => self.stop(Some(answer)),
            Request::Remove { .. }
            | Request::ForgetPeer { .. }
            | Request::RemoveReplica { .. }
            | Request::Look(_)
            | Request::Load { .. }
            | Request::Pause { .. }
            | Request::Cut { .. }
            | Request::AddPeer { .. }
            | Request::Expect { .. }
            | Request::Prefer { .. } => {}
        }
    }

    pub(super) fn refuse_backlog(&mut self) {
        while let Some((_, request)) = self.backlog.pop() {
            self.refuse(request, Refusal::Stopping);
        }
    }

    /// Stops the node once its disk is idle.
    pub(super) fn stop(&mut self, answer: Option<oneshot::Sender<()>>) {
        if self.stopping.is_none() {
            self.node.stop();
            self.refuse_backlog();
        }
        self.stopping.get_or_insert_default().extend(answer);
    }
}
