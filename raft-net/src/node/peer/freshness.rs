//! How old the state of a replica is: when it last had applied everything that its leader had committed.
//!
//! Under load a replica may never be level with its leader. It therefore notes the leader's commit index with the time, and is
//! that fresh as soon as it has applied that index.

use std::time::Duration;

use raft_core::{LogId, LogIndex, Message, Term, Time};

use crate::node::group::Group;
use crate::node::host::Host;

/// A replica whose state is at most this old has applied nearly everything.
const NEARLY_CURRENT: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Freshness {
    /// The commit index of the present leader. `None` until that leader has committed an entry of its term.
    leader_commit: Option<LogIndex>,
    /// A commit index that is not applied yet, and when the leader had it.
    target: Option<(LogIndex, Time)>,
    current_at: Option<Time>,
    /// Whether the leader's entries do not continue this log, so that the replica waits for older entries or for a snapshot.
    has_gap: bool,
}

/// What a message of a leader says about its log.
#[derive(Clone, Copy, Debug)]
pub(in crate::node) enum Told {
    Append { term: Term, commit: LogIndex, before: LogId },
    Snapshot { term: Term, last: LogIndex },
}

impl Told {
    pub(in crate::node) fn by(message: &Message) -> Option<Self> {
        match message {
            Message::Append(append) => Some(Self::Append {
                term: append.term,
                commit: append.commit,
                before: append.entries.before(),
            }),
            Message::Snapshot(offer) => {
                Some(Self::Snapshot { term: offer.term, last: offer.snapshot.last.index })
            }
            _ => None,
        }
    }
}

impl Freshness {
    pub(in crate::node) fn leader_changed(&mut self) {
        self.leader_commit = None;
    }

    /// `contact` is when the replica last knew that `leader_commit` was right.
    fn advance(&mut self, applied: LogIndex, contact: Option<Time>) {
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

impl Group {
    /// The freshness at this moment.
    pub(in crate::node) fn freshness(&self, host: &Host, now: Time) -> Freshness {
        let mut freshness = self.standings.freshness;
        if self.core.is_serving() {
            freshness.leader_commit = Some(self.core.commit());
        }
        freshness.has_gap &= !freshness.is_reached_by(self.core.commit());

        freshness.advance(self.applier.applied(), self.contact(host, now));
        freshness
    }

    /// The core has handled a message of the leader that it follows.
    pub(in crate::node) fn heard_from_leader(&mut self, told: Told) {
        let log = self.core.log();
        let own_term = self.core.hard_state().term;
        let freshness = &mut self.standings.freshness;

        match told {
            Told::Append { term, commit, before } if term == own_term => {
                let is_beyond = commit > log.last_index();
                let is_certain = is_beyond || log.term_at(commit) == Some(term);
                freshness.leader_commit = freshness.leader_commit.max(is_certain.then_some(commit));
                freshness.has_gap = is_beyond && before.index >= log.before().index && !log.contains(before);
            }
            Told::Snapshot { term, last } if term == own_term && last > self.core.commit() => {
                freshness.leader_commit = freshness.leader_commit.max(Some(last));
                freshness.has_gap = true;
            }
            _ => {}
        }

        // A replica that returns loads until it has applied what it has missed. Inline machines apply as the entries arrive.
        if freshness.current_at.is_none() && self.applier.has_worker() {
            let missed = freshness.leader_commit.unwrap_or_default();
            self.standings.recovered = self.standings.recovered.max(missed);
        }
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
