//! Calls from this broker to other leaders, over the direct link or through a third broker.
//!
//! [`Routes`] explains the choice. A relayed call is the byte [`RELAY`] and an ordinary call. The relay makes it as its own, to the
//! leaders that it knows, so the caller needs neither their announcements nor current metadata. It is never relayed again.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use broker_coordinators::transaction::{Call, Response, Routes};
use bytes::Bytes;
use manager_metadata::{FeatureLevel, ManagerClient, Metadata};
use raft_core::{GroupId, NodeId, Time};
use raft_net::{CallError, NodeHandle};
use tokio::time::Instant;

use crate::leaders;

/// The first byte of a call that its receiver passes on. From feature level 10 on.
const RELAY: u8 = 65;
/// How much longer a relay may take than its own call.
const HOP: Duration = Duration::from_millis(500);

/// The ways that a call may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    /// It begins at this broker.
    Any,
    /// This broker is its relay.
    Direct,
}

/// What a broker is to a call that it gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Receiver {
    Leader,
    Relay,
}

impl Receiver {
    /// Also returns the call itself.
    pub(crate) fn of(request: &[u8]) -> (Self, &[u8]) {
        request.strip_prefix(&[RELAY]).map_or((Self::Leader, request), |call| (Self::Relay, call))
    }
}

/// What this broker has learned about its links.
pub(crate) struct Links {
    routes: Mutex<Routes>,
    started: Instant,
}

impl Default for Links {
    fn default() -> Self {
        Self { routes: Mutex::default(), started: Instant::now() }
    }
}

impl Links {
    /// Begins one attempt.
    pub(crate) fn caller<'a>(&'a self, client: &'a ManagerClient, way: Way) -> Caller<'a> {
        let (handle, metadata) = (client.handle(), client.view().current());
        let may_relay = way == Way::Any && metadata.level() >= FeatureLevel::CLUSTER_CONFIGS;
        Caller { links: self, handle, metadata, live: leaders::live(handle), may_relay }
    }

    fn with<T>(&self, call: impl FnOnce(&mut Routes, Time) -> T) -> T {
        let now = Time::ZERO.after(self.started.elapsed());
        call(&mut self.routes.lock().unwrap_or_else(PoisonError::into_inner), now)
    }
}

/// Makes the calls of one attempt.
pub(crate) struct Caller<'a> {
    links: &'a Links,
    handle: &'a NodeHandle,
    pub(crate) metadata: Arc<Metadata>,
    live: Vec<NodeId>,
    may_relay: bool,
}

impl Caller<'_> {
    /// Whether a broker is this one, or should be called directly.
    pub(crate) fn reaches(&self, broker: NodeId) -> bool {
        self.live.binary_search(&broker).is_ok()
            && self.links.with(|routes, now| routes.is_direct(now, broker, self.relays()))
    }

    /// Whether this broker is connected to any manager.
    pub(crate) fn reaches_managers(&self) -> bool {
        self.live.iter().any(|node| self.metadata.broker(*node).is_none())
    }

    /// The leader of a partition, if this broker [reaches](Self::reaches) it. The metadata need not have the partition yet.
    pub(crate) fn leader(&self, group: GroupId) -> Option<NodeId> {
        let is_member =
            self.metadata.partition(group).is_some_and(|it| it.replicas.contains(self.handle.id()));
        let (leader, _) = leaders::leader_of(self.handle, group, is_member, &self.live)?;
        self.reaches(leader).then_some(leader)
    }

    /// The partitions that have such a leader, by leader.
    pub(crate) fn by_leader(&self, groups: &[GroupId]) -> BTreeMap<NodeId, Vec<GroupId>> {
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for (leader, group) in groups.iter().filter_map(|group| Some((self.leader(*group)?, *group))) {
            by_leader.entry(leader).or_default().push(group);
        }
        by_leader
    }

    /// Chooses a relay. `None` if there is none, or if the call may not have one.
    pub(crate) fn relay(&self) -> Option<NodeId> {
        self.links.with(|routes, now| routes.relay(now, self.relays()))
    }

    /// Calls a broker directly.
    pub(crate) async fn ask(&self, broker: NodeId, call: &Call, timeout: Duration) -> Option<Response> {
        Response::from_bytes(&self.send(broker, call.to_bytes(), timeout).await.ok()?)
    }

    /// Has a relay make a call, for which that takes up to `timeout`.
    pub(crate) async fn ask_relay(&self, call: &Call, timeout: Duration) -> Option<Response> {
        Response::from_bytes(&self.send_through(self.relay()?, &call.to_bytes(), timeout).await.ok()?)
    }

    pub(crate) async fn send(&self, to: NodeId, call: Bytes, timeout: Duration) -> Result<Bytes, CallError> {
        let response = self.handle.call(to, call, timeout).await;
        if response == Err(CallError::NoResponse) {
            self.links.with(|routes, now| routes.missed(now, to));
        }
        response
    }

    pub(crate) async fn send_through(
        &self,
        relay: NodeId,
        call: &[u8],
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        self.send(relay, [&[RELAY], call].concat().into(), timeout + HOP).await
    }

    fn relays(&self) -> impl Iterator<Item = NodeId> {
        let is_other_broker =
            |node: &NodeId| *node != self.handle.id() && self.metadata.broker(*node).is_some();
        self.live.iter().copied().filter(move |node| self.may_relay && is_other_broker(node))
    }
}
