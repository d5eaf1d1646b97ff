//! Which requests a node takes, and how they end when nothing else ends them.

use raft_core::{GroupId, Time};

use crate::node::Node;
use crate::node::group::Group;
use crate::node::output::Ticket;
use crate::node::request::requests::{Kind, Pending, Query};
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
        match self.groups.get(&group) {
            None if !self.is_stopping => Err(Refusal::NoSuchGroup(group)),
            Some(open) if !self.is_stopping && open.core.fault().is_some() => Err(Refusal::Fenced(group)),
            _ => self.admit_remote(group, size),
        }
    }

    /// The same for a request that needs no replica here.
    pub(in crate::node) fn admit_remote(&self, group: GroupId, size: usize) -> Result<(), Refusal> {
        let limits = &self.options.limits;
        if self.is_stopping {
            Err(Refusal::Stopping)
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
            let refusal = self.cause_of_timeout(&pending);
            self.host.answer(ticket, pending.timed_out(refusal));
        }
    }

    /// Why a request was not carried out in time.
    fn cause_of_timeout(&self, pending: &Pending) -> Refusal {
        let id = pending.group;
        let is_led = self.host.leaders.get(&id).is_some_and(|(_, node)| self.peer(*node).is_some());

        match (&pending.kind, self.groups.get(&id)) {
            (Kind::Query(query), _) if query.is_confirmed => Refusal::Behind(id),
            (Kind::Command(command), _) if is_led && command.was_put_off() => Refusal::LeaderBusy(id),
            (Kind::Command(query), _) if is_led && query.is_query() && query.holder.is_some() => {
                Refusal::LeaderBusy(id)
            }
            (Kind::Command(command), _) if command.is_remote => Refusal::NoMajority,
            (Kind::Command(_), Some(group)) if group.core.is_serving() => Refusal::LeaderBusy(id),
            (_, Some(group)) if group.core.soft_state().leader.is_none() => {
                let membership = group.core.membership();
                let me = self.me;
                if is_led && !membership.is_member(me) {
                    Refusal::NotMember(id)
                } else if group.is_loading() && membership.voters().voters() == [me] {
                    Refusal::Behind(id)
                } else {
                    Refusal::NoMajority
                }
            }
            _ => Refusal::NoMajority,
        }
    }

    fn forget(&mut self, ticket: Ticket, pending: &Pending) {
        // A remote command needs no group here.
        let Some(group) = self.groups.get_mut(&pending.group) else { return };
        if let Kind::Query(Query { read, .. }) | Kind::Refused { read, .. } = &pending.kind {
            group.core.cancel_read(*read);
        }
        group.waiting.forget(ticket, &pending.kind);
    }
}
