//! Closing and removing the groups of a node.
//!
//! A group ends at once, but other threads may still have its machine. It is *closing* until they are done and a worker has dropped
//! the machine, which may take long or panic.

use bytes::Bytes;
use raft_core::{Fault, GroupId, LogId, Time};
use raft_wal::{GroupState, Round};

use crate::machine::catch_panic;
use crate::node::Node;
use crate::node::output::Ticket;
use crate::node::storage::disk::Owed;
use crate::node::storage::state_work::{Finished, Kind, Purpose, Remains, Task};
use crate::outcome::Outcome;

/// A group that has ended here.
pub(super) struct Closing {
    pub(super) group: GroupId,
    instance: u64,
    remains: Remains,
    /// For a group that keeps its log: the state to reopen it with, once this round is durable.
    pub(super) kept: Option<(Round, GroupState)>,
}

impl Node {
    /// Closes a group, and keeps its log. It can be opened again once [`Node::is_closing`] has ended.
    ///
    /// A group whose write the log has refused stays as it is until the node restarts, because its core and its log may differ.
    pub fn close_group(&mut self, now: Time, id: GroupId) {
        self.write_batch(now);

        let Some(group) = self.groups.get(&id).filter(|it| it.core.fault() != Some(Fault::HostContract))
        else {
            return;
        };
        let (Some(runs), Some(hard_state)) = (self.wal.runs(id), self.wal.hard_state(id)) else { return };

        let states = self.wal.states(id).into_iter().flatten().filter_map(|last| {
            Some(raft_wal::StateId { last, membership: group.core.membership_at(last.index)?.clone() })
        });
        let (genesis, note) = group.created.clone();
        let memberships = group.core.memberships_between(runs.before().index, runs.last_index()).to_vec();
        let states = states.collect();
        let doubt = self.wal.doubt(id);
        let state = GroupState {
            group: id,
            genesis,
            note,
            hard_state,
            runs,
            memberships,
            states,
            doubt,
            damage: None,
        };

        self.closed += 1;
        self.take_out(now, id, Some((self.disk.last, state)));
        self.host.unpublished.insert(id);
    }

    /// Whether a group that was closed or removed still has its machine, or writes that are not durable.
    pub fn is_closing(&self, group: GroupId) -> bool {
        self.closing.iter().any(|it| it.group == group)
    }

    /// Ends a group, if it is open.
    fn take_out(&mut self, now: Time, id: GroupId, kept: Option<(Round, GroupState)>) {
        let Some(mut open) = self.groups.remove(&id) else { return };

        if open.is_leader() {
            open.withdraw(&mut self.host, now, open.core.hard_state().term, None);
        }

        // If another node leads, keep that information. The group may continue without this replica, and its leader
        // will not announce itself again.
        if open.was_last_leader {
            self.host.leader_withdrew(id, open.core.hard_state().term, self.me.node);
            self.host.announce(id);
        }

        open.end_all(&mut self.host);
        self.host.neighbours.forget(id);
        self.host.led.remove(&id);
        self.campaigns.removed(id);
        if let Some(at) = open.timer {
            self.timers.remove(&(at, id));
        }

        let has_worker = open.applier.has_worker();
        let (machine, runner) = open.applier.into_parts();
        if has_worker || kept.is_some() {
            self.closing.push(Closing {
                group: id,
                instance: open.instance,
                remains: Remains { machine, runner },
                kept,
            });
        } else if let Err(why) = catch_panic(|| {
            drop(machine);
            Ok(())
        }) {
            tracing::error!(group = %id, %why, "cannot drop the state machine");
        }
    }

    /// Collects the machine or worker that a finished task returns to a closing group.
    pub(super) fn take_remains(&mut self, purpose: Purpose, result: Finished) {
        if let Some(closing) = self.closing.iter_mut().find(|it| it.instance == purpose.instance) {
            closing.remains.add(result);
        }
    }

    /// Takes the next step for each group that is closing.
    pub(super) fn continue_closing(&mut self) {
        let host = &mut self.host;
        let durable = self.wal.durable();
        let closed = self.closing.extract_if(.., |closing| {
            if host.states.has_any(closing.group, closing.instance) {
                return false;
            }
            if !closing.remains.is_empty() {
                let purpose = Purpose { group: closing.group, instance: closing.instance, kind: Kind::Work };
                host.states.request(purpose, Task::Release(std::mem::take(&mut closing.remains)));
                return false;
            }

            host.has_news = true;
            closing.kept.as_ref().is_none_or(|(round, _)| *round <= durable)
        });

        self.recovered.extend(closed.filter_map(|closing| Some((closing.group, closing.kept?.1))));
    }

    /// Whether this node has a log of the group, and that log has no later entry than `last`.
    pub(crate) fn ends_by(&self, group: GroupId, last: LogId) -> bool {
        let open = self.core(group).map(|core| core.log().last_id());
        open.or_else(|| self.wal.last(group)).is_some_and(|end| end <= last)
    }

    /// Removes a group and its log. Answers `ticket` when that is durable.
    ///
    /// The disk still remembers the group's votes and its last entry. If the group is opened here again, it starts in
    /// doubt up to that entry.
    pub fn remove_group(&mut self, now: Time, group: GroupId, ticket: Ticket) {
        let is_here = self.is_open(group) || self.recovered.contains_key(&group);
        if !is_here {
            self.write_batch(now); // It may hold an earlier removal, and the log refuses a batch with two.
        }

        self.take_out(now, group, None);
        self.closing.iter_mut().filter(|it| it.group == group).for_each(|it| it.kept = None);
        self.host.priorities.remove(&group);
        self.recovered.remove(&group);
        self.host.unpublished.insert(group);

        if self.wal.contains(group) {
            self.host.batch.remove(group);
            self.host.owed.push(Owed::Removal(group, ticket));
        } else if let Some(owed) = self.disk.owed_with_removal(group) {
            owed.push(Owed::Removal(group, ticket));
        } else {
            self.host.answer(ticket, Outcome::Done(Bytes::new()));
        }
    }
}
