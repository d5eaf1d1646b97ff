//! A replica writes a new [version](crate::StateMachine::VERSION) only when the others can read it: a leader its commands, and
//! each replica its snapshots.
//!
//! Otherwise the first upgraded node would fence all others, and could not go back. It needs the word of a majority, and of every
//! replica that lives and works. A replica that is down does not hold it up: if it returns with the old program, it is fenced.
//!
//! The question is a submit frame for [`VERSIONS`], an id that no group has. Its `sequence` names the group. The reply
//! repeats that, with the replica's version as `answered_below`. A node that does not know the question replies that it does
//! not lead, which counts as version 0.

use std::collections::BTreeSet;

use bytes::Bytes;
use raft_core::{GroupId, Liveness, NodeId, Time};
use raft_wal::{Entry, EntryKind};

use crate::frame::{FrameBody, Taken};
use crate::node::group::{Group, Versions};
use crate::node::host::Host;
use crate::node::{Node, limits};
use crate::request::{Origin, RequestId, open_command};
use crate::versions::Stored;

/// Only the root group has incarnation 0.
pub(in crate::node) const VERSIONS: GroupId = GroupId::new(u32::MAX - 1, 0);

/// Whether the replicas read a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::node) enum Consent {
    Given,
    /// Some have not answered yet, or there is no majority.
    Pending,
    Withheld,
}

impl Group {
    /// Whether this leader may append a command that its own machine knows. If it cannot tell yet, it asks, and the command is
    /// tried again like one that met an overload.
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

    /// The machine gets committed entries. Their versions are in use.
    pub(in crate::node) fn note_versions(&mut self, entries: &[Entry]) {
        if self.applier.version() > self.versions.admitted {
            let commands = entries.iter().filter(|entry| entry.kind == EntryKind::Command);
            let versions =
                commands.filter_map(|entry| Some(Stored::open(&open_command(&entry.payload)?.1).version()));
            self.versions.admitted = versions.fold(self.versions.admitted, u32::max);
        }
    }

    /// Whether this replica may write a version. Asks those that have not said yes.
    pub(in crate::node) fn consent(&mut self, host: &mut Host, now: Time, version: u32) -> Consent {
        if version <= self.versions.admitted {
            return Consent::Given;
        }
        if version > host.write_version {
            return Consent::Withheld;
        }
        let (mut readers, mut others, mut verdict) = (vec![host.id], Vec::new(), None);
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
            tracing::info!(group = %self.id, version, "the replicas read this version");
            self.versions = Versions { admitted: version, ..Versions::default() };
            return Consent::Given;
        }
        if now >= self.versions.ask_at {
            self.versions.ask_at = now.after(limits::RETRY_INTERVAL);
            for node in others {
                host.send(
                    VERSIONS,
                    node,
                    FrameBody::Submit { request: question(host, self.id), command: Bytes::new() },
                );
            }
        }
        verdict.unwrap_or(Consent::Pending)
    }
}

fn question(host: &Host, group: GroupId) -> RequestId {
    RequestId { origin: Origin { node: host.id, boot: 0 }, sequence: group.as_u64(), answered_below: 0 }
}

impl Node {
    /// Lets no group here begin to write a later version, on this node or another. See
    /// [`NodeBuilder::write_version`](crate::NodeBuilder::write_version).
    pub fn set_write_version(&mut self, at_most: u32) {
        self.host.write_version = at_most;
        // The others would go by the last answer once more.
        let versioned = self.groups.values().filter(|group| group.applier.version() > 0);
        let told = versioned.flat_map(|group| {
            group.others().chain(group.core.soft_state().leader).map(|node| (node, group.id))
        });
        for (node, group) in told.collect::<BTreeSet<_>>() {
            self.on_version_request(node, question(&self.host, group));
        }
    }

    pub(in crate::node) fn on_version_request(&mut self, from: NodeId, mut request: RequestId) {
        let version = self
            .groups
            .get(&GroupId::from_u64(request.sequence))
            .map(|group| group.applier.version().min(self.host.write_version.max(group.versions.admitted)));
        request.answered_below = version.unwrap_or(0).into();
        let taken = if version.is_some() { Taken::Appended } else { Taken::Overloaded };
        self.host.send(VERSIONS, from, FrameBody::SubmitReply { request, taken });
    }

    pub(in crate::node) fn on_version_reply(&mut self, from: NodeId, request: RequestId, taken: Taken) {
        let group = self.groups.get_mut(&GroupId::from_u64(request.sequence));
        if let (Some(group), Liveness::Live(life)) = (group, self.host.liveness(from)) {
            let version = u32::try_from(request.answered_below).unwrap_or(0);
            group.versions.said.insert(from, (life, (taken != Taken::Overloaded).then_some(version)));
            self.ready.insert(group.id);
        }
    }
}
