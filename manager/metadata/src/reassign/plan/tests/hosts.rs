//! Every path that places replicas, in clusters with several brokers on one machine.

use super::*;
use crate::placement::place;
use crate::reassign::balance::topics_sharing_hosts;
use crate::reassign::offsets::grow;
use crate::testing::{register_on, replicas};

/// Brokers 1, 2, ... on the hosts that the letters name, and a topic with these partitions.
fn on_hosts(hosts: &str, partitions: &[&[u64]]) -> Metadata {
    with_hosts(cluster(hosts.len() as u64, partitions), hosts)
}

/// Registers the brokers again on these hosts. They keep their racks.
fn with_hosts(mut metadata: Metadata, hosts: &str) -> Metadata {
    for (id, host) in (1..).zip(hosts.chars()) {
        let Command::RegisterBroker(moved) = register_on(id, &host.to_string()) else { unreachable!() };
        let known = metadata.broker(node(id)).unwrap();
        let registration = BrokerRegistration {
            replica: known.replica,
            rack: known.rack.clone(),
            knows: known.knows,
            ..moved
        };
        apply(&mut metadata, Command::RegisterBroker(registration));
    }
    metadata
}

fn all_brokers(metadata: &Metadata) -> Vec<BrokerId> {
    metadata.brokers().map(|broker| broker.id()).collect()
}

/// On how many hosts the replicas are.
fn host_count(metadata: &Metadata, replicas: &Replicas) -> usize {
    let host = |id: &BrokerId| metadata.broker(*id).unwrap().peer.host();
    replicas.as_slice().iter().map(host).collect::<BTreeSet<_>>().len()
}

fn is_reported(metadata: &Metadata) -> bool {
    !topics_sharing_hosts(metadata, &all_brokers(metadata)).is_empty()
}

#[test]
fn a_new_topic_uses_as_many_hosts_as_possible() {
    for (hosts, expected) in [("aaabbbccc", 3), ("aaaabc", 3), ("aaab", 2)] {
        let metadata = on_hosts(hosts, &[&[1]]);
        let placed = place(30, 3, &metadata.candidates(&all_brokers(&metadata)), 7).unwrap();
        assert!(placed.iter().all(|set| host_count(&metadata, set) == expected), "{hosts}: {placed:?}");
    }
}

#[test]
fn brokers_on_one_host_are_treated_like_brokers_on_separate_hosts() {
    let together = on_hosts("aaaaa", &[&[1, 2, 3][..]; 9]);
    let apart = on_hosts("abcde", &[&[1, 2, 3][..]; 9]);
    let live = all_brokers(&together);

    assert_eq!(together.candidates(&live), apart.candidates(&live));
    assert_eq!(plan(&together, &away(&[])), plan(&apart, &away(&[])));
    assert!(!is_reported(&together));
}

#[test]
fn a_repair_and_a_drain_prefer_another_host_to_an_emptier_broker() {
    let mut metadata = on_hosts("abcac", &[&[1, 2, 3], &[5], &[5]]);
    let target = |metadata: &Metadata, gone: &[(u64, u64)]| plan(metadata, &away(gone)).moves[0].to;

    assert_eq!(target(&metadata, &[(3, 300)]), node(5));
    assert_eq!(target(&metadata, &[(3, 300), (5, 1)]), node(4), "a shared host is better than no replica");

    apply(&mut metadata, Command::SetBrokerState { broker: node(3), state: BrokerState::Draining });
    assert_eq!(target(&metadata, &[]), node(5));
}

#[test]
fn balancing_separates_replicas_and_the_status_reports_them_until_then() {
    let mut metadata = on_hosts("aAbc", &[&[1, 2, 3], &[4], &[4]]);
    assert!(is_reported(&metadata));
    assert!(topics_sharing_hosts(&metadata, &[1, 2, 3].map(node)).is_empty(), "broker 4 is down");
    assert_eq!(ids(&plan(&metadata, &away(&[])).moves[0].replicas), [1, 4, 3]);

    level(&mut metadata);
    assert!(!is_reported(&metadata));
    assert!(!is_reported(&on_hosts("aabb", &[&[1, 2, 3]])), "there is no third host");
}

#[test]
fn racks_count_before_hosts() {
    let metadata = with_hosts(in_racks(&[1, 2, 3, 3].map(Some), &[&[1, 2, 3]]), "aabc");

    assert!(plan(&metadata, &away(&[])).moves.is_empty());
    assert!(!is_reported(&metadata));
}

#[test]
fn a_new_broker_gets_replicas_from_the_others_on_its_host() {
    let mut metadata = on_hosts("aaabc", &[&[1, 4, 5][..], &[2, 4, 5]].repeat(6));
    level(&mut metadata);

    assert_eq!(loads(&metadata).iter().map(|load| load.0).collect::<Vec<_>>(), [4, 4, 4, 12, 12]);
}

#[test]
fn an_internal_topic_grows_onto_other_hosts() {
    let mut metadata = on_hosts("aabbc", &[&[1]]);
    apply(&mut metadata, create_with(CONSUMER_OFFSETS, 8, TopicKind::ConsumerOffsets, &[&[1]]));

    assert_eq!(grow(&metadata, |_| true)[0].replicas, replicas(&[1, 3, 5]));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn balancing_ends_with_each_partition_on_as_many_hosts_as_possible(
        hosts in "[a-d]{3,8}",
        drawn in proptest::collection::vec((0..8u64, 1..=3u64), 1..16),
    ) {
        let sets = sets(hosts.len() as u64, &drawn);
        let mut metadata = on_hosts(&hosts, &sets.iter().map(Vec::as_slice).collect::<Vec<_>>());
        level(&mut metadata);

        let available = hosts.chars().collect::<BTreeSet<_>>().len();
        for partition in metadata.topics().flat_map(|topic| &topic.partitions) {
            let possible = partition.replicas.as_slice().len().min(available);
            prop_assert_eq!(host_count(&metadata, &partition.replicas), possible);
        }
        prop_assert!(!is_reported(&metadata));
    }
}
