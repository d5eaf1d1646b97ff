//! Answers to remote commands and queries, on their way from the leader to the caller.

use bytes::Bytes;
use raft_core::{GroupId, NodeId};

use crate::machine::worker::NoAnswer;
use crate::node::Node;
use crate::node::host::Host;
use crate::node::peer::note::Note;
use crate::outcome::{Outcome, Refusal, UnknownReason};
use crate::request::RequestId;

/// The largest answer that a leader sends to another node.
const ANSWER_BYTES_MAX: usize = 15 << 20;

impl NoAnswer {
    /// Returns the answer if a frame can hold it.
    pub(super) fn unless_it_fits(answer: Bytes) -> Result<Bytes, Self> {
        if answer.len() > ANSWER_BYTES_MAX {
            return Err(Self::TooLarge { size: answer.len(), limit: ANSWER_BYTES_MAX });
        }
        Ok(answer)
    }

    fn outcome(self, is_query: bool) -> Outcome {
        match self {
            Self::TooLarge { size, limit } if is_query => {
                Outcome::Refused(Refusal::AnswerTooLarge { size, limit })
            }
            Self::TooLarge { size, limit } => Outcome::Unknown(UnknownReason::AnswerTooLarge { size, limit }),
            // A command that a leader has applied must never look refused.
            _ if !is_query => Outcome::Unknown(UnknownReason::UnreadableAnswer),
            Self::UnknownCommand => Outcome::Refused(Refusal::UnknownCommand),
            Self::NotAQuery => Outcome::Refused(Refusal::NotAQuery),
            Self::Failed(why) => Outcome::Refused(Refusal::QueryFailed(why)),
        }
    }
}

impl Host {
    /// Gives the origin of a request its answer, or the reason why there is none. The origin may be this node.
    pub(super) fn send_answer(
        &mut self,
        group: GroupId,
        request: RequestId,
        answer: Result<Bytes, NoAnswer>,
    ) {
        let origin = request.origin.node;
        match answer {
            answer if origin == self.id => self.take_answer(group, request, answer),
            // The origin asks again once the answers before this one have arrived.
            Ok(response) if !self.has_room_for_answer(origin, &response) => {}
            Ok(response) => self.send_note(group, origin, &Note::Answer { request, response: &response }),
            Err(why) => self.send_note(group, origin, &Note::NoAnswer { request, why }),
        }
    }

    /// An answer may take half of the free room in the queue, so that many answers cannot crowd out the heartbeats.
    fn has_room_for_answer(&self, to: NodeId, answer: &Bytes) -> bool {
        self.peers.get(&to).is_some_and(|peer| answer.len() <= peer.room().1 / 2)
    }

    /// Ends a remote request of this node, unless it has ended already.
    pub(in crate::node) fn take_answer(
        &mut self,
        group: GroupId,
        request: RequestId,
        answer: Result<Bytes, NoAnswer>,
    ) {
        let Some(ticket) = self.requests.ticket_of_command(group, request) else { return };
        let is_query = self.requests.command_mut(ticket).is_some_and(|pending| pending.is_query());

        self.end(ticket, answer.map_or_else(|why| why.outcome(is_query), Outcome::Done));
    }
}

impl Node {
    /// The leader has no answer that it can send.
    pub(in crate::node) fn on_no_answer(
        &mut self,
        from: NodeId,
        id: GroupId,
        request: RequestId,
        why: NoAnswer,
    ) {
        let Some(ticket) = self.host.requests.ticket_of_command(id, request) else { return };
        let is_query = self.host.requests.command_mut(ticket).is_some_and(|pending| pending.is_query());

        // A member on this node applies the command too, and its answer has no limit.
        let is_applied_here = self.groups.get(&id).is_some_and(|group| {
            let core = &group.core;
            core.fault().is_none()
                && core.soft_state().leader == Some(from)
                && core.membership().is_member(self.me)
        });
        if is_query || !is_applied_here {
            self.host.take_answer(id, request, Err(why));
        }
    }
}
