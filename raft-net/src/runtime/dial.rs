//! Calls one peer: first to form the cluster, then to stay connected.
//!
//! Of two nodes that know each other's address, only one calls ([`calls`]). If both did, each new connection would
//! replace the other's.

use std::sync::Arc;
use std::time::{Duration, Instant};

use raft_core::{DiskId, NodeId};
use tokio::sync::watch;
use uuid::Uuid;

use crate::address::HostPort;
use crate::handshake::Purpose;
use crate::runtime::ClusterRole;
use crate::runtime::event::Event;
use crate::runtime::greet::{CallError, call};
use crate::runtime::link;
use crate::runtime::resolver::Resolver;
use crate::runtime::shared::Shared;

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
/// How often a node that is connected to the wrong disk of a peer looks for the right one.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// Whether this node calls `peer`, and not the other way round. A learner calls founders, which may not know its
/// address. Among founders, and among learners, the node with the lower id calls.
pub(crate) fn calls(me: NodeId, role: ClusterRole, peer: NodeId, peer_is_founder: bool) -> bool {
    match (role, peer_is_founder) {
        (ClusterRole::Learner, true) => true,
        (ClusterRole::Founder, false) => false,
        _ => me < peer,
    }
}

/// Calls `peer` for as long as the node runs. Returns once the cluster is formed if the peer calls this node instead.
pub(crate) async fn keep_calling(
    peer: NodeId,
    address: HostPort,
    shared: Arc<Shared>,
    mut is_formed: watch::Receiver<bool>,
) {
    let mut caller = Caller { peer, resolver: Resolver::new(address), shared, last_error: String::new() };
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
    if calls(shared.id(), shared.role, peer, shared.is_founder(peer)) {
        caller.stay_connected().await;
    }
}

struct Caller {
    peer: NodeId,
    resolver: Resolver,
    shared: Arc<Shared>,
    last_error: String,
}

impl Caller {
    /// Learns which disk the founder has and whether the cluster is formed.
    async fn meet(&mut self) {
        match call(&self.shared, &mut self.resolver, self.peer, Purpose::Form).await {
            Ok((_, hello)) => {
                self.last_error.clear();
                let _ = self.shared.events.send(Event::Heard(hello)).await;
            }
            Err(error) => self.note(&error),
        }
    }

    async fn stay_connected(&mut self) {
        let mut pause = BACKOFF_MIN;
        loop {
            if !self.shared.is_live(self.peer) && !self.shared.is_cut(self.peer) {
                let began = Instant::now();
                match call(&self.shared, &mut self.resolver, self.peer, Purpose::Connect).await {
                    Ok((stream, hello)) => {
                        self.last_error.clear();
                        if let Ok(address) = stream.tcp().peer_addr() {
                            let shared = self.shared.clone();
                            tokio::select! {
                                () = link::run(stream, hello.replica, address, &shared) => {}
                                () = self.right_disk_answers(hello.replica.disk) => {}
                            }
                        }
                    }
                    Err(error) => self.note(&error),
                }
                pause = if began.elapsed() > GOOD { BACKOFF_MIN } else { (pause * 2).min(BACKOFF_MAX) };
            }
            tokio::time::sleep(jittered(pause)).await;
        }
    }

    /// Returns when this node is connected to the wrong disk, and the same address leads to the right one. That happens if
    /// a host name moves to a new machine while the old process still runs.
    async fn right_disk_answers(&mut self, connected: DiskId) {
        loop {
            tokio::time::sleep(LOOK_AGAIN).await;
            let Some(right) = self.shared.right_disk(self.peer).filter(|right| *right != connected) else {
                continue;
            };
            let answer = call(&self.shared, &mut self.resolver, self.peer, Purpose::Form).await;
            if answer.is_ok_and(|(_, hello)| hello.replica.disk == right) {
                return tracing::info!(peer = %self.peer, "disconnected: its address leads to the right disk now");
            }
        }
    }

    /// Logs an error, unless it is the same as last time.
    fn note(&mut self, error: &CallError) {
        let text = error.to_string();
        if text == self.last_error {
            return;
        }
        let (peer, address) = (self.peer, self.resolver.address());
        if error.is_usual() {
            tracing::info!(%peer, %address, %error, "cannot connect; trying again");
        } else {
            tracing::warn!(%peer, %address, %error, "cannot connect; trying again");
        }
        self.last_error = text;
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
