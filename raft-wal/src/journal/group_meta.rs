//! The facts about a group that the disk keeps outside its log.
//!
//! A group gets its metadata when it is created, and keeps it when it is removed. `docs/internals/formats/journal.md`
//! describes the bytes.

use bytes::Bytes;
use raft_core::{Configuration, DiskId, GroupId, HardState, LogId, Membership};
use serde::{Deserialize, Serialize};

use crate::disk::fs::Birth;
use crate::segment::part::{LogPart, Mark, Segment};
use crate::state_id::StateId;

/// A group's first configuration and its note.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Genesis {
    pub(crate) configuration: Configuration,
    pub(crate) note: Bytes,
}

/// Bytes of a segment that a round of the journal holds. They follow its changes, in the same order. The
/// segment gets them later, from a maintenance or an opening.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Redo {
    pub(crate) segment: u64,
    /// The first byte in that segment.
    pub(crate) offset: u64,
    pub(crate) len: u64,
    pub(crate) crc: u32,
}

/// The metadata of a group.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct GroupMeta {
    /// How often the group was created on this disk.
    pub(crate) life: u32,
    /// `None` after the group was removed.
    pub(crate) genesis: Option<Genesis>,
    pub(crate) hard_state: HardState,
    /// The last entry that may be lost; `None` if the log is whole. For a removed group, the last entry that it had.
    pub(crate) doubt: Option<LogId>,
    /// The state files, oldest first. If the log does not start at zero, it starts after the first of them.
    pub(crate) states: Vec<StateId>,
    pub(crate) log: LogPart,
}

impl GroupMeta {
    /// Whether this disk commits entries alone, by the latest membership.
    pub(crate) fn is_only_voter(&self, disk: DiskId) -> bool {
        let of_log = self.log.memberships.last().map(|(_, membership)| membership);
        let latest = of_log.or(self.states.last().map(|state| &state.membership)).cloned();
        let latest = latest.or(self.genesis.as_ref().map(|genesis| genesis.configuration.clone().into()));
        latest.is_some_and(|it: Membership| {
            !it.voters().voters().is_empty() && it.is_quorum(|voter| voter.disk == disk)
        })
    }
}

/// A change of the facts that a disk keeps about its groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Change {
    /// The group has this metadata now: it was created, or removed.
    GroupMeta(GroupId, Box<GroupMeta>),
    HardState(GroupId, HardState),
    /// The log of the group has grown, in this life of the group. The round holds some of the bytes.
    Log(GroupId, u32, LogPart, Vec<Redo>),
    Doubt(GroupId, Option<LogId>),
    /// Another disk has reported these marks.
    Peer(DiskId, u64),
    /// The identity of the directory's `LOCK` file.
    Lock(Birth),
    /// There is a state file, in this life of the group.
    State(GroupId, u32, StateId),
    /// The log starts after the state that ends with this entry.
    Start(GroupId, u32, LogId),
    /// The log begins anew after a state that was received. The group has a new life, and so another directory.
    Restart(GroupId, u32, StateId),
    /// A new segment holds the entries of the damaged one with this number. The mark is its last record.
    Mended(GroupId, u32, u64, Segment, Mark),
    /// The log was opened while the machine ran with this boot id.
    Boot(u128),
}

impl Change {
    /// The group whose metadata changes. `None` for a fact about the disk or its peers.
    pub(crate) fn group(&self) -> Option<GroupId> {
        match self {
            Self::GroupMeta(group, ..)
            | Self::HardState(group, ..)
            | Self::Log(group, ..)
            | Self::Doubt(group, ..)
            | Self::State(group, ..)
            | Self::Start(group, ..)
            | Self::Restart(group, ..)
            | Self::Mended(group, ..) => Some(*group),
            Self::Peer(..) | Self::Lock(_) | Self::Boot(_) => None,
        }
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        // Most changes fit, so the vector grows once and not byte by byte.
        out.reserve(128);
        let encoded = postcard::to_io(self, out);
        debug_assert!(encoded.is_ok(), "a vector accepts every write");
    }

    /// Decodes the first change in `bytes`, and removes it there. `None` if this program knows no such change.
    pub(crate) fn decode(bytes: &mut &[u8]) -> Option<Self> {
        let (change, rest) = postcard::take_from_bytes(bytes).ok()?;
        *bytes = rest;
        Some(change)
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{LogIndex, NodeId, ReplicaId, Term};

    use super::*;
    use crate::segment::part::tests::{id, mark, part, segment};

    #[test]
    fn a_change_decodes_to_itself_unless_it_is_cut_short() {
        let group = GroupId::new(3, 4);
        let replica = |n: u64| ReplicaId::new(NodeId::new(n), DiskId::new(u128::from(n) << 90));
        let configuration = Configuration::new([replica(2), replica(1)]).unwrap();
        let mut log = part(id(1, 4), 5, 6, &[segment(1, 5)], mark(1, 7));
        log.memberships.push((LogIndex::new(9), configuration.clone().into()));
        let genesis = Some(Genesis { configuration, note: Bytes::from_static(b"orders-0") });
        let hard_state = HardState { term: Term::new(9), vote: Some(replica(2)) };
        let state = StateId { last: id(1, 4), membership: Membership::default() };
        let states = vec![state.clone()];
        let meta =
            GroupMeta { life: 2, genesis, hard_state, doubt: Some(id(1, 2)), states, log: log.clone() };
        let all = [
            Change::GroupMeta(group, Box::new(meta)),
            Change::HardState(group, hard_state),
            Change::Log(group, 2, log, vec![Redo { segment: 1, offset: 96, len: 700, crc: 9 }]),
            Change::Doubt(group, None),
            Change::Peer(DiskId::new(u128::MAX - 1), 10),
            Change::Lock(Birth { inode: 11, nanos: 12 }),
            Change::State(group, 2, state.clone()),
            Change::Start(group, 2, id(1, 4)),
            Change::Restart(group, 3, state.clone()),
            Change::Mended(group, 2, 1, segment(9, 5), mark(9, 7)),
            Change::Boot(12),
        ];
        for change in all {
            let mut bytes = Vec::new();
            change.encode(&mut bytes);
            for len in 0..bytes.len() {
                assert_eq!(Change::decode(&mut &bytes[..len]), None, "{change:?} cut at {len}");
            }
            bytes.push(0xff);
            let mut rest = &bytes[..];
            assert_eq!(Change::decode(&mut rest), Some(change));
            assert_eq!(rest, [0xff]);
            assert_eq!(Change::decode(&mut rest), None, "an unknown kind");
        }
    }
}
