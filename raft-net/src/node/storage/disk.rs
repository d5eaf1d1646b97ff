//! What waits for the disk: the promises that depend on a round of the log, and how long the disk has been busy.

use std::collections::VecDeque;
use std::time::Duration;

use raft_core::{GroupId, PersistToken, Time};
use raft_wal::Round;

use crate::node::limits::{DISK_HANG, DISK_STALL};
use crate::node::output::Ticket;

/// Who must hear that a round is durable.
#[derive(Debug)]
pub(crate) enum Owed {
    /// The core of a group. The number is the [`instance`](crate::node::group::Group::instance) that wrote: a later
    /// group of the same id must not hear of it.
    Token(GroupId, u64, PersistToken),
    /// The caller that removed this group.
    Removal(GroupId, Ticket),
}

impl Owed {
    pub(crate) fn group(&self) -> GroupId {
        let (Self::Token(group, ..) | Self::Removal(group, _)) = self;
        *group
    }
}

#[derive(Debug, Default)]
pub(crate) struct Disk {
    owed: VecDeque<(Round, Vec<Owed>)>,
    /// The last round that was submitted to the log.
    pub(crate) last: Round,
    /// When the present flush began or last made progress, or when writes began to wait for one. `None` while the disk is
    /// idle.
    busy_since: Option<Time>,
    /// When the flush in flight was handed to the disk.
    pub(crate) flush_began: Option<Time>,
    /// Whether the present flush has taken longer than [`DISK_HANG`].
    pub(crate) hangs: bool,
}

impl Disk {
    /// [`Disk::done`] returns `owed` when this round is durable.
    pub(crate) fn owe(&mut self, round: Round, owed: Vec<Owed>) {
        self.last = round;
        self.owed.push_back((round, owed));
    }

    /// Who waits for the round that removes a group. `None` if no such round is pending.
    pub(crate) fn owed_with_removal(&mut self, group: GroupId) -> Option<&mut Vec<Owed>> {
        let is_removal = |owed: &Owed| matches!(owed, Owed::Removal(of, _) if *of == group);
        self.owed.iter_mut().map(|(_, owed)| owed).rfind(|owed| owed.iter().any(is_removal))
    }

    /// All rounds up to `round` are durable. Returns who must hear of it, in order.
    pub(crate) fn done(&mut self, round: Round) -> Vec<Owed> {
        self.busy_since = None;
        if std::mem::take(&mut self.hangs) {
            tracing::info!("the disk is responding again");
        }

        let mut due = Vec::new();
        while self.owed.front().is_some_and(|(of, _)| *of <= round)
            && let Some((_, mut owed)) = self.owed.pop_front()
        {
            if due.is_empty() { due = owed } else { due.append(&mut owed) }
        }
        due
    }

    /// The log has writes that are not durable.
    pub(crate) fn note_busy(&mut self, now: Time) {
        self.busy_since.get_or_insert(now);
    }

    /// A part of the present flush has ended at this time.
    pub(crate) fn progressed(&mut self, at: Time) {
        self.busy_since = self.busy_since.map(|since| since.max(at));
    }

    /// Notices a flush that does not end.
    pub(crate) fn watch(&mut self, now: Time) {
        if !self.hangs && self.stall(now) > DISK_HANG {
            self.hangs = true;
            tracing::warn!("the disk has been busy with one write for {DISK_HANG:?}: check the disk");
        }
    }

    /// For how long the disk has been busy without progress.
    pub(crate) fn stall(&self, now: Time) -> Duration {
        self.busy_since.map_or(Duration::ZERO, |since| now.since(since))
    }

    /// Whether that is longer than [`DISK_STALL`].
    pub(crate) fn is_stalled(&self, now: Time) -> bool {
        self.stall(now) > DISK_STALL
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_hangs_from_the_middle_of_a_long_flush_until_its_end() {
        let mut disk = Disk::default();
        disk.note_busy(Time::ZERO);
        disk.watch(Time::ZERO.after(DISK_HANG));
        assert!(!disk.hangs);
        disk.watch(Time::ZERO.after(2 * DISK_HANG));
        assert!(disk.hangs);
        disk.done(Round::ZERO);
        assert!(!disk.hangs);
    }
}
