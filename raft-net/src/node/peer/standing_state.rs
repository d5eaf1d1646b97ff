//! What a group remembers about the standing of its replicas. [`super::standing`] and [`super::joining`] act on it.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{BootId, LogIndex, Message, NodeId, ReplicaId, Term, Time};
use raft_wal::Entry;
use serde::{Deserialize, Serialize};

use crate::node::peer::freshness::Freshness;

/// The priority of a replica that was given none.
pub(crate) const DEFAULT_PRIORITY: u8 = 1;

/// What a leader cannot see in the log of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Standing {
    pub(crate) priority: u8,
    /// It loads its state, or applies what was committed before it returned.
    pub(crate) is_loading: bool,
    /// It is no member, and wants the entries.
    pub(crate) observes: bool,
}

impl Standing {
    /// What a leader assumes of a replica that says nothing.
    pub(crate) const USUAL: Self = Self { priority: DEFAULT_PRIORITY, is_loading: false, observes: false };

    /// How much a leader prefers it as its successor.
    pub(crate) fn rank(self) -> u8 {
        if self.is_loading { 0 } else { self.priority }
    }
}

#[derive(Debug)]
pub(crate) struct Standings {
    pub(crate) priority: u8,
    /// The last entry that was in the log when the group was opened, or that its leader had committed until it caught up.
    pub(super) recovered: LogIndex,
    pub(super) observing: Observing,
    /// Whether this replica has been a member since it was opened, or since it was last asked to observe.
    pub(super) was_member: bool,
    pub(in crate::node) freshness: Freshness,
    /// On a leader, the voter to which it has last handed over for its higher priority. The test kit checks that choice.
    pub(in crate::node) preferred: Option<NodeId>,
    /// What a leader was told last, in which term and on which connection. `None` if that was the usual.
    pub(super) told: Option<(NodeId, Term, BootId, Standing)>,
    /// On a leader, what the others have said, and when. Only what is unusual.
    pub(crate) others: BTreeMap<NodeId, (Time, Standing)>,
    /// How many pre-votes of replicas with shorter logs have come since there was a leader.
    pub(crate) outvoted: u8,
    /// On a leader, when it may next hand over to a replica that it prefers.
    pub(super) yield_at: Time,
    /// When this replica last heard from a leader, or as a leader from a follower.
    pub(crate) contact: Option<Time>,
    /// The term whose leader this replica has compared its types with, while its log was empty.
    pub(super) joined: Option<Joined>,
    /// What was committed then. If the group has removed this replica before that, it was an earlier one on the same disk.
    pub(super) joined_at: LogIndex,
    /// That leader's latest message, until it has answered.
    pub(super) held: Option<Box<(ReplicaId, Message, Vec<Entry>)>>,
    /// On a leader, the replicas that lack the state before the first entry.
    pub(crate) newcomers: BTreeSet<NodeId>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Joined {
    pub(super) term: Term,
    /// Whether the leader sends a snapshot first. Otherwise this replica begins with the first entry.
    pub(super) awaits_snapshot: bool,
}

impl Standings {
    pub(crate) fn new(recovered: LogIndex) -> Self {
        Self {
            priority: DEFAULT_PRIORITY,
            recovered,
            observing: Observing::default(),
            was_member: false,
            freshness: Freshness::default(),
            preferred: None,
            told: None,
            others: BTreeMap::new(),
            outvoted: 0,
            yield_at: Time::ZERO,
            contact: None,
            joined: None,
            joined_at: LogIndex::ZERO,
            held: None,
            newcomers: BTreeSet::new(),
        }
    }

    pub(super) fn of(&self, node: NodeId) -> Standing {
        self.others.get(&node).map_or(Standing::USUAL, |(_, standing)| *standing)
    }

    /// On a leader, the nodes that follow without a vote.
    pub(super) fn observers(&self) -> impl Iterator<Item = NodeId> {
        self.others.iter().filter(|(_, (_, standing))| standing.observes).map(|(node, _)| *node)
    }
}

/// What the application has asked of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Observing {
    /// Nothing. A typed replica that has never been a member observes.
    #[default]
    Unasked,
    /// To observe. Its log may still list it as a member, if it was removed while it was down.
    Asked,
    /// To observe, and it has since learned the present members from a leader.
    Confirmed,
    Stopped,
}

impl Observing {
    pub(super) fn is_wanted(self) -> bool {
        matches!(self, Self::Asked | Self::Confirmed)
    }
}
