//! A member of a group, as its coordinator sees it now.

use core::time::Duration;

use broker_core::service::group::{
    ClientInfo, GroupError, InstanceId, JoinGroup, Joined, MemberId, Protocol, ProtocolName, Synced,
};
use bytes::Bytes;
use raft_core::Time;

use crate::coordinator::Ticket;
use crate::group::output::{Outbox, Reply};
use crate::group::settings::Settings;
use crate::group::store::StoredMember;

/// How long a new member may wait for the other members to join. The member cannot send heartbeats before it has its
/// JoinGroup response, so only this limit removes the member if its client has died.
const NEW_MEMBER_WAIT: Duration = Duration::from_secs(5 * 60);

/// A member.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) instance: Option<InstanceId>,
    pub(super) client: ClientInfo,
    session_timeout: Duration,
    pub(super) rebalance_timeout: Duration,
    /// The supported protocols, in order of preference. Never empty.
    protocols: Vec<Protocol>,
    /// The member's assignment in the current generation, once the leader has sent it.
    pub(super) assignment: Bytes,
    /// Whether the member has sent SyncGroup in this generation. Also true for an absent member.
    pub(super) has_synced: bool,
    waiting: Option<Waiting>,
    session: Session,
}

/// The request of a member that has no answer yet.
#[derive(Clone, Copy, Debug)]
enum Waiting {
    Join(Ticket),
    Sync(Ticket),
}

/// When the member counts as dead.
#[derive(Clone, Copy, Debug)]
enum Session {
    Until(Time),
    /// The session cannot expire, because a member sends no heartbeats while it waits for a response.
    Held,
}

impl Member {
    /// A member that waits for its first generation.
    pub(super) fn new(now: Time, request: JoinGroup, ticket: Ticket, settings: &Settings) -> Self {
        Self {
            instance: request.instance,
            client: request.client,
            session_timeout: request.session_timeout,
            rebalance_timeout: settings.rebalance_timeout(request.rebalance_timeout),
            protocols: request.protocols,
            assignment: Bytes::new(),
            has_synced: false,
            waiting: Some(Waiting::Join(ticket)),
            session: Session::Until(now.after(NEW_MEMBER_WAIT)),
        }
    }

    /// A member of a generation that another coordinator has completed.
    pub(super) fn loaded(now: Time, protocol: &ProtocolName, stored: &StoredMember) -> Self {
        Self {
            instance: stored.instance.clone(),
            client: ClientInfo { id: stored.client_id.clone(), host: stored.client_host.clone() },
            session_timeout: stored.session_timeout,
            rebalance_timeout: stored.rebalance_timeout,
            protocols: vec![Protocol { name: protocol.clone(), metadata: stored.metadata.clone() }],
            assignment: stored.assignment.clone(),
            has_synced: true,
            waiting: None,
            session: Session::Until(now.after(stored.session_timeout)),
        }
    }

    /// The member in the form that the log stores.
    pub(super) fn stored(&self, id: &MemberId, protocol: &ProtocolName) -> StoredMember {
        StoredMember {
            id: id.clone(),
            instance: self.instance.clone(),
            client_id: self.client.id.clone(),
            client_host: self.client.host.clone(),
            session_timeout: self.session_timeout,
            rebalance_timeout: self.rebalance_timeout,
            metadata: self.metadata(protocol),
            assignment: self.assignment.clone(),
        }
    }

    /// The member joins again, and waits for the next generation.
    pub(super) fn rejoin(
        &mut self,
        request: JoinGroup,
        ticket: Ticket,
        settings: &Settings,
        out: &mut Outbox,
    ) {
        self.refuse(&GroupError::RebalanceInProgress, out);

        self.client = request.client;
        self.session_timeout = request.session_timeout;
        self.rebalance_timeout = settings.rebalance_timeout(request.rebalance_timeout);
        self.protocols = request.protocols;

        self.waiting = Some(Waiting::Join(ticket));
        self.session = Session::Held;
    }

    /// Holds the member's SyncGroup request until the assignment is available.
    pub(super) fn await_assignment(&mut self, ticket: Ticket, out: &mut Outbox) {
        self.refuse(&GroupError::RebalanceInProgress, out);
        self.waiting = Some(Waiting::Sync(ticket));
        self.session = Session::Held;
    }

    pub(super) fn is_joining(&self) -> bool {
        matches!(self.waiting, Some(Waiting::Join(_)))
    }

    /// Answers the request to join, if there is one.
    pub(super) fn answer_join(&mut self, now: Time, joined: impl FnOnce() -> Joined, out: &mut Outbox) {
        if let Some(Waiting::Join(ticket)) = self.waiting {
            self.waiting = None;
            out.answer(ticket, Reply::Joined(Ok(joined())));
            self.renew_session(now);
        }
    }

    /// Answers the request for the assignment, if there is one.
    pub(super) fn answer_sync(&mut self, now: Time, synced: impl FnOnce(Bytes) -> Synced, out: &mut Outbox) {
        if let Some(Waiting::Sync(ticket)) = self.waiting {
            self.waiting = None;
            out.answer(ticket, Reply::Synced(Ok(synced(self.assignment.clone()))));
            self.renew_session(now);
        }
    }

    /// Refuses the request for the assignment, if there is one.
    pub(super) fn refuse_sync(&mut self, now: Time, error: &GroupError, out: &mut Outbox) {
        if let Some(Waiting::Sync(_)) = self.waiting {
            self.refuse(error, out);
            self.renew_session(now);
        }
    }

    /// Refuses the member's pending JoinGroup or SyncGroup request, if there is one.
    pub(super) fn refuse(&mut self, error: &GroupError, out: &mut Outbox) {
        match self.waiting.take() {
            Some(Waiting::Join(ticket)) => out.answer(ticket, Reply::Joined(Err(error.clone()))),
            Some(Waiting::Sync(ticket)) => out.answer(ticket, Reply::Synced(Err(error.clone()))),
            None => {}
        }
    }

    /// Restarts the session timeout, unless the member is waiting for a response.
    pub(super) fn renew_session(&mut self, now: Time) {
        if self.waiting.is_none() {
            self.session = Session::Until(now.after(self.session_timeout));
        }
    }

    /// When the member is removed unless the coordinator hears from it. `None` while it waits for an answer.
    pub(super) fn expires_at(&self) -> Option<Time> {
        match self.session {
            Session::Until(end) => Some(end),
            Session::Held => None,
        }
    }

    /// The names of its protocols, the preferred one first.
    pub(super) fn protocols(&self) -> impl Iterator<Item = &ProtocolName> {
        self.protocols.iter().map(|protocol| &protocol.name)
    }

    /// Its metadata for a protocol. Empty if it does not support it.
    pub(super) fn metadata(&self, protocol: &ProtocolName) -> Bytes {
        let found = self.protocols.iter().find(|supported| supported.name == *protocol);
        found.map_or_else(Bytes::new, |supported| supported.metadata.clone())
    }

    /// Whether the request has the protocols and metadata that the member has already.
    pub(super) fn is_unchanged(&self, request: &JoinGroup) -> bool {
        self.protocols == request.protocols
    }

    /// The size of its texts and metadata, in bytes.
    pub(super) fn bytes(&self) -> usize {
        texts(&self.client, self.instance.as_ref(), &self.protocols)
    }

    /// The approximate memory that the member uses, in bytes.
    pub(super) fn memory(&self) -> usize {
        size_of::<Self>() + size_of_val(&self.protocols[..]) + self.bytes() + self.assignment.len()
    }
}

/// The size of a member's texts and metadata, in bytes, if it joins with this request.
pub(super) fn requested_bytes(request: &JoinGroup) -> usize {
    texts(&request.client, request.instance.as_ref(), &request.protocols)
}

fn texts(client: &ClientInfo, instance: Option<&InstanceId>, protocols: &[Protocol]) -> usize {
    let protocols = protocols.iter().map(|protocol| protocol.name.as_str().len() + protocol.metadata.len());
    // The member's id contains the client's id or the instance's name again.
    2 * (client.id.len() + instance.map_or(0, |instance| instance.as_str().len()))
        + client.host.len()
        + protocols.sum::<usize>()
}
