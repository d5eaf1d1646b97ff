//! What every assignor promises, for any members and topics, and how each one splits.

use manager_metadata::PartitionId;
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use uuid::Uuid;

use super::*;

/// For each member its topics, and what it has.
type Group = Vec<(BTreeSet<TopicId>, PartitionSet)>;

fn topic(number: u32) -> TopicId {
    TopicId::new(Uuid::from_u128(number.into()))
}

fn topics(counts: &[u32]) -> Topics {
    (0..).map(topic).zip(counts.iter().copied()).collect()
}

fn run(assignor: Assignor, topics: &Topics, group: &Group) -> Vec<PartitionSet> {
    let members =
        group.iter().map(|(topics, partitions)| Subscriber { topics, partitions: partitions.clone() });
    assign(assignor, topics, &members.collect::<Vec<_>>())
}

/// Members that subscribe to all topics, and have these partitions.
fn alike(topics: &Topics, partitions: Vec<PartitionSet>) -> Group {
    partitions.into_iter().map(|partitions| (topics.keys().copied().collect(), partitions)).collect()
}

fn numbers(partitions: &PartitionSet, of: u32) -> Vec<u32> {
    partitions.iter().filter(|(id, _)| *id == topic(of)).map(|(_, partition)| partition.as_u32()).collect()
}

fn any_topics() -> impl Strategy<Value = Topics> {
    vec(1..12u32, 0..5).prop_map(|counts| topics(&counts))
}

/// Members may have partitions that do not exist, that they do not subscribe to, or that another one has.
fn any_group() -> impl Strategy<Value = Group> {
    let partition = (0..6u32, 0..14u32).prop_map(|(number, at)| (topic(number), PartitionId::new(at)));
    vec((btree_set((0..6u32).prop_map(topic), 0..5), btree_set(partition, 0..20)), 0..7)
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(300) })]

    #[test]
    fn each_partition_goes_to_one_subscriber_and_then_stays(topics in any_topics(), group in any_group()) {
        for assignor in [Assignor::Uniform, Assignor::Range] {
            let assigned = run(assignor, &topics, &group);
            let mut found: Vec<_> = assigned.iter().flatten().copied().collect();
            found.sort();
            let wanted = topics.iter().filter(|(id, _)| group.iter().any(|(topics, _)| topics.contains(id)));
            let wanted = wanted.flat_map(|(id, count)| (0..*count).map(|at| (*id, PartitionId::new(at))));
            prop_assert_eq!(found, wanted.collect::<Vec<_>>());
            let after: Group = group.iter().map(|(topics, _)| topics.clone()).zip(assigned.clone()).collect();
            prop_assert!(after.iter().all(|(topics, has)| has.iter().all(|(id, _)| topics.contains(id))));
            prop_assert_eq!(run(assignor, &topics, &after), assigned);
        }
    }

    #[test]
    fn uniform_leaves_nothing_that_a_member_with_two_fewer_could_take(topics in any_topics(), group in any_group()) {
        let assigned = run(Assignor::Uniform, &topics, &group);
        for ((subscribed, _), own) in group.iter().zip(&assigned) {
            let mut of_richer = assigned.iter().filter(|other| other.len() >= own.len() + 2).flatten();
            prop_assert!(!of_richer.any(|(id, _)| subscribed.contains(id)), "{assigned:?}");
        }
    }

    #[test]
    fn uniform_moves_only_the_partitions_of_a_member_that_comes_or_goes(topics in any_topics(), members in 1..7usize) {
        let uniform = |partitions| run(Assignor::Uniform, &topics, &alike(&topics, partitions));
        let before = uniform(vec![PartitionSet::new(); members]);
        let grown = uniform([before.clone(), vec![PartitionSet::new()]].concat());
        prop_assert!(before.iter().zip(&grown).all(|(before, after)| after.is_subset(before)));
        prop_assert_eq!(grown[members].len(), topics.values().sum::<u32>() as usize / (members + 1));
        let shrunk = uniform(before[1..].to_vec());
        prop_assert!(before[1..].iter().zip(&shrunk).all(|(before, after)| before.is_subset(after)));
    }
}

#[test]
fn uniform_gives_a_new_member_a_part_of_each_topic() {
    let topics = topics(&[6, 6]);
    let alone = run(Assignor::Uniform, &topics, &alike(&topics, vec![PartitionSet::new()]));
    let shared =
        run(Assignor::Uniform, &topics, &alike(&topics, [alone, vec![PartitionSet::new()]].concat()));
    assert_eq!([0, 1].map(|of| numbers(&shared[1], of).len()), [3, 3]);
}

#[test]
fn range_splits_topics_of_one_size_alike_and_gives_the_first_members_more() {
    let topics = topics(&[7, 7, 2]);
    let assigned = run(Assignor::Range, &topics, &alike(&topics, vec![PartitionSet::new(); 3]));
    let split = |of| assigned.iter().map(|partitions| numbers(partitions, of)).collect::<Vec<_>>();
    assert_eq!(split(0), [vec![0, 1, 2], vec![3, 4], vec![5, 6]]);
    assert_eq!(split(1), split(0));
    assert_eq!(split(2), [vec![0], vec![1], vec![]]);
}
