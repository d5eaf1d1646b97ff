//! Decides which members fetch from which partitions.
//!
//! Each partition gets a member, and each member a partition of each of its topics. If a topic has more partitions than members,
//! the partitions are spread evenly over the members, and otherwise the members over the partitions. As far as that allows,
//! everybody keeps what they have.

use std::collections::BTreeMap;

use broker_core::service::share::ShareAssignment;
use manager_metadata::{PartitionId, TopicId};

/// A topic that some members read.
pub(super) struct SharedTopic {
    /// At least 1.
    pub(super) partitions: usize,
    /// The positions of these members, ascending. At least one.
    pub(super) members: Vec<usize>,
}

/// The next assignment of each member, given its `previous` one.
pub(super) fn assign(
    topics: &BTreeMap<TopicId, SharedTopic>,
    previous: &[&ShareAssignment],
) -> Vec<ShareAssignment> {
    let mut next = vec![ShareAssignment::new(); previous.len()];
    // How often each member has got one more than others. So the remainders of the topics go to different members.
    let mut extras = vec![0; previous.len()];
    for (id, SharedTopic { partitions, members }) in topics {
        let held = members.iter().enumerate().flat_map(|(place, member)| {
            let held = previous[*member].get(id).into_iter().flatten().map(|it| it.as_usize());
            held.filter(|partition| partition < partitions).map(move |partition| (place, partition))
        });
        let mut give = |place: usize, partition: usize| {
            next[members[place]].entry(*id).or_default().push(PartitionId::new(partition as u32));
        };
        if members.len() > *partitions {
            let chosen = spread(members.len(), held.collect(), &mut vec![0; *partitions]);
            chosen.into_iter().enumerate().for_each(|(place, partition)| give(place, partition));
        } else {
            let mut counts: Vec<usize> = members.iter().map(|member| extras[*member]).collect();
            let chosen = spread(*partitions, held.map(|(place, it)| (it, place)).collect(), &mut counts);
            chosen.into_iter().enumerate().for_each(|(partition, place)| give(place, partition));
            members.iter().zip(counts).for_each(|(member, count)| extras[*member] = count);
        }
    }
    next
}

/// Chooses a bin for each item, so that the sizes of the bins differ by one at most. `before` pairs items with the bins that they
/// were in. `extras` has an element for each bin, which counts how often it was among the larger ones.
fn spread(items: usize, before: Vec<(usize, usize)>, extras: &mut [usize]) -> Vec<usize> {
    let (size, larger) = (items / extras.len(), items % extras.len());
    let mut sizes_before = vec![0; extras.len()];
    before.iter().for_each(|(_, bin)| sizes_before[*bin] += 1);
    let mut bins: Vec<usize> = (0..extras.len()).collect();
    bins.sort_by_key(|bin| (extras[*bin], sizes_before[*bin] <= size));
    let mut room = vec![size; extras.len()];
    for bin in &bins[..larger] {
        room[*bin] += 1;
        extras[*bin] += 1;
    }
    let mut chosen = vec![None; items];
    for (item, bin) in before {
        if chosen[item].is_none() && room[bin] > 0 {
            (chosen[item], room[bin]) = (Some(bin), room[bin] - 1);
        }
    }
    let mut free = room.into_iter().enumerate().flat_map(|(bin, room)| std::iter::repeat_n(bin, room));
    chosen.into_iter().map(|bin| bin.or_else(|| free.next()).expect("there is room for each item")).collect()
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;

    fn topics(each: impl IntoIterator<Item = (usize, Vec<usize>)>) -> BTreeMap<TopicId, SharedTopic> {
        let topic = |(id, (partitions, members))| {
            (TopicId::new(Uuid::from_u128(id)), SharedTopic { partitions, members })
        };
        (1..).zip(each).map(topic).collect()
    }

    /// Members after the end of `previous` are new.
    fn next(
        topics: &BTreeMap<TopicId, SharedTopic>,
        mut previous: Vec<ShareAssignment>,
        members: usize,
    ) -> Vec<ShareAssignment> {
        previous.resize(members, ShareAssignment::new());
        assign(topics, &previous.iter().collect::<Vec<_>>())
    }

    fn count(assignment: &ShareAssignment) -> usize {
        assignment.values().map(Vec::len).sum()
    }

    fn is_even(sizes: &[usize]) -> bool {
        sizes.iter().all(|size| *size >= 1 && sizes.iter().all(|other| size.abs_diff(*other) <= 1))
    }

    fn any_topics() -> impl Strategy<Value = Vec<(usize, Vec<usize>)>> {
        vec((1usize..12, btree_set(0usize..8, 1..8).prop_map(Vec::from_iter)), 0..4)
    }

    proptest! {
        #[test]
        fn any_assignment_leads_to_a_complete_and_balanced_one_that_stays(old in any_topics(), new in any_topics()) {
            let (previous, new) = (next(&topics(old), Vec::new(), 8), topics(new));
            let assigned = next(&new, previous, 8);
            for (id, topic) in &new {
                let readers: Vec<_> = (0..8).filter(|member| assigned[*member].contains_key(id)).collect();
                prop_assert_eq!(&readers, &topic.members);
                let lists: Vec<_> = assigned.iter().filter_map(|it| it.get(id)).collect();
                prop_assert!(lists.iter().all(|list| list.is_sorted_by(|a, b| a < b)));
                let sizes: Vec<_> = lists.iter().map(|list| list.len()).collect();
                let mut members = vec![0; topic.partitions];
                lists.iter().copied().flatten().for_each(|partition| members[partition.as_usize()] += 1);
                prop_assert!(is_even(&sizes) && is_even(&members), "{:?}", lists);
            }
            prop_assert!(assigned.iter().flat_map(|it| it.keys()).all(|id| new.contains_key(id)));
            prop_assert_eq!(next(&new, assigned.clone(), 8), assigned);
        }

        #[test]
        fn members_with_the_same_topics_get_equally_many(partitions in vec(1usize..12, 1..6), members in 1usize..8) {
            let of = |members| topics(partitions.iter().map(|count| (*count, (0..members).collect())));
            let assigned = next(&of(members + 1), next(&of(members), Vec::new(), members), members + 1);
            prop_assert!(is_even(&assigned.iter().map(count).collect::<Vec<_>>()));
        }

        #[test]
        fn a_new_member_moves_nothing_between_the_others(partitions in 1usize..20, members in 1usize..20) {
            let of = |members| topics([(partitions, (0..members).collect())]);
            let before = next(&of(members), Vec::new(), members);
            let after = next(&of(members + 1), before.clone(), members + 1);
            for (before, after) in before.iter().zip(&after) {
                let had: Vec<_> = before.values().flatten().collect();
                prop_assert!(after.values().flatten().all(|partition| had.contains(&partition)));
            }
        }
    }
}
