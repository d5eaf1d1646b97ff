//! The check that leaders stop changing under steady traffic (X45).
//!
//! Traffic is averaged over minutes, so this check runs an hour without a network. It drives the brokers' real meters
//! and the managers' real planner, for 60 partitions with Zipf-distributed traffic on five brokers. Each swap must
//! bring the brokers' real traffic closer together, so that no later swap undoes it, and the swaps must end.
//!
//! In two thirds of the seeds, other brokers lead the partitions of the first broker for a while. That broker is then
//! either demoted, or fit while the partitions wait for their jobs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use manager_metadata::placement::place;
use manager_metadata::reassign::balance::Reorder;
use manager_metadata::reassign::tracker::{Leader, MoveTracker};
use manager_metadata::reassign::traffic::{SAMPLE_INTERVAL, TrafficMeter};
use manager_metadata::{
    BrokerId, BrokerRegistration, Command, Demotion, FeatureLevel, Metadata, Partition, TopicId, TopicKind,
    TopicName, TopicSettings,
};
use raft_core::{DiskId, GroupId, NodeId, ReplicaId};
use raft_net::HostPort;
use uuid::Uuid;

use crate::full::mutant::Mutant;
use crate::invariant::{Checked, Invariant, Violation};
use crate::rng::{Rng, Stream};

const BROKERS: u64 = 5;
const PARTITIONS: usize = 60;
/// The bytes per second of the busiest partition.
const HOTTEST: u64 = 10_000_000;
/// A sample differs from its partition's rate by up to this percentage.
const NOISE: u64 = 5;
const ROUND: Duration = Duration::from_secs(2);
const DISPLACED: BrokerId = NodeId::new(1);
const DISPLACED_FOR: Duration = Duration::from_secs(5 * 60);
const SETTLED_AFTER: Duration = Duration::from_secs(45 * 60);
const END: Duration = Duration::from_secs(60 * 60);

pub(super) fn check(seed: u64, mutant: Option<Mutant>) -> Checked {
    World::new(seed).run(mutant)
}

/// The metadata of a cluster with the newest feature level, and with brokers from 1 on.
pub(super) fn cluster_of(brokers: u64) -> Metadata {
    let knows = FeatureLevel::NEWEST;
    let manager = NodeId::new(101);
    let mut metadata = Metadata::default();
    apply(&mut metadata, Command::RegisterManager { manager, knows });
    apply(&mut metadata, Command::RaiseLevel { to: knows, managers: vec![manager] });

    for broker in 1..=brokers {
        let address = HostPort::new("broker", 9092).expect("a valid address");
        let replica = ReplicaId::new(NodeId::new(broker), DiskId::new(broker.into()));
        let registration =
            BrokerRegistration { replica, kafka: address.clone(), peer: address, rack: None, knows };
        apply(&mut metadata, Command::RegisterBroker(registration));
    }
    metadata
}

pub(super) fn apply(metadata: &mut Metadata, command: Command) {
    metadata.apply(metadata.changed_at().next(), command);
}

struct World {
    metadata: Metadata,
    /// The bytes per second of each partition, and its bytes so far.
    traffic: BTreeMap<GroupId, (u64, u64)>,
    meters: BTreeMap<BrokerId, TrafficMeter>,
    /// Whether the second replica leads each partition that [`DISPLACED`] should lead.
    is_displaced: bool,
    rng: Rng,
}

impl World {
    fn new(seed: u64) -> Self {
        let brokers: Vec<BrokerId> = (1..=BROKERS).map(NodeId::new).collect();
        let mut world = Self {
            metadata: cluster_of(BROKERS),
            is_displaced: !seed.is_multiple_of(3),
            traffic: BTreeMap::new(),
            meters: brokers.iter().map(|broker| (*broker, TrafficMeter::default())).collect(),
            rng: Rng::new(seed, Stream::Moves),
        };

        world.apply(Command::CreateTopic {
            name: TopicName::new("skewed").expect("a valid name"),
            id: TopicId::new(Uuid::from_u128(1)),
            kind: TopicKind::Records(TopicSettings::default()),
            partitions: place(PARTITIONS, 3, &world.metadata.candidates(&brokers), seed)
                .expect("enough brokers"),
        });

        if seed % 3 == 2 {
            world.apply(Command::Demote { broker: DISPLACED, before: None, after: Some(Demotion::SlowDisk) });
        }

        let mut groups: Vec<GroupId> = world.partitions().map(|partition| partition.group).collect();
        groups.sort_by_cached_key(|_| world.rng.any());
        world.traffic =
            groups.into_iter().zip(1..).map(|(group, rank)| (group, (HOTTEST / rank, 0))).collect();
        world
    }

    fn apply(&mut self, command: Command) {
        apply(&mut self.metadata, command);
    }

    fn leader_of(&self, partition: &Partition) -> BrokerId {
        let is_displaced = self.is_displaced && partition.replicas.preferred_leader() == DISPLACED;
        partition.replicas.as_slice()[usize::from(is_displaced)]
    }

    fn partitions(&self) -> impl Iterator<Item = &Partition> {
        self.metadata.topics().flat_map(|topic| &topic.partitions)
    }

    fn led_by(&self, broker: BrokerId) -> impl Iterator<Item = GroupId> {
        self.partitions().filter(move |it| self.leader_of(it) == broker).map(|it| it.group)
    }

    fn run(&mut self, mutant: Option<Mutant>) -> Checked {
        let live: BTreeSet<BrokerId> = self.meters.keys().copied().collect();
        let mut tracker = MoveTracker::new(END);
        let mut reported = Vec::new();
        let mut sampled_at = Duration::ZERO;

        for now in (1..).map(|round| ROUND * round).take_while(|now| *now <= END) {
            if now == DISPLACED_FOR {
                let before = self.metadata.demotion(DISPLACED);
                self.apply(Command::Demote { broker: DISPLACED, before, after: None });
                self.is_displaced = false;
            }
            if now - sampled_at >= SAMPLE_INTERVAL {
                reported = self.sample(now - sampled_at);
                sampled_at = now;
            }

            tracker.look(Leader::Me, &self.metadata, &live, ROUND);
            if mutant == Some(Mutant::TrafficZeroAfterTransfer) {
                tracker.hear_traffic(self.traffic.keys().map(|group| (*group, 0)), Duration::ZERO);
            }
            tracker.hear_traffic(reported.iter().copied(), ROUND);
            tracker.hear_leaders(&self.metadata, |group| {
                let partition = self.metadata.partition(group)?;
                let is_blind = mutant == Some(Mutant::TrafficOfPreferredLeader);
                Some(if is_blind { partition.replicas.preferred_leader() } else { self.leader_of(partition) })
            });

            let orders = tracker.plan(&self.metadata).orders;
            let Some(first) = orders.first().map(|order| order.group) else { continue };
            let before = self.unevenness();
            for Reorder { group, epoch, replicas, .. } in orders {
                self.apply(Command::SetReplicas { group, epoch, replicas });
                tracker.reordered(group);
            }

            let seen = match now > SETTLED_AFTER {
                true => format!("gets another leader after {} s of steady traffic", now.as_secs()),
                false if self.unevenness() >= before => {
                    "gets a leader that makes the traffic less even".into()
                }
                false => continue,
            };
            return Err(Violation::new(Invariant::X45, seen).within(first));
        }
        Ok(())
    }

    /// The real bytes per second of the partitions that each broker leads.
    fn led_traffic(&self) -> impl Iterator<Item = u64> {
        self.meters.keys().map(|broker| self.led_by(*broker).map(|group| self.traffic[&group].0).sum())
    }

    fn unevenness(&self) -> u64 {
        self.led_traffic().map(|traffic| traffic * traffic).sum()
    }

    /// What all brokers report after this time.
    fn sample(&mut self, elapsed: Duration) -> Vec<(GroupId, u64)> {
        for (rate, total) in self.traffic.values_mut() {
            *total += *rate * elapsed.as_secs() * self.rng.between(100 - NOISE, 100 + NOISE) / 100;
        }

        let mut meters = std::mem::take(&mut self.meters);
        let mut reported = Vec::new();
        for (broker, meter) in &mut meters {
            reported.extend(
                meter.sample(self.led_by(*broker).map(|group| (group, self.traffic[&group].1)), elapsed),
            );
        }
        self.meters = meters;
        reported
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaders_are_swapped_by_the_traffic_that_brokers_really_lead() {
        let violation = check(1, Some(Mutant::TrafficOfPreferredLeader)).unwrap_err();
        assert!(violation.seen.contains("less even"), "{violation}");
    }

    /// No placement with 12 leaders on each broker does better than the busiest partition with the 11 quietest.
    #[test]
    fn the_busiest_broker_ends_within_15_percent_of_the_best_placement() {
        let quietest = (1..=PARTITIONS as u64).rev().take(PARTITIONS / BROKERS as usize - 1);
        let best = HOTTEST + quietest.map(|rank| HOTTEST / rank).sum::<u64>();

        for seed in 0..10 {
            let mut world = World::new(seed);
            let busiest = |world: &World| world.led_traffic().max().unwrap() as f64 / best as f64;
            let before = busiest(&world);
            assert_eq!(world.run(None), Ok(()));

            println!("seed {seed}: from {before:.2} to {:.2} of the best placement", busiest(&world));
            assert!(busiest(&world) <= 1.15, "seed {seed}");
            assert!(world.meters.keys().all(|broker| world.led_by(*broker).count() == 12));
        }
    }
}
