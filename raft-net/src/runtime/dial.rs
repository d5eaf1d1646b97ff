//! Calls one peer: first to form the cluster, then to stay connected.
//!
//! Of two nodes that know each other's address, one calls at once ([`calls`]). If both did, each new connection would
//! replace the other's. With an address book, the other one calls too, but seldom: it may have moved, or not be known yet.

use std::sync::Arc;
use std::time::{Duration, Instant};

use raft_core::{DiskId, NodeId};
use tokio::sync::watch;
use uuid::Uuid;

use crate::address::HostPort;
use crate::handshake::{Hello, Purpose};
use crate::runtime::ClusterRole;
use crate::runtime::event::Event;
use crate::runtime::greet::call;
use crate::runtime::link;
use crate::runtime::resolver::Resolver;
use crate::runtime::shared::Shared;
use crate::runtime::stream::Stream;

/// The pause between two calls while the cluster forms.
const FORMING: Duration = Duration::from_millis(50);
/// The same pause after [`FORMING_FAST_FOR`].
const FORMING_SLOWLY: Duration = Duration::from_millis(500);
const FORMING_FAST_FOR: Duration = Duration::from_secs(10);
/// The pause after the first failed call. It doubles with each further one, up to [`BACKOFF_MAX`].
const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// After a connection that lived this long, the pause starts again at [`BACKOFF_MIN`].
const GOOD: Duration = Duration::from_secs(1);
/// How often a node that may be connected to a replaced process of a peer looks for the successor.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// How often a node looks for a peer that should have called it.
const FALLBACK: Duration = Duration::from_secs(1);
/// A node that is only in the address book and has no vote may be gone for good. The pause between calls grows to a hundredth of
/// its absence, up to this.
const ABSENT_MAX: Duration = Duration::from_secs(60);

/// Whether this node calls `peer`, and not the other way round. A learner calls founders, which may not know its
/// address. Among founders, and among learners, the node with the lower id calls.
pub(crate) fn calls(me: NodeId, role: ClusterRole, peer: NodeId, peer_is_founder: bool) -> bool {
    match (role, peer_is_founder) {
        (ClusterRole::Learner, true) => true,
        (ClusterRole::Founder, false) => false,
        _ => me < peer,
    }
}

/// Whether this node has called the peer at another address before.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum AddressKind {
    First,
    Changed,
}

/// Calls `peer` for as long as the node runs, at `address` and at the one in the address book. Without a book, it returns once the
/// cluster is formed if the peer calls this node instead.
pub(crate) async fn keep_calling(
    peer: NodeId,
    address: Option<HostPort>,
    kind: AddressKind,
    shared: Arc<Shared>,
    mut is_formed: watch::Receiver<bool>,
) {
    let mut caller = Caller::new(peer, address, kind, shared);
    let began = Instant::now();
    while !*is_formed.borrow_and_update() {
        if caller.shared.is_founder(peer) {
            caller.meet().await;
        }
        let pause = if began.elapsed() < FORMING_FAST_FOR { FORMING } else { FORMING_SLOWLY };
        tokio::select! {
            () = tokio::time::sleep(jittered(pause)) => {}
            changed = is_formed.changed() => if changed.is_err() { return },
        }
    }
    let shared = &caller.shared;
    let is_first = calls(shared.id(), shared.role, peer, shared.is_founder(peer));
    if is_first || shared.has_address_book() {
        caller.stay_connected(is_first).await;
    }
}

struct Caller {
    peer: NodeId,
    configured: Option<HostPort>,
    kind: AddressKind,
    /// The disk that last answered a search for the peer's successor.
    found: Option<DiskId>,
    /// The addresses to try in turn, each with the last error there. The first is in use.
    targets: Vec<(Resolver, String)>,
    shared: Arc<Shared>,
}

impl Caller {
    fn new(peer: NodeId, configured: Option<HostPort>, kind: AddressKind, shared: Arc<Shared>) -> Self {
        Self { peer, configured, kind, found: None, targets: Vec::new(), shared }
    }

    /// Follows the address book. It adds to a configured address only if the peer has moved, because the configured one may be
    /// that of a proxy.
    fn update_targets(&mut self) {
        let entry = self.shared.address(self.peer);
        let listed = entry.filter(|entry| self.configured.is_none() || entry.generation > 0);
        let wanted = [listed.and_then(|entry| entry.address), self.configured.clone()];
        self.targets.retain(|(resolver, _)| wanted.iter().flatten().any(|it| it == resolver.address()));
        for address in wanted.into_iter().flatten() {
            if self.targets.iter().all(|(resolver, _)| *resolver.address() != address) {
                self.targets.push((Resolver::new(address), String::new()));
            }
        }
    }

    /// Calls one address. After an error, which is logged unless it repeats, the next call takes the next address.
    async fn call(&mut self, purpose: Purpose) -> Option<(Stream, Hello)> {
        self.update_targets();
        let (resolver, last_error) = self.targets.first_mut()?;
        let error = match call(&self.shared, resolver, self.peer, purpose).await {
            Ok(answer) => {
                last_error.clear();
                return Some(answer);
            }
            Err(error) => error,
        };
        if std::mem::replace(last_error, error.to_string()) != *last_error {
            let (peer, address) = (self.peer, resolver.address());
            if error.is_usual() {
                tracing::info!(%peer, %address, %error, "cannot connect; trying again");
            } else {
                tracing::warn!(%peer, %address, %error, "cannot connect; trying again");
            }
        }
        self.targets.rotate_left(1);
        None
    }

    /// Learns which disk the founder has and whether the cluster is formed.
    async fn meet(&mut self) {
        if let Some((_, hello)) = self.call(Purpose::Form).await {
            let _ = self.shared.events.send(Event::Heard(hello)).await;
        }
    }

    /// `is_first` says whether it is this node's turn to call.
    async fn stay_connected(&mut self, is_first: bool) {
        let (mut pause, mut seen) = (BACKOFF_MIN, Instant::now());
        let mut searched = Instant::now();
        loop {
            if !is_first {
                tokio::time::sleep(jittered(FALLBACK)).await;
            }

            // A connection that exists now was opened by the peer, perhaps by a process that has been replaced.
            let mut is_replaced = false;
            if searched.elapsed() >= LOOK_AGAIN {
                is_replaced = self.find_successor().await;
                searched = Instant::now();
            }

            let is_connected = self.shared.connected_disk(self.peer).is_some() && !is_replaced;
            if is_connected || self.shared.is_cut(self.peer) {
                seen = Instant::now();
            } else {
                let began = Instant::now();
                // A connector can take seconds, in which the peer may be cut off.
                if let Some((stream, hello)) = self.call(Purpose::Connect).await
                    && !self.shared.is_cut(self.peer)
                {
                    self.converse(stream, hello).await;
                    seen = Instant::now();
                }
                pause = if began.elapsed() > GOOD { BACKOFF_MIN } else { (pause * 2).min(BACKOFF_MAX) };
            }
            let may_be_gone = self.configured.is_none() && self.shared.right_disk(self.peer).is_none();
            let absent = if may_be_gone { (seen.elapsed() / 100).min(ABSENT_MAX) } else { Duration::ZERO };
            tokio::time::sleep(jittered(pause.max(absent))).await;
        }
    }

    async fn converse(&mut self, stream: Stream, hello: Hello) {
        let shared = self.shared.clone();
        let address = match (stream.tcp_addresses(), self.targets.first()) {
            (Ok(Some((local, remote))), _) => {
                let _ = shared.events.send(Event::LocalIp(local.ip().to_canonical())).await;
                remote.to_string()
            }
            (Ok(None), Some((resolver, _))) => resolver.address().to_string(),
            _ => return,
        };

        tokio::select! {
            () = link::run(stream, hello.replica, &address, &shared) => {}
            () = self.wait_for_successor() => {}
        }
    }

    async fn wait_for_successor(&mut self) {
        loop {
            tokio::time::sleep(LOOK_AGAIN).await;
            if self.find_successor().await {
                return;
            }
        }
    }

    /// Whether another process has replaced the connected process of the peer. If so, the next call goes to that
    /// successor. For example, a host name has moved to a new machine while the old process still runs.
    ///
    /// The successor is the process with the right disk. If no disk is known to be right, the successor is the process
    /// at the address to which the program has moved the peer.
    async fn find_successor(&mut self) -> bool {
        let Some(connected) = self.shared.connected_disk(self.peer) else { return false };
        let right = self.shared.right_disk(self.peer);
        let may_be_replaced = match right {
            Some(right) => right != connected,
            None => self.kind == AddressKind::Changed && self.found != Some(connected),
        };
        if !may_be_replaced || self.shared.is_cut(self.peer) {
            return false;
        }

        self.update_targets();
        for position in 0..self.targets.len() {
            let (resolver, _) = &mut self.targets[position];
            if right.is_none() && self.configured.as_ref() != Some(resolver.address()) {
                continue;
            }

            let Ok((_, hello)) = call(&self.shared, resolver, self.peer, Purpose::Form).await else {
                continue;
            };
            let disk = hello.replica.disk;
            self.found = Some(disk);
            if disk != connected && right.is_none_or(|right| right == disk) {
                tracing::info!(peer = %self.peer, %disk, "reconnecting: another process has replaced the peer");
                self.targets.rotate_left(position);
                return true;
            }
        }
        false
    }
}

/// A random time in `[pause / 2, pause]`, so that nodes that failed together do not call together.
fn jittered(pause: Duration) -> Duration {
    let (random, _) = Uuid::new_v4().as_u64_pair();
    let share = f64::from((random >> 32) as u32) / f64::from(u32::MAX);
    pause.mul_f64(0.5 + share / 2.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_two_nodes_exactly_one_calls() {
        let nodes = [(1, true), (2, true), (3, false), (4, false), (0, false)];
        let role = |is_founder| if is_founder { ClusterRole::Founder } else { ClusterRole::Learner };
        for (a, a_founds) in nodes {
            for (b, b_founds) in nodes.into_iter().filter(|(b, _)| *b != a) {
                let a_calls = calls(NodeId::new(a), role(a_founds), NodeId::new(b), b_founds);
                let b_calls = calls(NodeId::new(b), role(b_founds), NodeId::new(a), a_founds);
                assert!(a_calls != b_calls, "{a} and {b}");
            }
        }
    }

    #[test]
    fn a_learner_calls_founders_whatever_their_ids() {
        assert!(calls(NodeId::new(9), ClusterRole::Learner, NodeId::new(1), true));
        assert!(calls(NodeId::new(1), ClusterRole::Learner, NodeId::new(9), true));
    }

    #[test]
    fn a_jittered_pause_is_between_half_and_the_whole() {
        for _ in 0..100 {
            let pause = jittered(BACKOFF_MAX);
            assert!(pause >= BACKOFF_MAX / 2 && pause <= BACKOFF_MAX);
        }
    }
}
