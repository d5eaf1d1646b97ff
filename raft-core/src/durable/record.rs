//! What a durable replica stores: a numbered sequence of records.
//!
//! Each record holds the term, the vote, and the end of the log from the first entry that changed. So the host has no
//! separate operation for a vote or for a cut that it could forget.

use alloc::vec::Vec;

use super::identity::GroupIdentity;
use super::machine::Kind;
use crate::effect::HardState;
use crate::entry::Entry;
use crate::id::{DiskId, LogId, LogIndex, NodeId, ReplicaId};
use crate::membership::Membership;
use crate::message::Snapshot;
use crate::rng::Rng;

/// The unit of storage. After a crash, the storage must return a record either complete or not at all.
///
/// Store each record after the earlier ones. Once a [checkpoint](Record::is_checkpoint) is durable, you may delete all
/// records before the checkpoint. With the feature `serde`, later versions of this crate can decode a stored record.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Record<C> {
    pub(super) version: Version,
    pub(super) replica: ReplicaId,
    pub(super) sequence: u64,
    pub(super) hard_state: HardState,
    pub(super) committed: LogIndex,
    pub(super) start: Start,
    pub(super) entries: Vec<Entry<C>>,
}

/// Comes first in an encoded record, so that a program refuses the records of a later layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(super) enum Version {
    /// The replica has no entry yet, or belongs to a group without an identity.
    V1,
    V2 {
        group: GroupIdentity,
        /// Whether a checkpoint before the first entry contains a state.
        has_first_state: bool,
    },
    /// Only in records, and only if the kind is not the default. The other fields are those of `V2`.
    V3 { group: Option<GroupIdentity>, has_first_state: bool, kind: Kind },
}

impl Version {
    pub(super) fn group(self) -> Option<GroupIdentity> {
        match self {
            Self::V1 => None,
            Self::V2 { group, .. } => Some(group),
            Self::V3 { group, .. } => group,
        }
    }

    pub(super) fn has_first_state(self) -> bool {
        matches!(self, Self::V2 { has_first_state: true, .. } | Self::V3 { has_first_state: true, .. })
    }

    pub(super) fn kind(self) -> Kind {
        if let Self::V3 { kind, .. } = self { kind } else { Kind::default() }
    }

    pub(super) fn with_kind(self, kind: Kind) -> Self {
        let has_first_state = self.has_first_state();

        match self.group() {
            group if kind != Kind::default() => Self::V3 { group, has_first_state, kind },
            Some(group) => Self::V2 { group, has_first_state },
            None => Self::V1,
        }
    }
}

/// What comes before the entries of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(super) enum Start {
    /// The log of the earlier records up to this index, inclusive. Their later entries are cut.
    After(LogIndex),
    /// This snapshot. The earlier records are obsolete.
    Checkpoint(Image),
}

/// A snapshot together with the state after exactly its last entry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct Image {
    pub(super) snapshot: Snapshot,
    /// Before the first entry, only a founder has a state: see [`Version::V2`]. In place of a state on disk, these
    /// bytes are the fingerprint of the first state, or later the index that the database must have reached.
    pub(super) state: Vec<u8>,
}

impl Image {
    pub(super) fn on_disk(snapshot: Snapshot, stored: LogIndex) -> Self {
        Self { snapshot, state: stored.as_u64().to_le_bytes().into() }
    }

    /// The index that a state on disk must have reached.
    pub(super) fn stored(&self) -> LogIndex {
        let last = self.snapshot.last.index;
        let bytes = self.state.first_chunk();
        bytes.map_or(last, |bytes| last.min(LogIndex::new(u64::from_le_bytes(*bytes))))
    }
}

impl<C> Record<C> {
    /// Makes the first record of an empty storage, which gives the node a new identity. Store and fsync the record before
    /// you tell other nodes [that identity](Record::replica).
    ///
    /// `random` must be a fresh random number. A node that has lost its storage has forgotten its votes, so the node must
    /// not return under its old identity. For that reason you cannot choose the [`DiskId`]: it is derived from `random`.
    pub fn format(node: NodeId, random: u128) -> Self {
        let upper = Rng::new((random >> 64) as u64).next();
        let lower = Rng::new(random as u64).next();
        let disk = DiskId::new(u128::from(upper ^ lower) << 64 | u128::from(lower));

        let snapshot = Snapshot { last: LogId::ZERO, membership: Membership::none() };
        Self {
            version: Version::V1,
            replica: ReplicaId::new(node, disk),
            sequence: 0,
            hard_state: HardState::default(),
            committed: LogIndex::ZERO,
            start: Start::Checkpoint(Image { snapshot, state: Vec::new() }),
            entries: Vec::new(),
        }
    }

    /// The replica that wrote the record.
    pub fn replica(&self) -> ReplicaId {
        self.replica
    }

    /// The number of the record: 0 for the first record, and one more for each later record. In a key-value store, use
    /// the number as the key.
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Whether the record makes all earlier records obsolete. Keeping them is harmless.
    pub fn is_checkpoint(&self) -> bool {
        matches!(self.start, Start::Checkpoint(_))
    }

    /// The entries in the record. They may be uncommitted, and a later record may replace them.
    pub fn entries(&self) -> &[Entry<C>] {
        &self.entries
    }
}
