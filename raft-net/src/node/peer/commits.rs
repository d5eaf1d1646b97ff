//! A follower that has readers asks its leader for prompt commits, in a group that otherwise does without them.
//!
//! It asks only while it holds an entry that it does not know to be committed, so a sleeping group sleeps on. The leader's
//! promise runs out by itself, and a new leader is asked again.
//!
//! The request is a [`ControlMessage::CommitsRequest`]. A node that does not know it replies that it does not lead, which is
//! ignored.

use raft_core::{GroupId, NodeId, Time};

use crate::control::ControlMessage;
use crate::node::Node;
use crate::node::group::Group;
use crate::node::host::Host;

/// For how many entries one request counts.
const ENTRIES: u64 = 1_024;

impl Group {
    /// Asks the leader for prompt commits. The request is repeated in each new term, after a quarter of [`ENTRIES`],
    /// and every second in case it was lost.
    pub(in crate::node) fn ask_for_commits(&mut self, host: &mut Host, now: Time) {
        let state = self.core.soft_state();
        let last = self.core.log().last_index();
        let (Some(asked), Some(leader)) = (&mut self.asked_for_commits, state.leader) else { return };
        if leader == host.id || last <= self.core.commit() || !self.applier.needs_prompt_commits() {
            return;
        }

        let occasion = (state.term, last.as_u64() / (ENTRIES / 4), now.as_micros() / 1_000_000);
        if std::mem::replace(asked, occasion) != occasion {
            host.send_control(leader, ControlMessage::CommitsRequest { group: self.id });
        }
    }
}

impl Node {
    pub(in crate::node) fn on_commits_request(&mut self, from: NodeId, group: GroupId) {
        if let Some(group) = self.groups.get_mut(&group) {
            group.core.tell_commits(from, ENTRIES);
            self.ready.insert(group.id);
        }
    }
}
