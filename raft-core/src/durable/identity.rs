//! Keeps the logs of two groups apart.
//!
//! Two young groups usually have equal terms, so Raft alone would take their logs for the same. Therefore the founders derive an
//! identity, the records and messages carry that identity, and an empty replica adopts the identity of its leader.
//!
//! A group that an earlier version has founded has no identity, and a replica of an earlier version sends none. In those cases,
//! the receiver decides by whether its log lists the sender as a member.

use core::fmt;

use super::machine::Kind;
use crate::id::ReplicaId;
use crate::membership::{Configuration, Membership};
use crate::message::Message;
use crate::raft::Raft;
use crate::rng::Rng;

/// Tells a group from all other groups. The identity is derived from the founders' disks, and never changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct GroupIdentity(pub(super) u64);

impl GroupIdentity {
    /// Founders of different versions must compute the same value, so this function must never change.
    pub(super) fn of(founders: &Configuration) -> Self {
        let parts = founders.voters().iter().flat_map(|founder| {
            let disk = founder.disk.as_u128();
            [founder.node.as_u64(), (disk >> 64) as u64, disk as u64]
        });
        let hash = parts.fold(0, |hash, part| Rng::new(hash ^ part).next());

        // Some formats have only signed integers, and packets use 0 and 1 for a group without an identity.
        Self((hash >> 1).max(2))
    }
}

impl fmt::Display for GroupIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A hash of a founder's first state. Founders of different versions must compute the same value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Fingerprint(pub(super) u64);

impl Fingerprint {
    pub(super) fn of_first_state(kind: Kind, state: &[u8]) -> Self {
        let mut fingerprint = Self(kind.as_u64());
        fingerprint.add(state);

        // Some formats have only signed integers.
        Self(Rng::new(fingerprint.0).next() >> 1)
    }

    pub(super) fn add(&mut self, bytes: &[u8]) {
        self.0 = bytes.iter().fold(self.0, |hash, byte| Rng::new(hash ^ u64::from(*byte)).next());
    }
}

/// What a message says about the group of its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Label {
    Group(GroupIdentity),
    /// The sender knows no identity of its group.
    Unnamed {
        /// Whether the sender leads, and the receiver has no vote in that group.
        is_recruiting: bool,
    },
    /// The sender runs an earlier version, or the packet contains no message.
    None,
}

impl Label {
    pub(super) fn group(self) -> Option<GroupIdentity> {
        match self {
            Self::Group(group) => Some(group),
            Self::Unnamed { .. } | Self::None => None,
        }
    }
}

/// Whether a message comes from another group than that of `raft`, whose identity is `own`.
pub(super) fn is_foreign(
    raft: &Raft,
    own: Option<GroupIdentity>,
    sender: ReplicaId,
    label: Label,
    message: &Message,
) -> bool {
    let memberships = || {
        let start = raft.log().before().index;
        let in_log =
            raft.memberships_between(start, raft.log().last_index()).iter().map(|(_, membership)| membership);
        raft.membership_at(start).into_iter().chain(in_log)
    };
    let is_stranger = || !memberships().any(|membership| membership.is_member(sender));
    let needs_me = |membership: &Membership| {
        membership.is_voter(raft.me()) && !membership.is_quorum(|voter| voter != raft.me())
    };

    match (own, label) {
        (Some(own), Label::Group(group)) => own != group,
        (None, Label::Unnamed { is_recruiting: false }) => false,
        // A wiped node replies to the heartbeats for its old disk. The core ignores those replies.
        _ if matches!(message, Message::AppendReply(_)) => false,
        // A stranger may have joined while this replica was down, unless no change is possible without this replica.
        (_, Label::None) => is_stranger() && memberships().all(needs_me),
        (None, Label::Unnamed { .. }) => {
            is_stranger() && memberships().any(|membership| membership.is_voter(raft.me()))
        }
        _ => is_stranger() && !raft.membership().voters().voters().is_empty(),
    }
}
