//! What operators do to durable replicas: they format disks, found groups again, reuse nodes and restore backups.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use raft_core::conformance::History;
use raft_core::durable::salvage;
use raft_core::{Message, NodeId};

use crate::nodes::Nodes;

fn history(commands: &[u64]) -> History {
    let mut history = History::default();
    commands.iter().for_each(|command| _ = history.push(*command));
    history
}

impl Nodes {
    /// Formats some nodes, and starts all founders with the same first state.
    pub(crate) fn found(&mut self, formatted: &[u64], founders: &[u64], state: &[u64]) {
        formatted.iter().for_each(|node| self.format(*node));
        founders.iter().rev().for_each(|node| self.open(*node, history(state), founders));
    }

    pub(crate) fn restart(&mut self, node: u64) {
        self.open(node, History::default(), &[]);
    }

    /// Formats a node, and starts it with the present members as its founders. Then a leader adds the node.
    pub(crate) fn replace_among(&mut self, node: u64, members: &[u64], leader: u64) {
        self.format(node);
        self.open(node, History::default(), members);
        self.add_member(leader, node);
    }

    pub(crate) fn commands(&self, node: u64) -> &[u64] {
        self.running[&node].stale_state().commands()
    }

    /// Waits for a leader among these nodes.
    pub(crate) fn leader(&mut self, among: &[u64]) -> u64 {
        self.run(3_000);
        *among.iter().find(|node| self.running[node].raft().is_serving()).expect("a leader")
    }
}

#[test]
fn a_survivor_refuses_the_group_that_was_founded_around_it() {
    let mut nodes = Nodes::default();
    nodes.found(&[1, 2, 3], &[1, 2, 3], &[]);
    [91, 92].into_iter().for_each(|number| nodes.append(1, number));
    nodes.running.get_mut(&3).unwrap().take_snapshot();
    nodes.run(0);

    nodes.found(&[1, 2], &[1, 2, 3], &[]);
    [1, 2, 3].into_iter().for_each(|number| nodes.append(1, number));
    nodes.run(3_000);

    assert_eq!(nodes.read(2), Some(history(&[1, 2, 3])));
    assert_eq!(nodes.read(3), None);
    assert_eq!(nodes.commands(3), [91, 92]);
    assert_eq!(nodes.foreign, [1, 2, 3].into());
}

#[test]
fn a_node_of_another_group_joins_only_after_it_is_formatted() {
    let mut nodes = Nodes::default();
    nodes.found(&[4], &[4], &[91, 92]);
    nodes.found(&[1, 2, 3], &[1, 2, 3], &[1, 2]);
    let other = nodes.disks[&4][0].replica();

    nodes.add_member(1, 4);
    assert_eq!(nodes.read(4), Some(history(&[91, 92])));
    assert_eq!(nodes.foreign, [4].into());

    nodes.running.get_mut(&1).unwrap().change_membership(
        nodes.now,
        raft_core::MembershipChange::RemoveLearner(other),
        0,
    );
    nodes.format(4);
    nodes.restart(4);
    nodes.add_member(1, 4);
    assert_eq!(nodes.read(4), Some(history(&[1, 2])));

    nodes.running.remove(&1);
    nodes.restart(4);
    assert_eq!(nodes.running[&4].group().unwrap(), nodes.running[&2].group().unwrap());
}

#[test]
fn a_new_disk_that_gets_the_present_members_as_its_founders_joins() {
    let mut nodes = Nodes::default();
    nodes.found(&[1, 2, 3], &[1, 2, 3], &[7]);
    let group = nodes.running[&1].group();

    for (node, command) in [(3, 1), (2, 2), (3, 3)] {
        nodes.replace_among(node, &[1, 2, 3], 1);
        nodes.open(node, History::default(), &[1, 2, 3]);
        nodes.append(1, command);
        assert!(nodes.running[&1].raft().membership().is_voter(nodes.disks[&node][0].replica()));
    }

    for node in 1..=3 {
        assert_eq!(nodes.read(node), Some(history(&[7, 1, 2, 3])));
        assert_eq!(nodes.running[&node].group(), group);
    }
}

#[test]
fn a_founder_keeps_its_first_state_and_its_group_through_a_restart_before_the_first_entry() {
    let mut nodes = Nodes::default();
    nodes.format(2);
    nodes.format(1);
    nodes.open(1, history(&[7]), &[1, 2]);
    let group = nodes.running[&1].group();

    nodes.restart(1);
    nodes.open(2, history(&[7]), &[1, 2]);
    nodes.run(3_000);
    nodes.restart(1);

    assert_eq!(nodes.commands(1), [7]);
    assert!(group.is_some() && nodes.running.values().all(|replica| replica.group() == group));
}

#[test]
fn the_stored_first_state_counts_whatever_a_restart_or_a_new_member_passes() {
    for first in [&[][..], &[1, 2]] {
        let mut nodes = Nodes::default();
        nodes.found(&[1], &[1], first);
        nodes.open(1, history(&[77]), &[1]);

        nodes.format(2);
        nodes.open(2, history(&[88]), &[1]);
        nodes.add_member(1, 2);
        nodes.append(1, 3);

        let expected = Some(history(&[first, &[3]].concat()));
        assert_eq!([nodes.read(1), nodes.read(2)], [expected.clone(), expected]);
    }
}

#[test]
fn a_new_disk_does_not_replay_the_log_that_was_meant_for_a_founder() {
    let mut nodes = Nodes::default();
    nodes.network = Some(|packet| Some(packet).filter(|packet| packet.to() != NodeId::new(3)));
    nodes.found(&[1, 2, 3], &[1, 2, 3], &[1, 2]);
    nodes.append(1, 3);

    nodes.format(3);
    nodes.restart(3);
    nodes.network = None;
    nodes.running.get_mut(&1).unwrap().peer_unreachable(nodes.now, NodeId::new(3));
    nodes.run(500);
    assert_eq!(nodes.commands(3), [0; 0]);

    nodes.add_member(1, 3);
    assert_eq!(nodes.read(3), Some(history(&[1, 2, 3])));
}

#[test]
fn a_restart_with_the_same_seed_does_not_repeat_the_number_of_a_read() {
    thread_local!(static READS: std::cell::RefCell<Vec<u64>> = const { std::cell::RefCell::new(Vec::new()) });

    let mut nodes = Nodes::default();
    nodes.found(&[1, 2, 3], &[1, 2, 3], &[]);
    nodes.network = Some(|packet| {
        if let Some(Message::ReadIndex(request)) = packet.message() {
            READS.with_borrow_mut(|reads| reads.push(request.read));
        }
        Some(packet)
    });

    for _ in 0..2 {
        nodes.restart(2);
        nodes.read(2).unwrap();
    }
    assert!(matches!(READS.take()[..], [first, second] if first.abs_diff(second) > 1 << 32));
}

#[derive(Clone, Debug)]
enum Action {
    /// Each leader appends a new command.
    Append,
    Run(u64),
    Stop(u64),
    Restart(u64),
    Snapshot(u64),
    Format(u64),
    /// Founds a group with these nodes, and formats those that are marked. The first state is salvaged from a node's storage.
    Found(BTreeMap<u64, bool>, u64),
    /// Each leader adds this node, whatever its storage contains.
    Add(u64),
    /// Formats this node, and starts it with the voters of the first leader as its founders. That leader adds the node.
    Replace(u64),
}

fn action() -> impl Strategy<Value = Action> {
    let node = || 1..=5_u64;
    let founders = prop::collection::btree_map(node(), prop::bool::weighted(0.7), 1..=3);

    prop_oneof![
        6 => Just(Action::Append),
        3 => (0..2_000_u64).prop_map(Action::Run),
        1 => node().prop_map(Action::Stop),
        2 => node().prop_map(Action::Restart),
        1 => node().prop_map(Action::Snapshot),
        1 => node().prop_map(Action::Format),
        2 => (founders, node()).prop_map(|(founders, source)| Action::Found(founders, source)),
        3 => node().prop_map(Action::Add),
        2 => node().prop_map(Action::Replace),
    ]
}

fn take(nodes: &mut Nodes, action: Action, step: u64) {
    let leaders: Vec<u64> =
        (1..=5).filter(|node| nodes.running.get(node).is_some_and(|it| it.raft().is_serving())).collect();

    match action {
        Action::Append => leaders.iter().for_each(|leader| nodes.append(*leader, 10 * step + leader)),
        Action::Add(node) => leaders.iter().for_each(|leader| nodes.add_member(*leader, node)),
        Action::Replace(node) => {
            let Some(&leader) = leaders.iter().find(|leader| **leader != node) else { return };
            let voters = nodes.running[&leader].raft().membership().voters().voters().to_vec();
            let members = BTreeSet::from_iter(voters.iter().map(|voter| voter.node.as_u64()).chain([node]));
            nodes.replace_among(node, &Vec::from_iter(members), leader);

            // The leader of another group may claim the same node.
            let is_only_leader =
                nodes.running.iter().all(|(id, it)| it.raft().is_serving() == (*id == leader));
            let raft = nodes.running[&leader].raft();
            if is_only_leader && raft.membership().is_member(nodes.disks[&node][0].replica()) {
                assert_eq!(nodes.running[&node].group(), nodes.running[&leader].group());
            }
        }
        Action::Run(millis) => nodes.run(millis),
        Action::Stop(node) => drop(nodes.running.remove(&node)),
        Action::Restart(node) => nodes.restart(node),
        Action::Snapshot(node) => nodes.running.get_mut(&node).into_iter().for_each(|it| it.take_snapshot()),
        Action::Format(node) => {
            nodes.format(node);
            nodes.restart(node);
        }
        Action::Found(founders, source) => {
            let state = salvage(nodes.disks[&source].clone(), History::default()).unwrap().state;
            let formatted: Vec<u64> = founders.keys().copied().filter(|node| founders[node]).collect();
            founders.keys().for_each(|node| drop(nodes.running.remove(node)));
            nodes.found(&formatted, &Vec::from_iter(founders.into_keys()), state.commands());
        }
    }
}

proptest! {
    #[test]
    fn two_replicas_of_one_group_never_apply_different_commands_at_one_index(
        actions in prop::collection::vec(action(), 0..40),
    ) {
        let mut nodes = Nodes::default();
        nodes.found(&[1, 2, 3, 4, 5], &[1, 2, 3], &[7]);
        let mut states = BTreeMap::new();

        for (step, action) in (1..).zip(actions) {
            take(&mut nodes, action, step);

            for replica in nodes.running.values() {
                prop_assert_eq!(replica.raft().fault(), None);
                if replica.applied().as_u64() == 0 {
                    continue;
                }

                // The leader that a replica follows shows its group independently of the identity that the replica reports.
                let leader = replica.raft().soft_state().leader.and_then(|it| nodes.running.get(&it.as_u64()));
                let leader = leader.filter(|it| it.raft().matched(replica.raft().me().node) >= Some(replica.applied()));
                let leader = leader.filter(|it| it.raft().membership().is_member(replica.raft().me()));

                for group in [Some(replica), leader].into_iter().flatten().map(|it| it.group().unwrap()) {
                    let first = states.entry((group, replica.applied())).or_insert_with(|| replica.stale_state().clone());
                    prop_assert_eq!(&*first, replica.stale_state());
                }
            }
        }
    }
}
