//! A follower that has readers asks its leader for prompt commits, in a group that otherwise does without them.
//!
//! It asks only while it holds an entry that it does not know to be committed, so a sleeping group sleeps on. The leader's
//! promise runs out by itself, and a new leader is asked again.
//!
//! The request is a submit frame for [`COMMITS`], an id that no group has. Its `sequence` names the group. A node that does
//! not know it replies that it does not lead, which is ignored.

use bytes::Bytes;
use raft_core::{GroupId, NodeId, Time};

use crate::frame::FrameBody;
use crate::node::Node;
use crate::node::group::Group;
use crate::node::host::Host;
use crate::request::{Origin, RequestId};

pub(in crate::node) const COMMITS: GroupId = GroupId::new(u32::MAX - 4, 0);
/// For how many entries one request counts.
const ENTRIES: u64 = 1_024;

impl Group {
    /// Asks once for each term, quarter of [`ENTRIES`] and second. The last makes up for lost requests.
    pub(in crate::node) fn ask_for_commits(&mut self, host: &mut Host, now: Time) {
        let (state, last) = (self.core.soft_state(), self.core.log().last_index());
        let (Some(asked), Some(leader)) = (&mut self.asked_for_commits, state.leader) else { return };
        if leader == host.id || last <= self.core.commit() || !self.applier.needs_prompt_commits() {
            return;
        }
        let occasion = (state.term, last.as_u64() / (ENTRIES / 4), now.as_micros() / 1_000_000);
        if std::mem::replace(asked, occasion) != occasion {
            let origin = Origin { node: host.id, boot: 0 };
            let request = RequestId { origin, sequence: self.id.as_u64(), answered_below: 0 };
            host.send(COMMITS, leader, FrameBody::Submit { request, command: Bytes::new() });
        }
    }
}

impl Node {
    pub(in crate::node) fn on_commits_request(&mut self, from: NodeId, request: RequestId) {
        if let Some(group) = self.groups.get_mut(&GroupId::from_u64(request.sequence)) {
            group.core.tell_commits(from, ENTRIES);
            self.ready.insert(group.id);
        }
    }
}
