//! Records how a replica's log became the same as its leader's again. Nothing in the node depends on the record.

use raft_core::{LogIndex, Time};

use crate::node::limits::SILENCE;

/// How the log of a follower caught up with its leader's log. See [`Health::last_sync`](crate::Health::last_sync).
///
/// For example, a log ends with an uncommitted entry 3, and the new leader sends its own entries 3 and 4. Then
/// `previous_last` is 3, `first_conflict` is `Some(3)`, and `last` is 4.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogSync {
    /// Numbers the syncs since the group was opened, starting at 1.
    pub number: u64,
    /// The last entry of the log before the sync.
    pub previous_last: LogIndex,
    /// The first entry that conflicted with the leader's log. The follower dropped this entry and all later ones.
    pub first_conflict: Option<LogIndex>,
    /// The last entry of the snapshot that replaced the log, if the leader sent a snapshot.
    pub snapshot: Option<LogIndex>,
    /// The last entry of the log after the sync.
    pub last: LogIndex,
    /// Whether the sync ended because this replica won an election, which proves that its log has all committed
    /// entries. `last` then excludes the entries of the replica's own term.
    pub is_leader: bool,
}

/// The syncs of one replica.
#[derive(Debug, Default)]
pub(crate) struct LogSyncs {
    /// The [`LogSync::previous_last`] of a sync that begins with the leader's latest message.
    previous_last: LogIndex,
    /// When that message arrived.
    heard_at: Option<Time>,
    /// When a leader's message ended the last silence, unless a sync has completed since.
    resumed_at: Option<Time>,
    under_way: Option<Box<LogSync>>,
    completed: Option<Box<LogSync>>,
}

impl LogSyncs {
    pub(in crate::node) fn completed(&self) -> Option<LogSync> {
        self.completed.as_deref().copied()
    }

    /// The leader's message has found a log that ends with `last`.
    pub(in crate::node) fn heard_leader(&mut self, now: Time, last: LogIndex, is_returning: bool) {
        let is_recent = |at: Option<Time>| at.is_some_and(|at| now.since(at) < SILENCE);

        // A node that was frozen first reads the entries that wait in its old connection, and then connects again.
        // Those entries belong to the sync too.
        if !is_recent(self.resumed_at) {
            self.previous_last = last;
        }
        if !is_recent(self.heard_at) {
            self.resumed_at = Some(now);
        }
        self.heard_at = Some(now);

        if is_returning {
            self.begin();
        }
    }

    pub(in crate::node) fn truncated(&mut self, after: LogIndex) {
        let sync = self.begin();

        // A second leader may overwrite entries that arrived during this sync. They were never part of the earlier log.
        if after < sync.previous_last && sync.first_conflict.is_none_or(|first| after < first) {
            sync.first_conflict = Some(after.next());
        }
    }

    pub(in crate::node) fn snapshot_installed(&mut self, last: LogIndex) {
        self.begin().snapshot = Some(last);
    }

    /// This replica has won an election with a log that ends with `last`, so it has no log to catch up with.
    pub(super) fn elected(&mut self, last: LogIndex, is_returning: bool) {
        if is_returning {
            self.previous_last = last;
            self.begin();
        }

        self.under_way.iter_mut().for_each(|sync| sync.is_leader = true);
        self.complete(last);
    }

    fn begin(&mut self) -> &mut LogSync {
        let previous_last = self.previous_last;
        self.under_way.get_or_insert_with(|| Box::new(LogSync { previous_last, ..LogSync::default() }))
    }

    pub(super) fn is_under_way(&self) -> bool {
        self.under_way.is_some()
    }

    pub(super) fn complete(&mut self, last: LogIndex) {
        let Some(mut sync) = self.under_way.take() else { return };

        sync.number = self.completed().map_or(1, |previous| previous.number + 1);
        sync.last = last;
        self.completed = Some(sync);
        self.resumed_at = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn index(index: u64) -> LogIndex {
        LogIndex::new(index)
    }

    fn at(millis: u64) -> Time {
        Time::from_micros(millis * 1_000)
    }

    #[test]
    fn entries_that_waited_in_the_old_connection_of_a_frozen_node_belong_to_the_sync() {
        let mut syncs = LogSyncs::default();
        syncs.heard_leader(at(0), index(13), false);
        syncs.heard_leader(at(5_000), index(14), false);
        syncs.heard_leader(at(5_001), index(15), false);
        syncs.heard_leader(at(5_050), index(15), true);
        syncs.complete(index(16));

        let sync = LogSync { number: 1, previous_last: index(14), last: index(16), ..LogSync::default() };
        assert_eq!(syncs.completed(), Some(sync));
    }

    #[test]
    fn entries_that_arrived_before_the_absence_do_not_belong_to_the_sync() {
        let mut syncs = LogSyncs::default();
        syncs.heard_leader(at(0), index(13), false);
        syncs.heard_leader(at(5_000), index(14), true);
        syncs.complete(index(16));

        assert_eq!(syncs.completed().unwrap().previous_last, index(14));
    }

    #[test]
    fn an_election_ends_a_sync_and_begins_none_for_a_replica_that_was_never_away() {
        let mut syncs = LogSyncs::default();
        syncs.elected(index(3), false);
        assert_eq!(syncs.completed(), None);

        syncs.heard_leader(at(0), index(5), true);
        syncs.elected(index(7), true);
        let sync = syncs.completed().unwrap();
        assert_eq!((sync.previous_last, sync.last, sync.is_leader), (index(5), index(7), true));
    }

    #[test]
    fn ordinary_replication_is_no_sync() {
        let mut syncs = LogSyncs::default();
        syncs.heard_leader(at(0), index(3), false);
        syncs.complete(index(4));

        assert_eq!(syncs.completed(), None);
    }

    #[test]
    fn a_sync_under_several_leaders_is_measured_against_the_log_before_it() {
        let mut syncs = LogSyncs::default();
        syncs.heard_leader(at(0), index(5), true);
        syncs.heard_leader(at(0), index(8), false);
        syncs.truncated(index(6));
        syncs.complete(index(9));
        let first = LogSync { number: 1, previous_last: index(5), last: index(9), ..LogSync::default() };
        assert_eq!(syncs.completed(), Some(first));

        syncs.heard_leader(at(0), index(12), false);
        syncs.truncated(index(10));
        syncs.heard_leader(at(0), index(14), true);
        syncs.truncated(index(11));
        syncs.snapshot_installed(index(80));
        syncs.complete(index(82));
        let second = LogSync {
            number: 2,
            previous_last: index(12),
            first_conflict: Some(index(11)),
            snapshot: Some(index(80)),
            last: index(82),
            is_leader: false,
        };
        assert_eq!(syncs.completed(), Some(second));
    }
}
