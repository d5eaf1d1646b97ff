//! How old the state of a replica is: when it last had applied everything that its leader had committed.
//!
//! Under load a replica may never be level with its leader. It therefore notes the leader's commit index with the time, and is
//! that fresh as soon as it has applied that index.

use std::time::Duration;

use raft_core::{LogIndex, Time};

/// A replica whose state is at most this old has applied nearly everything.
const NEARLY_CURRENT: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Freshness {
    /// The commit index of the present leader. `None` until that leader has committed an entry of its term.
    pub(super) leader_commit: Option<LogIndex>,
    /// A commit index that is not applied yet, and when the leader had it.
    target: Option<(LogIndex, Time)>,
    pub(super) current_at: Option<Time>,
    /// Whether the leader's entries do not continue this log, so that the replica waits for older entries or for a snapshot.
    pub(super) has_gap: bool,
}

impl Freshness {
    pub(in crate::node) fn leader_changed(&mut self) {
        self.leader_commit = None;
    }

    /// `contact` is when the replica last knew that `leader_commit` was right.
    pub(super) fn advance(&mut self, applied: LogIndex, contact: Option<Time>) {
        if let Some((_, at)) = self.target.take_if(|(index, _)| applied >= *index) {
            self.current_at = self.current_at.max(Some(at));
        }

        let Some((commit, at)) = self.leader_commit.zip(contact) else { return };
        if applied >= commit {
            self.current_at = self.current_at.max(Some(at));
        } else {
            self.target.get_or_insert((commit, at));
        }
    }

    /// See [`Health::staleness`](crate::Health::staleness).
    pub(in crate::node) fn staleness(&self, now: Time) -> Option<Duration> {
        self.current_at.map(|at| now.since(at))
    }

    /// Whether the replica knows that it lacks much: it has not reached its leader since it was opened, or its log has a gap.
    pub(super) fn is_catching_up(&self) -> bool {
        self.has_gap || self.current_at.is_none() && self.leader_commit.is_some()
    }

    /// Whether the replica could serve at once if it became the leader.
    pub(super) fn is_nearly_current(&self, now: Time) -> bool {
        let is_recent = || self.staleness(now).is_some_and(|staleness| staleness <= NEARLY_CURRENT);
        self.leader_commit.is_some() && (self.target.is_none() || is_recent())
    }

    /// Whether a replica with this commit index knows all that its leader has committed.
    pub(super) fn is_reached_by(&self, commit: LogIndex) -> bool {
        self.leader_commit.is_some_and(|leader_commit| commit >= leader_commit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_is_never_level_with_its_leader_is_as_fresh_as_the_last_commit_that_it_has_applied() {
        let at = |millis: u64| Time::from_micros(millis * 1_000);
        let mut freshness = Freshness::default();
        let mut hear = |millis, commit, applied| {
            freshness.leader_commit = Some(LogIndex::new(commit));
            freshness.advance(LogIndex::new(applied), Some(at(millis)));
            (
                freshness.staleness(at(millis)).map(|it| it.as_millis()),
                freshness.is_nearly_current(at(millis)),
            )
        };

        assert_eq!(hear(100, 10, 2), (None, false));
        assert_eq!(hear(150, 20, 10), (Some(50), true));
        assert_eq!(hear(900, 30, 19), (Some(800), false));
        assert_eq!(hear(950, 30, 30), (Some(0), true));
    }
}
