//! How serde encodes a packet, so that replicas of earlier versions can decode it in any format.
//!
//! Formats such as postcard allow no new field. So the [`Label`] travels as a number in a list that earlier versions ignore: in an
//! append as a last membership without voters, and with any other message as the only entry. The term of that entry
//! is the sender's [`Kind`].

use alloc::vec::Vec;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::identity::{GroupIdentity, Label};
use super::machine::Kind;
use super::packet::{Body, Packet};
use crate::entry::{Entry, Payload};
use crate::id::{LogId, LogIndex, NodeId, ReplicaId, Term};
use crate::membership::Membership;
use crate::message::Message;

#[derive(Serialize, Deserialize)]
#[serde(rename = "Packet")]
struct Encoded<B> {
    from: ReplicaId,
    to: NodeId,
    body: B,
}

/// Is encoded like [`Body::Raft`], without a copy of the entries.
#[derive(Serialize)]
#[serde(rename = "Body")]
enum Labelled<'a, C> {
    Raft { message: Message, entries: &'a [Entry<C>] },
}

impl<C: Serialize> Serialize for Packet<C> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { from, to, label, kind, ref body } = *self;
        let (Body::Raft { message, entries }, Some(number)) = (body, encode(label)) else {
            return Encoded { from, to, body }.serialize(serializer);
        };

        let carrier = [Entry { id: LogId::new(Term::new(kind.as_u64()), number), payload: Payload::Noop }];
        let mut message = message.clone();
        let entries = match &mut message {
            Message::Append(append) => {
                append.memberships.push((number, Membership::none()));
                &entries[..]
            }
            _ => &carrier,
        };

        Encoded { from, to, body: Labelled::Raft { message, entries } }.serialize(serializer)
    }
}

impl<'de, C: Deserialize<'de>> Deserialize<'de> for Packet<C> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Encoded { from, to, mut body } = Encoded::<Body<C>>::deserialize(deserializer)?;
        let carrier = match &mut body {
            Body::Raft { message, entries } => take_carrier(message, entries),
            Body::Fetch(_) | Body::Chunk(_) => None,
        };

        let label = decode(carrier.map(|id| id.index));
        let kind = Kind::from_u64(carrier.map_or(0, |id| id.term.as_u64()));
        Ok(Self { from, to, label, kind, body })
    }
}

fn encode(label: Label) -> Option<LogIndex> {
    match label {
        Label::Group(group) => Some(LogIndex::new(group.0)),
        Label::Unnamed { is_recruiting } => Some(LogIndex::new(is_recruiting.into())),
        Label::None => None,
    }
}

fn take_carrier<C>(message: &mut Message, entries: &mut Vec<Entry<C>>) -> Option<LogId> {
    match message {
        Message::Append(append) => append
            .memberships
            .pop_if(|(_, membership)| membership.voters().voters().is_empty())
            .map(|(number, _)| LogId::new(Term::ZERO, number)),
        _ => entries.pop().map(|entry| entry.id),
    }
}

fn decode(number: Option<LogIndex>) -> Label {
    match number.map(LogIndex::as_u64) {
        None => Label::None,
        Some(number @ 0..=1) => Label::Unnamed { is_recruiting: number == 1 },
        Some(number) => Label::Group(GroupIdentity(number)),
    }
}
