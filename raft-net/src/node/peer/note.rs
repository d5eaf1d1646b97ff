//! Notes: messages about a group that are no part of Raft.
//!
//! A note travels in postcard, as a [`ControlMessage::Note`]. A node that does not know a variant drops it.
//! So add each new message between nodes as the last variant.

use bytes::Bytes;
use raft_core::{GroupId, NodeId, Term};
use serde::{Deserialize, Serialize, Serializer};

use crate::control::ControlMessage;
use crate::machine::worker::NoAnswer;
use crate::node::host::Host;
use crate::node::peer::inquiry::{Inquiry, Report};
use crate::node::peer::standing_state::Standing;
use crate::request::{Receipt, RequestId};

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::node) enum Note<'a> {
    /// To the leader: see [`super::standing`].
    Standing(Standing),
    /// To a replica: follow the group without a vote.
    Observe,
    /// To the leader of `term`, from a replica with an empty log or a remote caller: see [`super::joining`].
    Join { term: Term, has_first_state: bool },
    /// The answer to that.
    Types {
        term: Term,
        #[serde(serialize_with = "in_one_piece")]
        described: &'a [u8],
    },
    /// To the leader of `term`: a command of a node that may have no replica.
    Command {
        request: RequestId,
        term: Term,
        #[serde(serialize_with = "in_one_piece")]
        command: &'a [u8],
    },
    /// The response to that, once it is applied.
    Answer {
        request: RequestId,
        #[serde(serialize_with = "in_one_piece")]
        response: &'a [u8],
    },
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
    Following {
        request: RequestId,
        remote: Option<Term>,
        #[serde(serialize_with = "in_one_piece")]
        command: &'a [u8],
    },
    /// To a leader that answers queries: a command that it answers with [`Note::Answer`], without a log entry.
    Query {
        request: RequestId,
        #[serde(serialize_with = "in_one_piece")]
        command: &'a [u8],
    },
    /// In place of a [`Note::Answer`].
    NoAnswer { request: RequestId, why: NoAnswer },
    /// To any node: the usual time of the sender's flushes, or 0 if its disk is [slow](super::slow_disks) no more.
    SlowFlush { millis: u32 },
    /// To a node that has stopped submitting commands: does it still wait for an answer.
    ReceiptRequest(Receipt),
    /// The reply to that request, if the receipt is true.
    Receipt(Receipt),
}

/// Serde writes a slice byte by byte, which for megabytes would block the node until its peers take it for dead. In
/// postcard, both ways give the same encoding.
fn in_one_piece<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

impl Host {
    pub(in crate::node) fn send_note(&mut self, group: GroupId, to: NodeId, note: &Note<'_>) {
        let note = Bytes::from(postcard::to_allocvec(note).expect("these types encode"));
        self.send_control(to, ControlMessage::Note { group, note });
    }
}

#[cfg(test)]
mod tests {
    use postcard::ser_flavors::Flavor;

    use super::*;
    use crate::request::Origin;

    const REQUEST: RequestId =
        RequestId { origin: Origin { node: NodeId::new(1), boot: 2 }, sequence: 3, answered_below: 0 };

    /// Finds the length of the longest write.
    struct LongestWrite(usize);

    impl Flavor for LongestWrite {
        type Output = usize;

        fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
            self.try_extend(&[byte])
        }

        fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
            self.0 = self.0.max(bytes.len());
            Ok(())
        }

        fn finalize(self) -> postcard::Result<usize> {
            Ok(self.0)
        }
    }

    #[test]
    fn a_payload_is_copied_in_one_piece_and_encoded_as_a_sequence_of_bytes() {
        let payload: &[u8] = &[200; 300];
        let as_sequence = postcard::to_allocvec(payload).unwrap();
        let notes = [
            Note::Types { term: Term::new(1), described: payload },
            Note::Command { request: REQUEST, term: Term::new(1), command: payload },
            Note::Answer { request: REQUEST, response: payload },
            Note::Following { request: REQUEST, remote: None, command: payload },
            Note::Query { request: REQUEST, command: payload },
        ];

        for note in notes {
            assert_eq!(postcard::serialize_with_flavor(&note, LongestWrite(0)), Ok(300), "{note:?}");
            assert!(postcard::to_allocvec(&note).unwrap().ends_with(&as_sequence), "{note:?}");
        }
    }
}
