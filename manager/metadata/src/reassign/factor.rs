//! Chooses the replicas of a topic for a new replication factor. No I/O, no clock.
//!
//! The choice follows the rules of [`placement`](crate::placement). Each partition keeps its preferred leader if it
//! can, and [balancing](super::balance) evens out the leaders once the copies have ended.

use std::collections::BTreeMap;

use crate::placement::{Candidate, Count, Load, PlacementError};
use crate::state::{BrokerId, Fitness, MAX_REPLICAS, Partition, Replicas, ReplicasError, Topic};

/// The partitions that do not have `factor` replicas, each with its new replicas. `is_in_sync` tells which present
/// replicas are worth keeping.
///
/// # Errors
/// See [`PlacementError`]. A partition gets new replicas only on live brokers.
pub fn resize<'a>(
    topic: &'a Topic,
    factor: usize,
    candidates: &[Candidate],
    is_in_sync: impl Fn(&Partition, BrokerId) -> bool,
) -> Result<Vec<(&'a Partition, Replicas)>, PlacementError> {
    if !(1..=MAX_REPLICAS).contains(&factor) {
        return Err(ReplicasError::Count(factor).into());
    }

    let mut brokers = Brokers::new(topic, candidates);
    let mut resized = Vec::new();
    for partition in topic.partitions.iter().filter(|it| it.replicas.as_slice().len() != factor) {
        let mut replicas = partition.replicas.as_slice().to_vec();
        while replicas.len() > factor {
            brokers.remove_worst(&mut replicas, |broker| is_in_sync(partition, broker));
        }
        while replicas.len() < factor {
            brokers.add_best(&mut replicas, factor)?;
        }
        resized.push((partition, Replicas::new(replicas)?));
    }
    Ok(resized)
}

/// The brokers in service, with the replicas that they hold so far.
struct Brokers(BTreeMap<BrokerId, (Candidate, Count)>);

impl Brokers {
    fn new(topic: &Topic, candidates: &[Candidate]) -> Self {
        let of_topic = Load::of(topic.partitions.iter().map(|partition| &partition.replicas));
        let counted = candidates.iter().map(|candidate| {
            let in_topic = of_topic.get(&candidate.broker).map_or(0, |load| load.replicas);
            (candidate.broker, (*candidate, Count { in_topic, in_total: candidate.load.replicas }))
        });
        Self(counted.collect())
    }

    /// How many other replicas are in the rack of a broker, and how many on its host.
    fn neighbours(&self, broker: &Candidate, replicas: &[BrokerId]) -> (usize, usize) {
        let others = || replicas.iter().filter(|id| **id != broker.broker).filter_map(|id| self.0.get(id));
        let in_rack = others().filter(|(other, _)| other.rack.is_some() && other.rack == broker.rack);
        let on_host = others().filter(|(other, _)| other.host.is_some() && other.host == broker.host);
        (in_rack.count(), on_host.count())
    }

    fn remove_worst(&mut self, replicas: &mut Vec<BrokerId>, is_in_sync: impl Fn(BrokerId) -> bool) {
        let fitness = |id: &BrokerId| self.0.get(id).map_or(Fitness::UnfitToLead, |(it, _)| it.fitness);
        let best = replicas.iter().map(fitness).min();

        let rank = |(place, id): &(usize, &BrokerId)| {
            let known = self.0.get(id).map(|(broker, count)| {
                let (in_rack, on_host) = self.neighbours(broker, replicas);
                (in_rack, broker.fitness, on_host, *count)
            });
            let is_useless = !is_in_sync(**id) || fitness(id).counts_as_away();
            let stays_leader = *place == 0 && Some(fitness(id)) == best;
            (is_useless, known.is_none(), !stays_leader, known)
        };
        let Some((place, _)) = replicas.iter().enumerate().max_by_key(rank) else { return };

        self.0.entry(replicas.remove(place)).and_modify(|(_, count)| *count = count.minus_one());
    }

    fn add_best(&mut self, replicas: &mut Vec<BrokerId>, wanted: usize) -> Result<(), PlacementError> {
        let free = self.0.values().filter(|(broker, _)| broker.is_live && !replicas.contains(&broker.broker));
        let best = free.min_by_key(|(broker, count)| {
            let (in_rack, on_host) = self.neighbours(broker, replicas);
            (count.in_total >= broker.replicas_max, in_rack, broker.drawbacks(), on_host, *count)
        });

        let (broker, count) = *best.ok_or_else(|| self.too_few(wanted))?;
        if count.in_total >= broker.replicas_max {
            return Err(PlacementError::Crowded { broker: broker.broker });
        }

        self.0.insert(broker.broker, (broker, count.plus_one()));
        replicas.push(broker.broker);
        Ok(())
    }

    fn too_few(&self, wanted: usize) -> PlacementError {
        let registered = self.0.len();
        if registered < wanted {
            return PlacementError::TooFewBrokers { wanted, registered };
        }

        let live = self.0.values().filter(|(broker, _)| broker.is_live).count();
        PlacementError::TooFewLive { wanted, majority: wanted, live, registered }
    }
}

#[cfg(test)]
mod tests {
    use raft_core::NodeId;

    use super::*;
    use crate::state::{BrokerRegistration, Command, Rack};
    use crate::testing::{apply_all, create, registration};

    /// Brokers 1 and 2 are in one rack, and brokers 3 and 4 in another.
    fn resized(partitions: &[&[u64]], factor: usize, live: &[u64]) -> Result<Vec<Vec<u64>>, PlacementError> {
        let in_rack = |(id, rack)| {
            Command::RegisterBroker(BrokerRegistration {
                rack: str::parse::<Rack>(rack).ok(),
                ..registration(id)
            })
        };
        let mut commands: Vec<_> = (1..).zip(["a", "a", "b", "b"]).map(in_rack).collect();
        commands.push(create("lines", 7, partitions));
        let metadata = apply_all(&commands);

        let live: Vec<_> = live.iter().copied().map(NodeId::new).collect();
        let topic = metadata.topic("lines").unwrap();
        let resized = resize(topic, factor, &metadata.candidates(&live), |_, broker| live.contains(&broker))?;
        Ok(resized.iter().map(|(_, it)| it.as_slice().iter().map(|id| id.as_u64()).collect()).collect())
    }

    #[test]
    fn new_replicas_spread_over_racks_and_brokers_behind_the_same_leader() {
        assert_eq!(resized(&[&[1], &[1], &[2, 3]], 2, &[1, 2, 3, 4]).unwrap(), [[1, 4], [1, 3]]);
    }

    #[test]
    fn a_partition_that_shrinks_keeps_its_leader_its_racks_and_the_replicas_in_sync() {
        assert_eq!(resized(&[&[1, 2, 3], &[1, 3, 2]], 2, &[1, 2, 3]).unwrap(), [[1, 3], [1, 3]]);
        assert_eq!(resized(&[&[1, 2, 3]], 1, &[2]).unwrap(), [[2]]);
    }

    #[test]
    fn new_replicas_need_live_brokers() {
        let too_few = PlacementError::TooFewLive { wanted: 3, majority: 3, live: 2, registered: 4 };
        assert_eq!(resized(&[&[1]], 3, &[1, 2]), Err(too_few));
        assert_eq!(
            resized(&[&[1]], 5, &[1, 2]),
            Err(PlacementError::TooFewBrokers { wanted: 5, registered: 4 })
        );
    }
}
