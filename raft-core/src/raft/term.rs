//! Terms: which messages take this replica into a later term, and what it answers to those of an earlier one.
//!
//! A replica that hears of a later term becomes a follower in it (Raft §5.1). The paper lets any message do that. Here
//! it depends on the message and on its sender, because a replica that was removed, and does not know, could otherwise
//! raise the term of the whole group again and again. This is the only place where a message changes the term: when a
//! handler runs, the message is of the replica's own term, except where this table says otherwise.
//!
//! | message | of a later term | of an earlier term |
//! |---|---|---|
//! | `Append`, `Snapshot`, `Sleep` | follow the sender: only the leader of a term sends these | answer with our term, so that the old leader steps down |
//! | `AppendReply` | adopt it from a member or a standing learner | drop |
//! | `Vote` | adopt it from a replica [that may campaign](Raft::has_say) | refuse the vote |
//! | `VoteReply`, `SleepReply` | adopt it from a voter | drop |
//! | `ReadIndex` | refuse the read | refuse the read |
//! | `ReadIndexReply`, `TimeoutNow`, `Wake` | drop | drop |
//! | `PreVote` | the handler answers, in our term | the handler answers, in our term |
//! | `PreVoteReply`, `DoubtReply` | adopt it from a voter | the handler decides: a voter may answer from an earlier term |
//! | `Doubt` | adopt it if we [can answer](Raft::can_answer_doubt) | the handler answers, in our term |
//!
//! A `Wake` has no handler: [`Raft::receive`] wakes a sleeping replica before it compares the terms.
//!
//! A pre-candidate of an earlier term receives nothing but refusals of its pre-votes. So it must learn the later term
//! from one of them (openraft#1796).

use crate::id::{LogId, LogIndex, ReplicaId, Time};
use crate::message::{Message, VoteReply};
use crate::pending_reads::ReadOrigin;
use crate::raft::Raft;

impl Raft {
    /// Compares the term of a message with ours and acts on the difference. Returns whether a handler is to run.
    pub(super) fn settle_term(&mut self, now: Time, from: ReplicaId, message: &Message) -> bool {
        let (term, own) = (message.term(), self.hard_state.term);
        match message {
            Message::PreVote(_) => return true,
            Message::ReadIndex(m) if term != own => {
                self.end_read(ReadOrigin::Remote { node: from.node, read: m.read }, None);
                return false;
            }
            _ if term < own => return self.on_earlier_term(from, message),
            _ => {}
        }
        let newest_entry = match message {
            Message::Append(m) => m.entries.last_id(),
            Message::Snapshot(m) => m.snapshot.last,
            _ => LogId::ZERO,
        };
        if newest_entry.term > term || newest_entry.index > LogIndex::LAST {
            // No leader has entries of a later term than its own, or beyond the last index: the message is damaged or a lie.
            return false;
        }
        term == own || self.on_later_term(now, from, message)
    }

    fn on_later_term(&mut self, now: Time, from: ReplicaId, message: &Message) -> bool {
        let (is_adopted, leader) = match message {
            Message::Append(_) | Message::Snapshot(_) | Message::Sleep(_) => (true, Some(from)),
            Message::AppendReply(_) => (self.is_member_or_learner(from), None),
            Message::Vote(m) => (self.has_say(from, m.last), None),
            Message::Doubt(m) => (self.can_answer_doubt(now, from, m), None),
            Message::PreVoteReply(_)
            | Message::VoteReply(_)
            | Message::SleepReply(_)
            | Message::DoubtReply(_) => (self.membership().is_voter(from), None),
            _ => (false, None),
        };
        if is_adopted {
            self.become_follower(now, message.term(), leader);
        }
        is_adopted
    }

    fn on_earlier_term(&mut self, from: ReplicaId, message: &Message) -> bool {
        match message {
            Message::Append(m) => self.depose(from.node, m.entries.before()),
            Message::Snapshot(m) => self.depose(from.node, m.snapshot.last),
            Message::Sleep(m) => self.depose(from.node, m.last),
            Message::Vote(m) if self.has_say(from, m.last) => {
                let reply = VoteReply { term: self.hard_state.term, granted: false };
                self.send(from.node, Message::VoteReply(reply));
            }
            _ => {}
        }
        matches!(message, Message::PreVoteReply(_) | Message::Doubt(_) | Message::DoubtReply(_))
    }

    fn is_member_or_learner(&self, replica: ReplicaId) -> bool {
        self.membership().is_member(replica) || self.learners.get(&replica.node) == Some(&replica)
    }
}
