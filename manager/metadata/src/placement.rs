//! Chooses the brokers for the replicas of a new topic, and the preferred leader of each partition.
//!
//! The result depends only on the arguments. A busy topic loads the brokers that have its partitions, however many idle ones
//! the others have. So each topic is spread by itself, and the totals of the brokers only break ties.
//!
//! Replicas come first: each partition gets brokers of different racks and then of different hosts, if there are
//! enough, and among them those with the fewest replicas.
//! A broker that is down is taken last, and is never a preferred leader. Then the preferred leaders are
//! spread as evenly as the replicas allow: leadership moves along chains of partitions, until no chain makes the spread more
//! even. Then no other choice does either (Harvey et al., "Semi-matchings for bipartite graphs and load balancing", 2006).
//!
//! The seed decides between equal brokers. So the partitions of one broker have their other replicas on many brokers,
//! not always on the same two.
//!
//! A broker that is not [fit](Fitness), or has a nearly full disk, gets a replica only if the racks or the number of
//! brokers leave no other choice. It is a preferred leader only if no other replica of the partition is better.
//! [`crate::reassign`] moves existing replicas.

use std::collections::{BTreeSet, VecDeque};

use raft_core::NodeId;

use crate::state::configs::cluster::limits;
use crate::state::hosts::HostNumber;
use crate::state::racks::RackNumber;
pub use crate::state::topic_index::Load;
use crate::state::{
    BrokerId, BrokerState, Fitness, MAX_REPLICAS, Metadata, Partition, Replicas, ReplicasError,
};

/// The default of `max.replicas.per.broker`. Lost copies are restored beyond it.
pub const MAX_REPLICAS_PER_BROKER: u64 = 12_000;

/// How many replicas or leaders a broker has. The order is that in which brokers get another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Count {
    pub(crate) in_topic: u64,
    pub(crate) in_total: u64,
}

impl Count {
    pub(crate) fn plus_one(self) -> Self {
        Self { in_topic: self.in_topic + 1, in_total: self.in_total + 1 }
    }

    pub(crate) fn minus_one(self) -> Self {
        Self { in_topic: self.in_topic - 1, in_total: self.in_total - 1 }
    }

    /// Whether giving one to `other` makes the topic more even, or else the totals at no cost to the topic. Each such move
    /// lowers the sum of the squared counts, in that order, so no sequence of them goes round in a circle.
    pub(crate) fn should_give_to(self, other: Self) -> bool {
        other.plus_one() < self
    }
}

/// A broker that may get replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The broker.
    pub broker: BrokerId,
    /// The partitions that it already holds.
    pub load: Load,
    /// `max.replicas.per.broker`
    pub replicas_max: u64,
    /// Its rack, if it names one.
    pub rack: Option<RackNumber>,
    /// Its host, if it shares that with other brokers.
    pub host: Option<HostNumber>,
    /// Whether it is up, and its disk does not hang. Any other broker gets its copy when it returns.
    pub is_live: bool,
    /// Whether its disk is [nearly full](crate::disks::NEARLY_FULL).
    pub is_nearly_full: bool,
    /// See [`Metadata::fitness`].
    pub fitness: Fitness,
}

impl Candidate {
    /// What speaks against giving this broker more work. The least is best.
    pub(crate) fn drawbacks(&self) -> (Fitness, bool) {
        (self.fitness, self.is_nearly_full)
    }
}

/// Why the replicas could not be placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PlacementError {
    /// A partition needs more replicas than there are brokers.
    #[error(
        "{wanted} replicas need {wanted} registered brokers, found {registered}: start more brokers, or use fewer \
         replicas"
    )]
    TooFewBrokers {
        /// Replicas of each partition.
        wanted: usize,
        /// All brokers, live or not.
        registered: usize,
    },
    /// So many brokers are down that a new partition would have no majority.
    #[error(
        "{wanted} replicas need {majority} live brokers, found {live} of {registered}: restart the other brokers first"
    )]
    TooFewLive {
        /// Replicas of each partition.
        wanted: usize,
        /// The live brokers that they need.
        majority: usize,
        /// The live brokers.
        live: usize,
        /// All brokers, live or not.
        registered: usize,
    },
    /// The managers were recovered, and a broker has not said yet that it follows them.
    #[error(
        "the managers were recovered, and broker {broker} may have newer metadata: start the broker, or run: flotilla \
         cluster status"
    )]
    Unconfirmed {
        /// The first such broker.
        broker: BrokerId,
    },
    /// Brokers may not know that the last topic with this name was deleted.
    #[error(
        "broker {broker} has not confirmed the deletion of the last topic with this name, and could acknowledge \
         records that are meant for the new topic: start or reconnect the brokers that are down, decommission them, or \
         use another name"
    )]
    DeletionUnconfirmed {
        /// One such broker.
        broker: BrokerId,
    },
    /// A broker would have more than [`Candidate::replicas_max`].
    #[error(
        "broker {broker} would hold more than max.replicas.per.broker partitions: use fewer partitions, delete topics, add \
         brokers, or raise the limit"
    )]
    Crowded {
        /// The first such broker.
        broker: BrokerId,
    },
    /// A broker no longer follows the metadata. If the managers were restored without its newest topics, new partitions would
    /// get the numbers of these, and share their logs.
    #[error(
        "broker {broker} no longer follows the metadata, so new partitions could take over its logs: see `flotilla cluster \
         status`, and repair the broker first"
    )]
    Stopped {
        /// The first such broker.
        broker: BrokerId,
    },
    /// The number of replicas is 0 or too high.
    #[error(transparent)]
    Replicas(#[from] ReplicasError),
}

/// Places `partitions` partitions with `replicas` replicas each. If a candidate is listed twice, it counts once.
///
/// A broker that is down gets a replica only if there are too few live ones. So a majority of each partition's replicas
/// is live. Two replicas share a rack only if the live brokers have fewer racks than a partition has replicas. Two replicas
/// share a host only if the racks or [`Candidate::replicas_max`] leave no other choice. If all
/// brokers are live, name no racks and share no hosts, their numbers of new replicas differ by at most 1, and so do
/// their numbers of new preferred leaders. With racks of equal sizes, the replicas differ by at most 2. Brokers of a
/// small rack get more. The same arguments give the same result.
///
/// # Errors
/// See [`PlacementError`].
pub fn place(
    partitions: usize,
    replicas: usize,
    candidates: &[Candidate],
    seed: u64,
) -> Result<Vec<Replicas>, PlacementError> {
    place_beside(&[], partitions, replicas, candidates, seed)
}

/// Like [`place`], for a topic that has the partitions `existing` already. The new ones even it out.
///
/// # Errors
/// See [`PlacementError`].
pub fn place_beside(
    existing: &[Partition],
    partitions: usize,
    replicas: usize,
    candidates: &[Candidate],
    seed: u64,
) -> Result<Vec<Replicas>, PlacementError> {
    let mut brokers = candidates.to_vec();
    brokers.sort_unstable_by_key(|candidate| candidate.broker);
    brokers.dedup_by_key(|candidate| candidate.broker);
    if !(1..=MAX_REPLICAS).contains(&replicas) {
        return Err(ReplicasError::Count(replicas).into());
    }
    let registered = brokers.len();
    if replicas > registered {
        return Err(PlacementError::TooFewBrokers { wanted: replicas, registered });
    }
    let live = brokers.iter().filter(|broker| broker.is_live).count();
    let majority = replicas / 2 + 1;
    if live < majority {
        return Err(PlacementError::TooFewLive { wanted: replicas, majority, live, registered });
    }
    let of_topic = Load::of(existing.iter().map(|partition| &partition.replicas));
    let counts = |of: fn(&Load) -> u64| -> Vec<Count> {
        let count = |it: &Candidate| Count {
            in_topic: of_topic.get(&it.broker).map_or(0, of),
            in_total: of(&it.load),
        };
        brokers.iter().map(count).collect()
    };
    let mut held = counts(|load| load.replicas);
    let mut sets = place_replicas(partitions, replicas, &brokers, held.clone(), seed);
    if check_room(&sets, &brokers).is_err() {
        // A topic that fits only if the emptiest brokers take most of it is not refused for that.
        held.iter_mut().for_each(|count| count.in_topic = count.in_total);
        sets = place_replicas(partitions, replicas, &brokers, held, seed);
    }
    let is_avoided = |it: &Candidate| it.host.is_some() || it.is_nearly_full || !it.fitness.is_fit();
    if check_room(&sets, &brokers).is_err() && brokers.iter().any(is_avoided) {
        // Separate hosts, emptier disks and fit brokers are only preferences, so no topic is refused for them.
        for broker in &mut brokers {
            broker.host = None;
            broker.is_nearly_full = false;
            broker.fitness = Fitness::Fit;
        }
        return place_beside(existing, partitions, replicas, &brokers, seed);
    }
    check_room(&sets, &brokers)?;
    Leaders::new(&mut sets, &brokers, counts(|load| load.leaders)).level();
    let name = |set: Vec<usize>| Replicas::new(set.into_iter().map(|place| brokers[place].broker).collect());
    Ok(sets.into_iter().map(name).collect::<Result<_, _>>()?)
}

/// Chooses the brokers of each partition one by one. The result has their positions in `brokers`.
fn place_replicas(
    partitions: usize,
    replicas: usize,
    brokers: &[Candidate],
    mut held: Vec<Count>,
    seed: u64,
) -> Vec<Vec<usize>> {
    let mut sets = Vec::with_capacity(partitions);
    for partition in 0..partitions as u64 {
        let mut set: Vec<usize> = Vec::with_capacity(replicas);
        for _ in 0..replicas {
            let rank = |&broker: &usize| {
                let Candidate { rack, host, is_live, .. } = brokers[broker];
                let in_rack =
                    set.iter().filter(|&&other| rack.is_some() && brokers[other].rack == rack).count();
                let on_host =
                    set.iter().filter(|&&other| host.is_some() && brokers[other].host == host).count();
                (
                    !is_live,
                    in_rack,
                    brokers[broker].drawbacks(),
                    on_host,
                    held[broker],
                    mix(seed, partition, broker as u64),
                    broker,
                )
            };
            let next = (0..brokers.len()).filter(|broker| !set.contains(broker)).min_by_key(rank);
            set.extend(next);
        }
        for &broker in &set {
            held[broker] = held[broker].plus_one();
        }
        sets.push(set);
    }
    sets
}

/// Checks that the brokers together have room for `partitions` partitions with `replicas` replicas each. Its cost does
/// not depend on `partitions`. With racks or with brokers that are down, [`place`] can still find one broker too full.
///
/// # Errors
/// [`PlacementError::Crowded`], with the fullest broker.
pub fn check_total_room(
    partitions: usize,
    replicas: usize,
    candidates: &[Candidate],
) -> Result<(), PlacementError> {
    let partitions = partitions as u64;
    let room = |it: &Candidate| it.replicas_max.saturating_sub(it.load.replicas).min(partitions);
    let is_short = candidates.iter().map(room).sum::<u64>() < partitions.saturating_mul(replicas as u64);
    match candidates.iter().max_by_key(|it| it.load.replicas) {
        Some(fullest) if is_short => Err(PlacementError::Crowded { broker: fullest.broker }),
        _ => Ok(()),
    }
}

/// Ignores the partitions that the brokers already hold.
pub(crate) fn forget_loads(candidates: &mut [Candidate]) {
    candidates.iter_mut().for_each(|it| it.load = Load::default());
}

fn check_room(sets: &[Vec<usize>], brokers: &[Candidate]) -> Result<(), PlacementError> {
    let mut held: Vec<u64> = brokers.iter().map(|broker| broker.load.replicas).collect();
    for &place in sets.iter().flatten() {
        held[place] += 1;
        if held[place] > brokers[place].replicas_max {
            return Err(PlacementError::Crowded { broker: brokers[place].broker });
        }
    }
    Ok(())
}

/// The preferred leaders while they are being spread. The first broker of each set leads it.
struct Leaders<'a> {
    sets: &'a mut [Vec<usize>],
    brokers: &'a [Candidate],
    /// For each broker: how many partitions it leads, including existing ones.
    load: Vec<Count>,
    /// For each broker: the partitions in `sets` that it leads.
    led: Vec<Vec<usize>>,
}

impl<'a> Leaders<'a> {
    /// Begins with the least loaded live broker of each set as its leader, which is nearly even already.
    fn new(sets: &'a mut [Vec<usize>], brokers: &'a [Candidate], mut load: Vec<Count>) -> Self {
        let mut led = vec![Vec::new(); load.len()];
        for (partition, set) in sets.iter_mut().enumerate() {
            let live = (0..set.len()).filter(|&place| brokers[set[place]].is_live);
            if let Some(place) = live.min_by_key(|&place| (brokers[set[place]].drawbacks(), load[set[place]]))
            {
                set.swap(0, place);
                load[set[0]] = load[set[0]].plus_one();
                led[set[0]].push(partition);
            }
        }
        Self { sets, brokers, load, led }
    }

    /// Moves leadership along chains until no chain makes the spread more even.
    fn level(&mut self) {
        while (0..self.load.len()).any(|from| self.move_from(from)) {}
    }

    /// Searches for a chain from `from` to a broker that should lead one of its partitions, and moves leadership
    /// along it.
    ///
    /// Example: `from` leads partition 1, which broker b holds too. Broker b leads partition 2, which broker c holds
    /// too. Then b takes over partition 1, and c takes over partition 2.
    fn move_from(&mut self, from: usize) -> bool {
        // For each broker: the partition through which the search reached it. The leader of that partition is the
        // previous broker of the chain.
        let mut reached_over: Vec<Option<usize>> = vec![None; self.load.len()];
        let mut queue = VecDeque::from([from]);
        while let Some(broker) = queue.pop_front() {
            if self.load[from].should_give_to(self.load[broker]) {
                self.move_along(from, broker, &reached_over);
                return true;
            }
            for &partition in &self.led[broker] {
                for &next in &self.sets[partition] {
                    let is_new = next != from && next != broker && reached_over[next].is_none();
                    let is_worse = self.brokers[next].drawbacks() > self.brokers[broker].drawbacks();
                    if is_new && self.brokers[next].is_live && !is_worse {
                        reached_over[next] = Some(partition);
                        queue.push_back(next);
                    }
                }
            }
        }
        false
    }

    fn move_along(&mut self, from: usize, to: usize, reached_over: &[Option<usize>]) {
        let mut broker = to;
        while let Some(partition) = reached_over[broker].filter(|_| broker != from) {
            let leader = self.sets[partition][0];
            if let Some(place) = self.sets[partition].iter().position(|&holder| holder == broker) {
                self.sets[partition].swap(0, place);
            }
            self.led[leader].retain(|&led| led != partition);
            self.led[broker].push(partition);
            broker = leader;
        }
        self.load[from] = self.load[from].minus_one();
        self.load[to] = self.load[to].plus_one();
    }
}

/// A number that looks random and depends on all three arguments (the finalizer of SplitMix64, twice).
fn mix(seed: u64, partition: u64, broker: u64) -> u64 {
    let scramble = |mut x: u64| {
        x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        x ^ (x >> 31)
    };
    scramble(scramble(seed.wrapping_add(partition.wrapping_mul(0x9e37_79b9_7f4a_7c15))).wrapping_add(broker))
}

impl Metadata {
    /// The brokers that take new partitions, with their loads, for placement. `live` lists the nodes that are up.
    pub fn candidates(&self, live: &[NodeId]) -> Vec<Candidate> {
        let in_service = self.brokers().filter(|broker| broker.state == BrokerState::InService);
        let live: BTreeSet<&NodeId> = live.iter().collect();
        let racks = self.racks();
        let hosts = self.hosts();
        let replicas_max = self.cluster_number(&limits::MAX_REPLICAS_PER_BROKER).unsigned_abs();
        let candidate = |broker| {
            let fitness = self.fitness(broker);
            Candidate {
                broker,
                load: self.load_of(broker),
                replicas_max,
                rack: racks.of(broker),
                host: hosts.of(broker),
                is_live: live.contains(&broker) && !fitness.counts_as_away(),
                is_nearly_full: false,
                fitness,
            }
        };
        in_service.map(|broker| candidate(broker.id())).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use raft_core::NodeId;

    use super::*;

    fn candidate(id: u64, load: Load) -> Candidate {
        Candidate {
            broker: NodeId::new(id),
            load,
            replicas_max: MAX_REPLICAS_PER_BROKER,
            rack: None,
            host: None,
            is_live: true,
            is_nearly_full: false,
            fitness: Fitness::Fit,
        }
    }

    #[test]
    fn a_nearly_full_broker_is_taken_last_and_leads_nothing() {
        let mut brokers = equal(4);
        brokers[0].is_nearly_full = true;
        let full = brokers[0].broker;

        assert!(place(12, 3, &brokers, 0).unwrap().iter().all(|replicas| !replicas.contains(full)));
        assert!(
            place(12, 4, &brokers, 0).unwrap().iter().all(|replicas| replicas.preferred_leader() != full)
        );
    }

    fn equal(brokers: u64) -> Vec<Candidate> {
        (1..=brokers).map(|id| candidate(id, Load::default())).collect()
    }

    fn load_after(broker: &Candidate, placed: &[Replicas]) -> Load {
        let holds = |set: &&Replicas| set.contains(broker.broker);
        let leads = |set: &&Replicas| set.preferred_leader() == broker.broker;
        Load {
            replicas: broker.load.replicas + placed.iter().filter(holds).count() as u64,
            leaders: broker.load.leaders + placed.iter().filter(leads).count() as u64,
        }
    }

    fn spread(values: impl Iterator<Item = u64> + Clone) -> u64 {
        values.clone().max().unwrap_or(0) - values.min().unwrap_or(0)
    }

    /// One small request asked three brokers for 200,000 partitions. They tried, and all other topics lost their leaders.
    #[test]
    fn no_broker_gets_more_replicas_than_the_limit() {
        let mut brokers = equal(3);
        brokers[1].load.replicas = MAX_REPLICAS_PER_BROKER - 5;
        assert!(place(5, 3, &brokers, 0).is_ok());
        assert_eq!(place(6, 3, &brokers, 0), Err(PlacementError::Crowded { broker: NodeId::new(2) }));
        assert!(place(6, 2, &brokers, 0).is_ok(), "the others have room");
    }

    /// A request that only validates once said yes to a topic that was then refused.
    #[test]
    fn the_total_room_tells_without_placing_whether_a_topic_fits() {
        let mut brokers = equal(3);
        brokers[1].load.replicas = MAX_REPLICAS_PER_BROKER - 5;
        for (partitions, replicas) in [(5, 3), (6, 3), (6, 2), (10_000, 2), (10_000, 3)] {
            let placed = place(partitions, replicas, &brokers, 0).map(drop);
            assert_eq!(check_total_room(partitions, replicas, &brokers), placed);
        }
    }

    /// The limit once refused the topic of consumer groups, too. A full cluster then had no consumer groups.
    #[test]
    fn full_brokers_can_be_given_room_for_one_more_topic() {
        let mut brokers = equal(3);
        brokers.iter_mut().for_each(|it| it.load.replicas = MAX_REPLICAS_PER_BROKER + 7);
        assert!(place(50, 3, &brokers, 0).is_err());
        forget_loads(&mut brokers);
        assert_eq!(place(50, 3, &brokers, 0).map(|placed| placed.len()), Ok(50));
    }

    #[test]
    fn more_replicas_than_brokers_are_refused_with_both_numbers() {
        let too_few = |wanted, registered| Err(PlacementError::TooFewBrokers { wanted, registered });
        assert_eq!(place(1, 3, &equal(2), 0), too_few(3, 2));
        assert_eq!(place(1, 1, &[], 0), too_few(1, 0));
        assert_eq!(place(1, 0, &equal(2), 0), Err(ReplicasError::Count(0).into()));
        let twice = [candidate(1, Load::default()), candidate(1, Load::default())];
        assert_eq!(place(1, 2, &twice, 0), too_few(2, 1));
    }

    /// Placement used to choose among live brokers only. With one of three down, a new topic was refused, or got two
    /// replicas for good.
    #[test]
    fn a_broker_that_is_down_gets_a_replica_only_where_live_ones_do_not_suffice() {
        let mut brokers = equal(3);
        brokers[1].is_live = false;
        for set in place(6, 3, &brokers, 5).unwrap() {
            assert_eq!(set.as_slice().len(), 3);
            assert_ne!(
                set.preferred_leader(),
                brokers[1].broker,
                "a broker that is down is not a preferred leader"
            );
        }
        let four = [brokers.clone(), vec![candidate(4, Load { replicas: 90, leaders: 90 })]].concat();
        assert!(place(6, 3, &four, 5).unwrap().iter().all(|set| !set.contains(brokers[1].broker)));
    }

    #[test]
    fn a_partition_whose_majority_would_be_down_is_refused() {
        let mut brokers = equal(3);
        brokers[0].is_live = false;
        brokers[1].is_live = false;
        let refused = place(1, 3, &brokers, 0).unwrap_err();
        assert_eq!(refused, PlacementError::TooFewLive { wanted: 3, majority: 2, live: 1, registered: 3 });
        assert_eq!(
            refused.to_string(),
            "3 replicas need 2 live brokers, found 1 of 3: restart the other brokers first"
        );
        assert!(place(1, 1, &brokers, 0).is_ok());
    }

    #[test]
    fn a_new_broker_gets_its_share_of_a_topic_and_one_more_if_any_is_left() {
        let mut brokers: Vec<_> = (1..=3).map(|id| candidate(id, Load { replicas: 6, leaders: 6 })).collect();
        brokers.push(candidate(4, Load::default()));
        let placed = place(5, 1, &brokers, 9).unwrap();
        assert_eq!(
            brokers.iter().map(|it| load_after(it, &placed).replicas).collect::<Vec<_>>(),
            [7, 7, 7, 2]
        );
    }

    #[test]
    fn successive_topics_of_one_partition_do_not_pile_up_on_one_broker() {
        let mut brokers = equal(5);
        for topic in 0..50 {
            let placed = place(1, 3, &brokers, topic).unwrap();
            for broker in &mut brokers {
                broker.load = load_after(broker, &placed);
            }
        }
        assert!(spread(brokers.iter().map(|b| b.load.replicas)) <= 1);
        assert!(spread(brokers.iter().map(|b| b.load.leaders)) <= 1, "{brokers:?}");
    }

    #[test]
    fn the_largest_topic_is_placed_evenly() {
        let brokers = equal(100);
        let placed = place(10_000, 3, &brokers, 1).unwrap();
        let loads: Vec<Load> = brokers.iter().map(|b| load_after(b, &placed)).collect();
        assert_eq!(spread(loads.iter().map(|l| l.replicas)), 0);
        assert_eq!(spread(loads.iter().map(|l| l.leaders)), 0);
    }

    /// A lost rack took two of three copies with it, and 695 of 100,000 partitions stopped.
    #[test]
    fn a_partition_has_one_replica_in_a_rack_if_there_are_enough() {
        let racks = |count: u64| {
            let broker = |id: u64| candidate(id, Load::default());
            let rack = |id: u64| Some(RackNumber((id % count) as usize));
            (1..=12).map(|id| Candidate { rack: rack(id), ..broker(id) }).collect::<Vec<_>>()
        };
        for (count, most) in [(2, 2), (3, 1), (4, 1), (12, 1)] {
            let brokers = racks(count);
            let placed = place(40, 3, &brokers, count).unwrap();
            for set in &placed {
                let in_rack = |rack| set.as_slice().iter().filter(|id| id.as_u64() % count == rack).count();
                assert!((0..count).map(in_rack).max() <= Some(most), "{count} racks: {set:?}");
            }
            let loads = brokers.iter().map(|broker| load_after(broker, &placed).replicas);
            assert!(spread(loads) <= 2, "{count} racks");
        }
    }

    #[test]
    fn a_topic_that_fits_only_with_shared_hosts_is_not_refused() {
        let mut brokers = equal(3);
        brokers[0].host = Some(HostNumber(0));
        brokers[1].host = Some(HostNumber(0));
        brokers[2].load.replicas = MAX_REPLICAS_PER_BROKER - 5;

        assert!(place(5, 2, &brokers, 0).unwrap().iter().all(|set| set.contains(NodeId::new(3))));
        assert_eq!(place(20, 2, &brokers, 0).map(|placed| placed.len()), Ok(20));
    }

    proptest! {
        #[test]
        fn a_topic_is_even_whatever_else_the_brokers_hold(
            loads in proptest::collection::vec((0u64..50, 0u64..50), 1..12),
            replicas in 1usize..8, partitions in 0usize..40, seed: u64,
        ) {
            prop_assume!(replicas <= loads.len());
            let load = |&(replicas, leaders): &(u64, u64)| Load { replicas, leaders };
            let brokers: Vec<_> = (1..).zip(&loads).map(|(id, l)| candidate(id, load(l))).collect();
            let placed = place(partitions, replicas, &brokers, seed).unwrap();
            let loads: Vec<Load> = equal(loads.len() as u64).iter().map(|b| load_after(b, &placed)).collect();
            prop_assert!(spread(loads.iter().map(|l| l.replicas)) <= 1, "{:?}", loads);
            prop_assert!(spread(loads.iter().map(|l| l.leaders)) <= 1, "{:?}", loads);
        }

        #[test]
        fn equal_brokers_differ_by_at_most_one_replica_and_one_leader(
            brokers in 1u64..12, replicas in 1usize..8, partitions in 0usize..60, seed: u64,
        ) {
            prop_assume!(replicas as u64 <= brokers);
            let brokers = equal(brokers);
            let placed = place(partitions, replicas, &brokers, seed).unwrap();
            prop_assert_eq!(placed.len(), partitions);
            let loads: Vec<Load> = brokers.iter().map(|b| load_after(b, &placed)).collect();
            prop_assert!(spread(loads.iter().map(|l| l.replicas)) <= 1);
            prop_assert!(spread(loads.iter().map(|l| l.leaders)) <= 1, "{:?}", loads);
        }

        #[test]
        fn a_partition_never_has_two_replicas_on_one_broker_and_the_result_is_deterministic(
            loads in proptest::collection::vec((0u64..20, 0u64..20), 1..12),
            replicas in 1usize..8, partitions in 0usize..40, seed: u64,
        ) {
            prop_assume!(replicas <= loads.len());
            let load = |&(replicas, leaders): &(u64, u64)| Load { replicas, leaders };
            let mut brokers: Vec<_> = (1..).zip(&loads).map(|(id, l)| candidate(id, load(l))).collect();
            let placed = place(partitions, replicas, &brokers, seed).unwrap();
            for set in &placed {
                prop_assert_eq!(set.as_slice().len(), replicas);
            }
            brokers.reverse();
            prop_assert_eq!(place(partitions, replicas, &brokers, seed).unwrap(), placed);
        }
    }
}
