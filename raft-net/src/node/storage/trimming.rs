//! Keeps a log about as short as its readers allow, for the groups that [ask for it](Node::trim_log).
//!
//! A segment file can go only when the log starts after its last entry, and a log starts only after a state. So a group whose
//! readers need the log takes a state at the end of each segment. A long log skips some: with `n` states, the next one waits
//! for `n / 2` times its own size, which makes the least of the states and the unneeded entries together.
//!
//! What remains is the unneeded part of the first segment. So the less space is free, the earlier segments end.

use std::time::Duration;

use raft_core::{GroupId, LogIndex, Time};
use raft_wal::{DiskRoom, Wal};

use crate::node::Node;
use crate::node::group::Group;
use crate::node::host::Host;
use crate::node::storage::space_state::Trimmed;

/// How often to look at logs that wait for a follower. The group may sleep while that follower is away.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);

impl Node {
    /// Keeps the log of an open group short. See [`Logs::trim_log`](crate::log_machine::Logs::trim_log).
    pub fn trim_log(&mut self, group: GroupId, segment_bytes: u64) {
        if let Some(open) = self.groups.get_mut(&group) {
            self.wal.set_segment_bytes(group, Some(segment_bytes));
            open.trimmed = Some(Trimmed { segment_bytes, rolled_at: self.host.pace.written });
            self.ready.insert(group);
        }
    }

    /// The free space was measured. `has_changed` says whether the disk has become full, or has got room again.
    pub(super) fn adapt_trimming(&mut self, now: Time, free: u64, has_changed: bool) {
        self.host.pace.adapt(free, self.groups.len());
        if !has_changed && now < self.host.pace.recheck_at {
            return;
        }

        self.host.pace.recheck_at = now.after(RECHECK_INTERVAL);
        for (id, group) in self.groups.iter_mut().filter(|(_, group)| group.trimmed.is_some()) {
            group.snapshots.is_log_too_long |= has_changed;
            self.ready.extend(group.snapshots.is_log_too_long.then_some(*id));
        }
    }
}

impl Group {
    /// Whether the log is trimmed, and kept for its readers.
    fn follows_segments(&self) -> bool {
        self.trimmed.is_some() && self.applier.is_ready() && self.applier.unneeded() < LogIndex::new(u64::MAX)
    }

    /// The bytes of log between two states, if the node's limit is `interval`.
    pub(super) fn state_interval(&self, interval: u64) -> u64 {
        let trimmed = self.trimmed.filter(|_| !self.follows_segments());
        trimmed.map_or(interval, |trimmed| interval.min(trimmed.segment_bytes))
    }

    /// The last entry to apply in one go: the commit index, or the end of a segment before it.
    pub(crate) fn apply_limit(&self, wal: &Wal) -> LogIndex {
        let next = self.applier.applied().next();
        let commit = self.core.commit();
        let may_end = next < commit && self.follows_segments();
        may_end.then(|| wal.segment_end(self.id, next)).flatten().map_or(commit, |end| end.min(commit))
    }

    /// Captures a state, if the machine has just applied the last entry of a segment.
    pub(super) fn capture_at_segment_end(&mut self, host: &Host, now: Time, wal: &Wal) {
        let applied = self.applier.applied();
        if self.follows_segments()
            && self.snapshots.applied_bytes >= self.snapshots.spacing()
            && wal.segment_end(self.id, applied) == Some(applied)
        {
            self.capture_state(host, now, wal);
            self.note_roll(host);
        }
    }

    /// Ends the open segment, if the free space calls for that.
    pub(crate) fn roll_early(&mut self, host: &Host, wal: &mut Wal, room: DiskRoom) {
        let Some(Trimmed { rolled_at, .. }) = self.trimmed else { return };
        let least = host.pace.least.max(self.snapshots.spacing());
        if room == DiskRoom::Enough
            && host.pace.written - rolled_at >= host.pace.round
            && wal.open_segment_bytes(self.id) >= least
        {
            wal.roll_segment(self.id);
            self.note_roll(host);
        }
    }

    fn note_roll(&mut self, host: &Host) {
        if let Some(trimmed) = &mut self.trimmed {
            trimmed.rolled_at = host.pace.written;
        }
    }

    /// Whether the group should take a state although its log has not grown. That is the case if it has only one state,
    /// or if starting the log after the newest state would free a segment.
    pub(super) fn lacks_spare_state(&self, wal: &Wal) -> bool {
        let start = self.core.log().before().index;
        let newest = self.snapshots.newest;
        let frees_segment = || wal.segment_end(self.id, start.next()).is_some_and(|end| end <= newest);

        self.follows_segments()
            && LogIndex::ZERO < newest
            && newest < self.applier.applied()
            && newest > self.snapshots.spared
            && (newest == start || newest <= self.applier.unneeded() && frees_segment())
    }

    /// Whether the entries that were just applied allow older entries to be dropped. An idle group may get no other
    /// event that would trigger this.
    pub(crate) fn can_trim(&self) -> bool {
        self.follows_segments()
            && self.core.fault().is_none()
            && self.applier.unneeded() > self.snapshots.unneeded
            && self.snapshots.newest > self.core.log().before().index
    }
}
