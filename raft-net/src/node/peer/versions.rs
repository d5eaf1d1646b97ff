//! A leader appends a command of a new [version](crate::StateMachine::VERSION) only when its replicas can read it.
//!
//! Otherwise the first upgraded node to lead would fence all others. It needs the word of a majority, and of every replica
//! that lives and works. A replica that is down does not hold it up: if it returns with the old program, it is fenced.
//!
//! The question is a submit frame for [`VERSIONS`], an id that no group has. Its `sequence` names the group. The reply
//! repeats that, with the replica's version as `answered_below`. A node that does not know the question replies that it does
//! not lead, which counts as version 0.

use bytes::Bytes;
use raft_core::{GroupId, Liveness, NodeId, Time};

use crate::frame::{FrameBody, Taken};
use crate::node::group::{Group, Versions};
use crate::node::host::Host;
use crate::node::{Node, limits};
use crate::request::{Origin, RequestId};
use crate::versions::Stored;

/// Only the root group has incarnation 0.
pub(in crate::node) const VERSIONS: GroupId = GroupId::new(u32::MAX - 1, 0);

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
        let version = Stored::open(command).version();
        if version <= self.versions.admitted {
            return Ok(());
        }
        let (mut readers, mut others, mut verdict) = (vec![host.id], Vec::new(), None);
        for node in self.core.peers().filter(|node| !self.unfit.contains_key(node)) {
            let Liveness::Live(life) = host.liveness(node) else { continue };
            match self.versions.said.get(&node).filter(|(on, _)| *on == life).map(|(_, said)| *said) {
                Some(Some(reads)) if reads >= version => {
                    readers.push(node);
                    continue;
                }
                Some(Some(_)) => verdict = Some(Taken::UnknownCommand),
                Some(None) => {}
                None => verdict = verdict.or(Some(Taken::Overloaded)),
            }
            others.push(node);
        }
        if verdict.is_none() && self.core.membership().is_quorum(|voter| readers.contains(&voter.node)) {
            tracing::info!(group = %self.id, version, "the replicas read this version of commands");
            self.versions = Versions { admitted: version, ..Versions::default() };
            return Ok(());
        }
        if now >= self.versions.ask_at {
            self.versions.ask_at = now.after(limits::RETRY_INTERVAL);
            let origin = Origin { node: host.id, boot: 0 };
            let request = RequestId { origin, sequence: self.id.as_u64(), answered_below: 0 };
            for node in others {
                host.send(VERSIONS, node, FrameBody::Submit { request, command: Bytes::new() });
            }
        }
        Err(verdict.unwrap_or(Taken::Overloaded))
    }
}

impl Node {
    pub(in crate::node) fn on_version_request(&mut self, from: NodeId, mut request: RequestId) {
        let version =
            self.groups.get(&GroupId::from_u64(request.sequence)).map(|group| group.applier.version());
        request.answered_below = version.unwrap_or(0).into();
        let taken = if version.is_some() { Taken::Appended } else { Taken::Overloaded };
        self.host.send(VERSIONS, from, FrameBody::SubmitReply { request, taken });
    }

    pub(in crate::node) fn on_version_reply(&mut self, from: NodeId, request: RequestId, taken: Taken) {
        let group = self.groups.get_mut(&GroupId::from_u64(request.sequence));
        if let (Some(group), Liveness::Live(life)) = (group, self.host.liveness(from)) {
            let version = u32::try_from(request.answered_below).unwrap_or(0);
            group.versions.said.insert(from, (life, (taken != Taken::Overloaded).then_some(version)));
        }
    }
}
