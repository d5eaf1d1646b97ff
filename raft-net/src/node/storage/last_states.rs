//! The states that a node takes before a clean stop, so that its next start need not replay its logs.
//!
//! A node may have thousands of groups. Their files are therefore written without a sync, and one sync covers them all. Only then
//! does the log keep them, so a crash in between leaves files that the next start deletes. Finally the
//! log empties its journal, whose data a start would write again.

use raft_core::{GroupId, Time};
use raft_wal::{DiskRoom, StateFile, UnsyncedState};

use crate::node::storage::state_work::{Kind, Purpose, Task, Written};
use crate::node::{Mutant, Node};

/// A group takes a last state if it has applied this share of the snapshot interval since its newest one: 256 KiB by default.
const SHARE_OF_INTERVAL: u64 = 64;
/// The most states that are captured and not written yet.
const AT_ONCE: usize = 16;
/// The sync belongs to no group. Instances count from 1.
const SYNC: Purpose = Purpose { group: GroupId::ROOT, instance: 0, kind: Kind::Take };

#[derive(Debug, Default)]
pub(crate) struct LastStates {
    /// The groups that have not begun. The last one has the most to replay.
    due: Vec<GroupId>,
    /// The groups that capture or write their state, each with its instance.
    begun: Vec<(GroupId, u64)>,
    written: Vec<(Written, UnsyncedState)>,
    /// Whether to empty the journal after the last state.
    is_journal_due: bool,
}

impl Node {
    /// Lets each group take a state that would otherwise replay much of its log at the next start, the longest first. Does nothing
    /// on a disk that is nearly full. See [`NodeHandle::prepare_restart`](crate::NodeHandle::prepare_restart).
    pub fn take_last_states(&mut self) {
        if self.disk_room() != DiskRoom::Enough {
            return;
        }

        let least = self.options.limits.snapshot_interval / SHARE_OF_INTERVAL;
        let in_memory = self.groups.values().filter(|group| !group.applier.is_on_disk());
        let mut due: Vec<(u64, GroupId)> = in_memory
            .filter(|group| group.snapshots.applied_bytes > least.max(group.snapshots.state_bytes))
            .map(|group| (group.snapshots.applied_bytes, group.id))
            .collect();

        due.sort_unstable();
        self.last_states.due = due.into_iter().map(|(_, group)| group).collect();
        self.last_states.is_journal_due = true;
    }

    /// Begins no further state. Those that have begun are still kept.
    pub fn end_last_states(&mut self) {
        self.last_states.due.clear();
    }

    /// Whether the work of [`Node::take_last_states`] is unfinished.
    pub fn is_taking_last_states(&self) -> bool {
        self.has_unkept_states() || self.last_states.is_journal_due || self.wal.is_emptying_journal()
    }

    fn has_unkept_states(&self) -> bool {
        let LastStates { due, begun, written, .. } = &self.last_states;
        !(due.is_empty() && begun.is_empty() && written.is_empty()) || self.host.states.contains(SYNC)
    }

    /// Begins the next states, or syncs all of them after the last one.
    pub(in crate::node) fn continue_last_states(&mut self, now: Time) {
        if !self.is_taking_last_states() {
            return;
        }

        // A machine may have failed to write its state, and a group may have been closed.
        let states = &mut self.last_states;
        states.begun.retain(|(id, instance)| {
            self.groups
                .get(id)
                .is_some_and(|group| group.instance == *instance && group.snapshots.is_taking_last())
        });

        while states.begun.len() < AT_ONCE
            && let Some(id) = states.due.pop()
        {
            let Some(group) = self.groups.get_mut(&id) else { continue };
            if group.take_last_state(&mut self.host, now, &self.wal) {
                states.begun.push((id, group.instance));
            }
        }

        if states.begun.is_empty() && !states.written.is_empty() && !self.host.states.contains(SYNC) {
            let skips_sync = self.host.has(Mutant::KeepsUnsyncedStates);
            self.host
                .states
                .request(SYNC, Task::SyncStates { states: std::mem::take(&mut states.written), skips_sync });
        }

        if !self.has_unkept_states() && std::mem::take(&mut self.last_states.is_journal_due) {
            self.wal.empty_journal();
        }
        self.host.has_news |= !self.is_taking_last_states();
    }

    pub(super) fn last_state_written(&mut self, purpose: Purpose, state: UnsyncedState, bytes: u64) {
        self.last_states.begun.retain(|begun| *begun != (purpose.group, purpose.instance));
        self.last_states.written.push((Written { purpose, bytes }, state));
    }

    pub(super) fn last_states_synced(&mut self, states: Vec<(Written, StateFile)>) {
        self.host.has_news = true;

        for (Written { purpose, bytes }, state) in states {
            if let Some(group) =
                self.groups.get_mut(&purpose.group).filter(|it| it.instance == purpose.instance)
            {
                group.state_taken(&mut self.host, state, bytes);
                self.ready.insert(purpose.group);
            }
        }
    }
}
