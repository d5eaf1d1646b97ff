//! Which requests a node takes, and how they end when nothing else ends them.

use raft_core::{GroupId, Time};

use crate::node::group::Group;
use crate::node::output::Ticket;
use crate::node::request::requests::{Kind, Pending, Query};
use crate::node::{ENDS_WITH_GROUP, Node};
use crate::outcome::{Refusal, UnknownReason};

impl Node {
    /// Refuses all further requests and ends the pending ones. Writes that are in flight go on, so wait for
    /// [`Node::is_disk_idle`] before you end the process.
    pub fn stop(&mut self) {
        self.is_stopping = true;
        for (ticket, pending) in self.host.requests.take_all() {
            self.host.answer(ticket, pending.abandoned(Refusal::Stopping, UnknownReason::Stopped));
        }
    }

    /// Whether the disk is behind by no more than [`Limits::unwritten_bytes`](crate::sans_io::Limits::unwritten_bytes).
    /// If it is further behind, the node refuses commands and batches, so a driver should hold them back.
    pub fn has_room(&self) -> bool {
        self.wal.unwritten_bytes() + self.host.batch_bytes <= self.options.limits.unwritten_bytes
    }

    /// Whether a command or batch of `size` bytes is taken now.
    pub(in crate::node) fn admit_write(&self, group: GroupId, size: usize) -> Result<(), Refusal> {
        self.admit(group, size)?;
        let limit = self.options.limits.unwritten_bytes;
        if self.has_room() { Ok(()) } else { Err(Refusal::Overloaded { limit }) }
    }

    /// Whether a request of `size` bytes is taken now. Only requests to open groups are.
    pub(in crate::node) fn admit(&self, group: GroupId, size: usize) -> Result<(), Refusal> {
        let limits = &self.options.limits;
        if self.is_stopping {
            return Err(Refusal::Stopping);
        }
        let open = self.groups.get(&group).ok_or(Refusal::NoSuchGroup(group))?;
        if open.core.fault().is_some() {
            Err(Refusal::Fenced(group))
        } else if size > limits.command_bytes {
            Err(Refusal::TooLarge { size, limit: limits.command_bytes })
        } else if self.host.requests.len() + self.host.requests.len_of(group) >= limits.pending_requests {
            Err(Refusal::Overloaded { limit: limits.pending_requests })
        } else {
            Ok(())
        }
    }

    /// Refuses a request that waits for later entries, if this replica gets none. All nodes follow the root group.
    pub(in crate::node) fn check_follows(&self, group: GroupId) -> Result<(), Refusal> {
        let is_removed = group != GroupId::ROOT && self.groups.get(&group).is_some_and(Group::is_removed);
        if is_removed { Err(Refusal::Removed(group)) } else { Ok(()) }
    }

    /// Ends the requests whose time has run out.
    pub(in crate::node) fn end_overdue(&mut self, now: Time) {
        while let Some((ticket, pending)) = self.host.requests.take_overdue(now) {
            self.forget(ticket, &pending);
            self.host.answer(ticket, pending.timed_out());
        }
    }

    fn forget(&mut self, ticket: Ticket, pending: &Pending) {
        let group = self.groups.get_mut(&pending.group).expect(ENDS_WITH_GROUP);
        if let Kind::Query(Query { read, .. }) | Kind::Refused { read, .. } = &pending.kind {
            group.core.cancel_read(*read);
        }
        group.waiting.forget(ticket, &pending.kind);
    }
}
