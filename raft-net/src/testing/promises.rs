//! Watches the nodes of a simulated cluster for faults of the library that no state and no answer shows.

use std::time::Duration;

use raft_core::{LogIndex, ReplicaId};
use raft_wal::StoredState;

use super::host::{Host, Process};
use super::violation::Violation;
use super::world::World;
use crate::machine::dedup::version_of;
use crate::simulation::Micros;

/// For how long a replica may lead while it loads, although another one could. It takes the word of the others for some seconds.
const HAND_OVER_WITHIN: Micros = 6_000_000;
/// For how long a replica may rely on a leader that has been replaced, or a leader on what a replica has said.
const OUTDATED_FOR: Micros = 5_000_000;

fn is_readable(state: &StoredState) -> bool {
    state.open().is_ok_and(|mut reader| std::io::copy(&mut reader, &mut std::io::sink()).is_ok())
}

impl<V> World<V> {
    pub(super) fn broken_promise(&mut self, host: usize, what: String) {
        self.violation.get_or_insert(Violation::BrokenPromise { node: host as u64 + 1, what });
    }

    /// Notes what a node has become, and whether the group relies on a replica that has not loaded its state.
    pub(super) fn watch(&mut self, host: usize) {
        let group = self.group();
        let Some(node) = self.node(host) else { return };
        let Some(core) = node.core(group) else { return };
        let host_of = |voter: &ReplicaId| self.hosts.iter().find(|host| host.id == *voter);
        let voters = || core.membership().voters().voters().iter().filter_map(host_of);
        let promoted =
            voters().find(|voter| voter.is_newcomer && !voter.has_applied).map(|voter| voter.id.node);
        let could_lead = |voter: &Host<V>| {
            let is_loaded = !voter.has_lost_state
                && voter.priority > 0
                && voter.process.as_ref().is_some_and(|it| !it.is_loading() && !it.is_applying());
            let is_heard =
                core.heard(voter.id.node).is_some_and(|at| self.clock().since(at) < Duration::from_secs(1));
            is_loaded && is_heard && core.matched(voter.id.node) == Some(core.log().last_index())
        };
        let is_loading = self.hosts[host].process.as_ref().is_some_and(Process::is_loading);
        let blocks = is_loading && core.is_serving() && voters().any(could_lead);
        let membership = core.membership().clone();
        let is_in_doubt = core.is_in_doubt();
        self.is_upgrade_final |= node.admitted_version(group) > self.first.version;

        let watched = &mut self.hosts[host];
        watched.membership = membership;
        watched.is_in_doubt = is_in_doubt;
        let Some(process) = &mut watched.process else { return };
        process.blocks_since = blocks.then(|| process.blocks_since.unwrap_or(self.now));
        let leads = process.blocks_since.is_some_and(|since| self.now - since > HAND_OVER_WITHIN);
        let preferred = process.node.take_preferred(group);

        let found = promoted
            .map(|node| (node, "has got a vote"))
            .or(leads.then_some((watched.id.node, "goes on leading")));
        if let Some((node, role)) = found {
            self.violation.get_or_insert(Violation::NotLoaded { node: node.as_u64(), role });
        }
        if let Some(successor) = preferred {
            self.check_successor(host, successor.as_u64() as usize - 1);
        }
    }

    /// A leader has begun to hand over to a voter with a higher priority.
    fn check_successor(&mut self, leader: usize, successor: usize) {
        let Some(core) = self.node(leader).and_then(|node| node.core(self.group())) else { return };
        let Some((process, health)) = self.hosts[successor].process.as_ref().zip(self.health(successor))
        else {
            return;
        };

        // For a short time, the leader may rely on what the successor reported before its restart.
        if health.last_contact.is_none() && self.now - process.began <= OUTDATED_FOR {
            return;
        }

        let long_ago = process.began.max(self.now.saturating_sub(OUTDATED_FOR));
        let needed = self.history.era().committed_before(long_ago).min(core.commit());
        if health.applied < needed {
            let what = format!(
                "is to lead for its priority, but has applied only {} of {needed} entries",
                health.applied
            );
            self.broken_promise(successor, what);
        } else if process.handed_over_in.is_some_and(|term| term < core.hard_state().term) {
            self.broken_promise(
                successor,
                "is to lead for its priority, although it has handed over".to_owned(),
            );
        }
    }

    /// A node that starts can read each snapshot that its log has kept. The kit damages no file.
    pub(super) fn check_snapshots(&mut self, host: usize) {
        let group = self.group();
        let Some(process) = &mut self.hosts[host].process else { return };
        let wal = process.node.wal_mut();

        let mut kept = wal.states(group).into_iter().flatten().filter_map(|last| wal.state(group, last));
        if let Some(lost) = kept.find(|state| !is_readable(state)) {
            self.broken_promise(host, format!("has lost its snapshot of entry {}", lost.last().index));
        }
    }

    /// Holds what a replica says about the age of its state against the log.
    pub(super) fn check_staleness(&mut self, host: usize) {
        let Some(health) = self.health(host) else { return };
        let Some(staleness) = health.staleness else { return };

        let claimed = self.now.saturating_sub(staleness.as_micros() as Micros + OUTDATED_FOR);
        let needed = self.history.era().committed_before(claimed);
        if health.applied < needed && health.applied > LogIndex::ZERO {
            self.broken_promise(host, format!("calls its state {staleness:?} old, but lacks entry {needed}"));
        }
    }

    /// In a settled cluster, each replica knows the version that the log has reached.
    pub(super) fn check_versions(&mut self) {
        let in_use = self.history.era().log.iter().map(version_of).max().unwrap_or(0);

        for host in 0..self.hosts.len() {
            if self.health(host).is_some_and(|health| health.write_version < in_use) {
                self.broken_promise(host, format!("has forgotten that the group writes version {in_use}"));
            }
        }
    }
}
