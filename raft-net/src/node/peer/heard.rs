//! Keeps the [freshness](super::freshness) of a replica current, from the messages of its leader.

use raft_core::{LogId, LogIndex, Message, Term, Time};

use crate::node::group::Group;
use crate::node::host::Host;
use crate::node::peer::freshness::Freshness;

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

impl Group {
    /// The freshness at this moment.
    pub(in crate::node) fn freshness(&self, host: &Host, now: Time) -> Freshness {
        let mut freshness = self.standings.freshness;
        if self.core.is_serving() {
            freshness.leader_commit = Some(self.core.commit());
        }
        freshness.has_gap &= !freshness.is_reached_by(self.core.commit());

        // The commit index of a new leader can be too low. Only an entry of its own term follows all earlier commits.
        let applied = self.applier.applied();
        let is_of_this_term = self.core.log().term_at(applied) == Some(self.core.hard_state().term);
        let proven = if is_of_this_term { applied } else { LogIndex::ZERO };

        freshness.advance(proven, self.contact(host, now));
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
