//! A replica writes a new [version](crate::StateMachine::VERSION) only when the others can read it: a leader its commands, and
//! each replica its snapshots.
//!
//! Otherwise the first upgraded node would fence all others, and could not go back. It needs the word of a majority, and of every
//! replica that lives and works. A replica that is down does not hold it up: if it returns with the old program, it is fenced.
//!
//! The question is a [`ControlMessage::VersionRequest`]. A node that does not know the question counts as reading version 0.

use std::collections::BTreeSet;

use raft_core::{GroupId, Liveness, NodeId, Time};
use raft_wal::Entry;

use crate::control::ControlMessage;
use crate::frame::Taken;
use crate::machine::dedup::version_of;
use crate::node::group::{Group, Versions};
use crate::node::host::Host;
use crate::node::{Node, limits};
use crate::versions::Stored;

/// Whether the replicas read a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::node) enum Consent {
    Given,
    /// Some have not answered yet, or there is no majority.
    Pending,
    Withheld,
}

impl Group {
    /// Checks that the replicas can read the version of a command. If that is not known yet, the leader asks them, and
    /// the command is retried as if the leader were overloaded.
    pub(in crate::node) fn admit_version(
        &mut self,
        host: &mut Host,
        now: Time,
        command: &[u8],
    ) -> Result<(), Taken> {
        if self.applier.version() <= self.versions.admitted {
            return Ok(());
        }

        match self.consent(host, now, Stored::open(command).version()) {
            Consent::Given => Ok(()),
            Consent::Pending => Err(Taken::Overloaded),
            Consent::Withheld => Err(Taken::UnknownCommand),
        }
    }

    /// Admits the versions of committed entries, because those versions are already in use.
    pub(in crate::node) fn note_versions(&mut self, entries: &[Entry]) {
        if self.applier.version() > self.versions.admitted {
            self.versions.admitted = entries.iter().map(version_of).fold(self.versions.admitted, u32::max);
        }
    }

    /// Whether this replica may write a version. Sends a request to the replicas that have not confirmed it.
    pub(in crate::node) fn consent(&mut self, host: &mut Host, now: Time, version: u32) -> Consent {
        if version <= self.versions.admitted {
            return Consent::Given;
        }
        if version > host.write_version {
            return Consent::Withheld;
        }

        let mut readers = vec![host.id];
        let mut others = Vec::new();
        let mut verdict = None;
        let replicas: BTreeSet<NodeId> = self.core.peers().chain(self.others()).collect();
        for node in replicas.into_iter().filter(|node| !self.unfit.contains_key(node)) {
            let Liveness::Live(life) = host.liveness(node) else { continue };
            match self.versions.said.get(&node).filter(|(on, _)| *on == life).map(|(_, said)| *said) {
                Some(Some(reads)) if reads >= version => {
                    readers.push(node);
                    continue;
                }
                Some(Some(_)) => verdict = Some(Consent::Withheld),
                Some(None) => {}
                None => verdict = verdict.or(Some(Consent::Pending)),
            }
            others.push(node);
        }

        if verdict.is_none() && self.core.membership().is_quorum(|voter| readers.contains(&voter.node)) {
            tracing::info!(group = %self.id, version, "the replicas support this version");
            self.versions = Versions { admitted: version, ..Versions::default() };
            return Consent::Given;
        }

        if now >= self.versions.ask_at {
            self.versions.ask_at = now.after(limits::RETRY_INTERVAL);
            for node in others {
                host.send_control(node, ControlMessage::VersionRequest { group: self.id });
            }
        }

        verdict.unwrap_or(Consent::Pending)
    }
}

impl Node {
    /// Lets no group here begin to write a later version, on this node or another. See
    /// [`NodeBuilder::write_version`](crate::NodeBuilder::write_version).
    pub fn set_write_version(&mut self, at_most: u32) {
        self.host.write_version = at_most;
        // Tell the other replicas now, or their next decision would rely on this node's previous reply.
        for (group, node) in self.version_listeners() {
            self.send_version(node, group, self.host.id);
        }
    }

    /// The other replicas that may have asked which version this node reads.
    pub(crate) fn version_listeners(&self) -> BTreeSet<(GroupId, NodeId)> {
        let versioned = self.groups.values().filter(|group| group.applier.version() > 0);
        let told = versioned.flat_map(|group| {
            group.others().chain(group.core.soft_state().leader).map(|node| (group.id, node))
        });
        told.filter(|(_, node)| *node != self.me.node).collect()
    }

    /// Whether a replica here may write its state in the version of this program. `None` until the others have answered.
    pub(crate) fn may_write_own_version(&mut self, now: Time, group: GroupId) -> Option<bool> {
        let group = self.groups.get_mut(&group)?;
        let consent = group.consent(&mut self.host, now, group.applier.version());

        (consent != Consent::Pending).then_some(consent == Consent::Given)
    }

    /// Tells a node which version the replica here reads. `requester` is this node if the other one has not asked.
    pub(in crate::node) fn send_version(&mut self, to: NodeId, group: GroupId, requester: NodeId) {
        let version = self
            .groups
            .get(&group)
            .map(|group| group.applier.version().min(self.host.write_version.max(group.versions.admitted)));
        self.host.send_control(to, ControlMessage::VersionReply { group, requester, version });
    }

    pub(in crate::node) fn on_version_reply(&mut self, from: NodeId, group: GroupId, version: Option<u32>) {
        let group = self.groups.get_mut(&group);
        if let (Some(group), Liveness::Live(life)) = (group, self.host.liveness(from)) {
            group.versions.said.insert(from, (life, version));
            self.ready.insert(group.id);
        }
    }
}
