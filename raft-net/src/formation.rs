//! How founders form a cluster, and how other nodes join it.
//!
//! Founders with new disks call each other. A founder that has heard from all others within [`FRESH`] knows each
//! founder's disk. The sorted (node, disk) pairs are the first configuration of the root group, and the cluster's id is
//! computed from them. So all founders get the same result without a vote.
//!
//! A founder that comes late takes over what the others have formed. If it has lost its disk, its new one is not among the
//! first voters, so it has no vote: it follows, until [`NodeHandle::add_voter`](crate::NodeHandle::add_voter) puts the new
//! disk in the place of the old one. A learner takes over the cluster's id from any node that has one.
//!
//! [`Formation`] does no I/O: handshakes and the time go in, a [`Verdict`] comes out.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::{Configuration, ConfigurationError, DiskId, NodeId, ReplicaId, Time};
use raft_wal::ClusterId;
use uuid::Uuid;

use crate::handshake::Hello;

/// An older answer does not count, because the founder may have lost its disk since.
const FRESH: Duration = Duration::from_secs(2);

/// The name space of cluster ids, a random UUID. It must never change.
const NAMESPACE: Uuid = Uuid::from_u128(0x5f0c_9a3e_7c1d_4b52_9e86_2d41_b7a0_63f8);

/// The id of the cluster with these founders: a UUID version 5 (RFC 9562) of their (node, disk) pairs. The pairs are
/// sorted by node and have 8 and 16 bytes, little-endian.
pub fn cluster_id(genesis: &Configuration) -> ClusterId {
    let mut name = Vec::new();
    for voter in genesis.voters() {
        name.extend_from_slice(&voter.node.as_u64().to_le_bytes());
        name.extend_from_slice(&voter.disk.as_u128().to_le_bytes());
    }
    ClusterId::new(Uuid::new_v5(&NAMESPACE, &name).as_u128())
}

/// The result of the formation so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Not enough founders have answered yet: call them again.
    Waiting,
    /// The cluster is formed, and this founder belongs to it, perhaps with another disk than the one in `genesis`. Store
    /// the id, then create the root group.
    Formed {
        /// The cluster's id.
        cluster: ClusterId,
        /// The first voters of the root group. The one with the lowest id campaigns first.
        genesis: Configuration,
    },
    /// The cluster is formed, and this learner may join it. Store the id.
    Joined {
        /// The cluster's id.
        cluster: ClusterId,
        /// The first voters of the root group. Empty if the node that has answered is no founder.
        genesis: Configuration,
    },
    /// The node cannot join until an operator acts. It may go on calling the founders.
    Trouble(Trouble),
}

/// Why a node cannot join the cluster by itself.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Trouble {
    /// The cluster was formed without this node.
    #[error(
        "founder {by} formed the cluster without this node: start it as a learner, or add it to the cluster"
    )]
    WithoutMe {
        /// The founder that says so.
        by: NodeId,
    },
    /// The disk belongs to another cluster than the founders.
    #[error(
        "this disk belongs to cluster {mine}, but the founders form cluster {theirs}: check the data directory and the \
         addresses of the founders"
    )]
    OtherCluster {
        /// The cluster of this disk.
        mine: ClusterId,
        /// The cluster of the founders.
        theirs: ClusterId,
    },
    /// The cluster id of a founder does not match its first configuration.
    #[error(
        "founder {by} belongs to cluster {said}, which does not match its first voters: its disk may be damaged"
    )]
    Contradiction {
        /// The founder.
        by: NodeId,
        /// Its cluster id.
        said: ClusterId,
    },
    /// The founders are not a valid configuration.
    #[error("these founders cannot form a cluster: {0}")]
    Founders(ConfigurationError),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Founder,
    /// A founder that also joins a cluster which was formed without it.
    LateFounder,
    Learner,
}

/// A node that forms or joins a cluster.
#[derive(Debug)]
pub struct Formation {
    mine: ReplicaId,
    cluster: Option<ClusterId>,
    part: Part,
    /// Without this node.
    founders: BTreeSet<NodeId>,
    /// The disk of each founder, and when it answered last.
    heard: BTreeMap<NodeId, (DiskId, Time)>,
    /// What followed from the answer of a founder that had formed the cluster already.
    settled: Option<Verdict>,
}

impl Formation {
    /// For a founder. `founders` may include the node itself. `cluster` is the cluster of its disk, if it crashed after
    /// it had stored that and before it created the root group.
    pub fn founder(mine: ReplicaId, cluster: Option<ClusterId>, founders: BTreeSet<NodeId>) -> Self {
        Self::new(mine, cluster, Part::Founder, founders)
    }

    /// Lets a founder join, without a vote, a cluster that was formed before it was listed.
    pub(crate) fn or_late(self, may_be_late: bool) -> Self {
        Self { part: if may_be_late { Part::LateFounder } else { self.part }, ..self }
    }

    /// For a learner.
    pub fn learner(mine: ReplicaId, founders: BTreeSet<NodeId>) -> Self {
        Self::new(mine, None, Part::Learner, founders)
    }

    fn new(mine: ReplicaId, cluster: Option<ClusterId>, part: Part, mut founders: BTreeSet<NodeId>) -> Self {
        founders.remove(&mine.node);
        Self { mine, cluster, part, founders, heard: BTreeMap::new(), settled: None }
    }

    /// A node has answered at the address of a founder. Answers of other nodes than founders are ignored.
    pub fn heard(&mut self, now: Time, hello: &Hello) -> Verdict {
        let node = hello.replica.node;
        if self.founders.contains(&node) {
            self.heard.insert(node, (hello.replica.disk, now));
            if let Some(verdict) = self.formed_by(hello) {
                // Keep the first trouble until an answer brings a cluster. Keep the cluster.
                let is_better = matches!(verdict, Verdict::Formed { .. } | Verdict::Joined { .. });
                if self.settled.is_none() || (is_better && !self.is_settled_well()) {
                    self.settled = Some(verdict);
                }
            }
        }
        self.verdict(now)
    }

    /// The verdict at this time.
    pub fn verdict(&self, now: Time) -> Verdict {
        if let Some(settled) = &self.settled {
            return settled.clone();
        }
        if self.part == Part::Learner || !self.waiting_for(now).is_empty() {
            return Verdict::Waiting;
        }
        let others = self.heard.iter().map(|(node, (disk, _))| ReplicaId::new(*node, *disk));
        let mut voters: Vec<ReplicaId> = others.chain([self.mine]).collect();
        voters.sort_unstable();
        match Configuration::new(voters) {
            Ok(genesis) => self.formed(cluster_id(&genesis), genesis),
            Err(error) => Verdict::Trouble(Trouble::Founders(error)),
        }
    }

    /// The founders whose answer is missing or too old, sorted. A learner waits for any founder that has formed the
    /// cluster, so it lists all founders until then. So does a founder that a formed cluster does not include.
    pub fn waiting_for(&self, now: Time) -> Vec<NodeId> {
        let has_answered = |node: &NodeId| match self.part {
            _ if self.is_settled_well() => true,
            _ if self.settled.is_some() => false,
            Part::Learner => false,
            Part::Founder | Part::LateFounder => {
                self.heard.get(node).is_some_and(|(_, at)| now.since(*at) <= FRESH)
            }
        };
        self.founders.iter().copied().filter(|node| !has_answered(node)).collect()
    }

    fn is_settled_well(&self) -> bool {
        matches!(self.settled, Some(Verdict::Formed { .. } | Verdict::Joined { .. }))
    }

    /// What follows from the answer of a founder that has formed the cluster. `None` if it has not.
    fn formed_by(&self, hello: &Hello) -> Option<Verdict> {
        let by = hello.replica.node;
        let cluster = hello.cluster?;
        if self.part == Part::Learner && hello.genesis.is_none() {
            return Some(Verdict::Joined { cluster, genesis: Configuration::none() });
        }
        let genesis = Configuration::new(hello.genesis.iter().flatten().copied()).ok()?;
        if genesis.voters().is_empty() {
            return None;
        }
        if cluster != cluster_id(&genesis) {
            return Some(Verdict::Trouble(Trouble::Contradiction { by, said: cluster }));
        }
        if self.part == Part::Learner {
            return Some(Verdict::Joined { cluster, genesis });
        }
        Some(match genesis.voter_on(self.mine.node) {
            None if self.part == Part::Founder => Verdict::Trouble(Trouble::WithoutMe { by }),
            _ => self.formed(cluster, genesis),
        })
    }

    fn formed(&self, cluster: ClusterId, genesis: Configuration) -> Verdict {
        match self.cluster {
            Some(mine) if mine != cluster => {
                Verdict::Trouble(Trouble::OtherCluster { mine, theirs: cluster })
            }
            _ => Verdict::Formed { cluster, genesis },
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::handshake::{Purpose, founders_digest};

    fn replica(node: u64, disk: u128) -> ReplicaId {
        ReplicaId::new(NodeId::new(node), DiskId::new(disk))
    }

    fn founders() -> BTreeSet<NodeId> {
        (1..=3).map(NodeId::new).collect()
    }

    fn fresh(node: u64) -> ReplicaId {
        replica(node, 100 + u128::from(node))
    }

    fn genesis() -> Configuration {
        Configuration::new((1..=3).map(fresh)).unwrap()
    }

    fn hello(replica: ReplicaId) -> Hello {
        let founders = founders_digest(&founders());
        Hello { replica, cluster: None, genesis: None, founders, marks: 0, purpose: Purpose::Form }
    }

    fn formed(replica: ReplicaId) -> Hello {
        let genesis = genesis();
        let cluster = Some(cluster_id(&genesis));
        Hello { cluster, genesis: Some(genesis.voters().to_vec()), ..hello(replica) }
    }

    fn at(millis: u64) -> Time {
        Time::from_micros(millis * 1000)
    }

    fn done() -> Verdict {
        Verdict::Formed { cluster: cluster_id(&genesis()), genesis: genesis() }
    }

    #[test]
    fn a_founder_forms_when_all_others_have_answered() {
        let mut formation = Formation::founder(fresh(1), None, founders());
        assert_eq!(formation.waiting_for(at(0)), vec![NodeId::new(2), NodeId::new(3)]);
        assert_eq!(formation.heard(at(0), &hello(fresh(3))), Verdict::Waiting);
        assert_eq!(formation.waiting_for(at(0)), vec![NodeId::new(2)]);
        assert_eq!(formation.heard(at(1), &hello(fresh(2))), done());
        assert_eq!(formation.waiting_for(at(1)), vec![]);
    }

    #[test]
    fn the_lowest_founder_campaigns_first() {
        assert_eq!(genesis().first(), Some(NodeId::new(1)));
        let mut last = Formation::founder(fresh(3), None, founders());
        last.heard(at(0), &hello(fresh(2)));
        let Verdict::Formed { genesis, .. } = last.heard(at(0), &hello(fresh(1))) else { panic!("formed") };
        assert_eq!(genesis.first(), Some(NodeId::new(1)));
    }

    #[test]
    fn a_single_founder_forms_at_once() {
        let alone = Formation::founder(fresh(1), None, BTreeSet::from([NodeId::new(1)]));
        assert!(matches!(alone.verdict(at(0)), Verdict::Formed { .. }));
    }

    #[test]
    fn an_old_answer_does_not_count() {
        let mut formation = Formation::founder(fresh(1), None, founders());
        formation.heard(at(0), &hello(fresh(2)));
        assert_eq!(formation.heard(at(2001), &hello(fresh(3))), Verdict::Waiting);
        assert_eq!(formation.waiting_for(at(2001)), vec![NodeId::new(2)]);
        assert_eq!(formation.heard(at(2002), &hello(fresh(2))), done());
    }

    #[test]
    fn the_latest_disk_of_a_node_counts() {
        let mut formation = Formation::founder(fresh(1), None, founders());
        formation.heard(at(0), &hello(replica(2, 7)));
        formation.heard(at(1), &hello(fresh(2)));
        assert_eq!(formation.heard(at(1), &hello(fresh(3))), done());
    }

    #[test]
    fn a_late_founder_joins_the_cluster_that_includes_its_disk() {
        let mut formation = Formation::founder(fresh(1), None, founders());
        assert_eq!(formation.heard(at(0), &formed(fresh(2))), done());
    }

    #[test]
    fn a_founder_with_a_new_disk_joins_without_being_a_voter() {
        let wiped = replica(1, 999);
        let mut formation = Formation::founder(wiped, None, founders());
        assert_eq!(formation.heard(at(0), &hello(fresh(3))), Verdict::Waiting);
        assert_eq!(formation.heard(at(0), &formed(fresh(2))), done());
        assert!(!genesis().is_voter(wiped));
    }

    #[test]
    fn a_founder_that_was_left_out_does_not_join() {
        let all = (1..=4).map(NodeId::new).collect();
        let mut formation = Formation::founder(fresh(4), None, all);
        let trouble = Verdict::Trouble(Trouble::WithoutMe { by: NodeId::new(2) });
        assert_eq!(formation.heard(at(0), &formed(fresh(2))), trouble);
        assert_eq!(formation.waiting_for(at(0)), vec![NodeId::new(1), NodeId::new(2), NodeId::new(3)]);
        // The same trouble, heard from another founder, does not replace the first.
        assert_eq!(formation.heard(at(0), &formed(fresh(3))), trouble);
        // It remains if the founders answer later as if they had formed nothing.
        for node in 1..=3 {
            assert_eq!(formation.heard(at(1), &hello(fresh(node))), trouble);
        }
    }

    #[test]
    fn a_founder_that_may_be_late_joins_a_formed_cluster_but_forms_none_without_the_others() {
        let all = (1..=5).map(NodeId::new).collect();
        let mut formation = Formation::founder(fresh(4), None, all).or_late(true);
        assert_eq!(formation.heard(at(0), &hello(fresh(5))), Verdict::Waiting);
        let joined = Verdict::Formed { cluster: cluster_id(&genesis()), genesis: genesis() };
        assert_eq!(formation.heard(at(0), &formed(fresh(2))), joined);
    }

    #[test]
    fn a_disk_of_another_cluster_does_not_join() {
        let mine = ClusterId::new(5);
        let theirs = cluster_id(&genesis());
        let trouble = Verdict::Trouble(Trouble::OtherCluster { mine, theirs });
        let mut formation = Formation::founder(fresh(1), Some(mine), founders());
        formation.heard(at(0), &hello(fresh(2)));
        assert_eq!(formation.heard(at(0), &hello(fresh(3))), trouble);
    }

    #[test]
    fn a_founder_that_crashed_between_its_two_writes_forms_the_same_cluster_again() {
        let mut formation = Formation::founder(fresh(1), Some(cluster_id(&genesis())), founders());
        formation.heard(at(0), &hello(fresh(2)));
        assert_eq!(formation.heard(at(0), &hello(fresh(3))), done());
    }

    #[test]
    fn a_learner_joins_when_a_founder_has_formed_the_cluster() {
        let mut formation = Formation::learner(fresh(9), founders());
        assert_eq!(formation.waiting_for(at(0)).len(), 3);
        for node in 1..=3 {
            assert_eq!(formation.heard(at(0), &hello(fresh(node))), Verdict::Waiting);
        }
        assert_eq!(formation.heard(at(0), &formed(fresh(8))), Verdict::Waiting);
        let joined = Verdict::Joined { cluster: cluster_id(&genesis()), genesis: genesis() };
        assert_eq!(formation.heard(at(0), &formed(fresh(2))), joined);
        assert_eq!(formation.waiting_for(at(0)), vec![]);
    }

    #[test]
    fn a_founder_whose_cluster_id_does_not_match_its_voters_is_ignored() {
        let said = ClusterId::new(1);
        let lie = Hello { cluster: Some(said), ..formed(fresh(2)) };
        let mut formation = Formation::learner(fresh(9), founders());
        let trouble = Verdict::Trouble(Trouble::Contradiction { by: NodeId::new(2), said });
        assert_eq!(formation.heard(at(0), &lie), trouble);
        assert!(matches!(formation.heard(at(0), &formed(fresh(1))), Verdict::Joined { .. }));
    }

    #[test]
    fn the_derivation_of_a_cluster_id_never_changes() {
        assert_eq!(cluster_id(&genesis()).to_string(), "f6131d2b307853e2958617ffd833a83e");
    }

    proptest! {
        #[test]
        fn founders_form_the_same_cluster_in_any_order_of_meeting(
            order in Just((0..5_u64).collect::<Vec<_>>()).prop_shuffle(),
            disks in proptest::collection::vec(any::<u128>(), 5),
        ) {
            let all: BTreeSet<NodeId> = (0..5).map(NodeId::new).collect();
            let who = |n: u64| replica(n, disks[n as usize]);
            let verdicts: Vec<Verdict> = (0..5).map(|me| {
                let mut formation = Formation::founder(who(me), None, all.clone());
                let others = order.iter().filter(|n| **n != me);
                others.fold(Verdict::Waiting, |_, n| formation.heard(at(0), &hello(who(*n))))
            }).collect();
            let formed = matches!(verdicts[0], Verdict::Formed { .. });
            prop_assert!(formed);
            prop_assert!(verdicts.iter().all(|v| *v == verdicts[0]));
        }
    }
}
