//! Notes: messages about a group that nodes of earlier versions do not know.
//!
//! A note travels in postcard, as a [`ControlMessage::Note`]. A node that does not know notes replies that it does not lead. One
//! that does not know a variant drops it. So add each new message between nodes as the last variant.

use bytes::Bytes;
use raft_core::{GroupId, NodeId, Term};
use serde::{Deserialize, Serialize};

use crate::control::ControlMessage;
use crate::machine::worker::NoAnswer;
use crate::node::host::Host;
use crate::node::peer::inquiry::{Inquiry, Report};
use crate::node::peer::standing_state::Standing;
use crate::request::RequestId;

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::node) enum Note<'a> {
    /// To the leader: see [`super::standing`].
    Standing(Standing),
    /// To a replica: follow the group without a vote.
    Observe,
    /// To the leader of `term`, from a replica with an empty log or a remote caller: see [`super::joining`].
    Join { term: Term, has_first_state: bool },
    /// The answer to that.
    Types { term: Term, described: &'a [u8] },
    /// To the leader of `term`: a command of a node that may have no replica.
    Command { request: RequestId, term: Term, command: &'a [u8] },
    /// The response to that, once it is applied.
    Answer { request: RequestId, response: &'a [u8] },
    /// The leader takes no command of more than `limit` bytes.
    TooLarge { request: RequestId, limit: u64 },
    /// To any node: see [`super::inquiry`]. `is_founding` says that the sender is about to found the group.
    Inquiry { inquiry: Inquiry, is_founding: bool },
    /// The answer to that.
    Report { inquiry: Inquiry, report: Report },
    /// To an observer: follow the group no more.
    StopObserving,
    /// The leader refuses a change of the members, because none of the new voters may lead.
    NoVoterMayLead { request: u64 },
    /// To the leader that has appended a large [`Note::Command`]: the answer is lost, so send it again.
    AnswerAgain { request: RequestId },
    /// To the leader: a command that must [follow](crate::node::request::ordered) its origin's previous one. `remote`
    /// is the term of a [`Note::Command`], and `None` for the command of a replica.
    Following { request: RequestId, remote: Option<Term>, command: &'a [u8] },
    /// To a leader that answers queries: a command that it answers with [`Note::Answer`], without a log entry.
    Query { request: RequestId, command: &'a [u8] },
    /// In place of a [`Note::Answer`].
    NoAnswer { request: RequestId, why: NoAnswer },
}

impl Host {
    pub(in crate::node) fn send_note(&mut self, group: GroupId, to: NodeId, note: &Note<'_>) {
        // The reply of an earlier version repeats this, and so tells which question it could not answer.
        let join_term = if let Note::Join { term, .. } = note { Some(*term) } else { None };
        let note = Bytes::from(postcard::to_allocvec(note).expect("these types encode"));
        self.send_control(to, ControlMessage::Note { group, join_term, note });
    }
}
