//! What the replicas of a group must agree on, and the changes of its members that a host sees.

use raft_core::conformance::History;
use raft_core::durable::{
    DiskMachine, DurableReplica, Machine, OpenError, Output, Packet, Record, RestoreError, Settings,
    StateMachine, salvage, salvage_on_disk,
};
use raft_core::{Configuration, Fault, LogId, LogIndex, MembershipChange, NodeId, Time};

use crate::hosts::database::{Cache, Database};
use crate::nodes::Nodes;

/// A balance in some version of its program.
#[derive(Debug, Default)]
struct Balance<const VERSION: u32>(u64);

impl<const VERSION: u32> StateMachine for Balance<VERSION> {
    type Command = u64;
    type Response = ();

    const VERSION: u32 = VERSION;

    fn apply(&mut self, _: LogId, amount: &u64) {
        self.0 += amount;
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.to_le_bytes().into()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        self.0 = u64::from_le_bytes(snapshot.try_into()?);
        Ok(())
    }

    fn command_bytes(_: &u64) -> usize {
        8
    }
}

fn first_record() -> Vec<Record<u64>> {
    vec![Record::format(NodeId::new(1), 1)]
}

fn open<M: StateMachine<Command = u64>>(
    records: &[Record<u64>],
    state: M,
) -> Result<DurableReplica<M>, OpenError> {
    let founders = Configuration::new([records[0].replica()]).unwrap();
    DurableReplica::open(records.to_vec(), state, &founders, Settings::default(), 0, Time::ZERO)
}

fn open_on_disk(records: &[Record<u64>], database: &Database) -> Result<DurableReplica<Cache>, OpenError> {
    let founders = Configuration::new([records[0].replica()]).unwrap();
    DurableReplica::open_on_disk(
        records.to_vec(),
        database.open(),
        &founders,
        Settings::default(),
        0,
        Time::ZERO,
    )
}

/// Runs a group of one. Returns the fault, if the replica is fenced.
fn drain<M: Machine<Command = u64>>(
    replica: &mut DurableReplica<M>,
    records: &mut Vec<Record<u64>>,
) -> Option<Fault> {
    while let Some(output) = replica.poll() {
        match output {
            Output::Write(write) => {
                records.push(postcard::from_bytes(&postcard::to_stdvec(write.record()).unwrap()).unwrap());
                replica.stored(Time::ZERO, write.store(|_| Ok::<(), ()>(())).unwrap());
                replica.tick(Time::ZERO);
            }
            Output::Task(task) => replica.finished(Time::ZERO, task.run()),
            _ => {}
        }
    }
    replica.raft().fault()
}

fn append<M: Machine<Command = u64>>(
    replica: &mut DurableReplica<M>,
    records: &mut Vec<Record<u64>>,
    command: u64,
) {
    drain(replica, records);
    replica.propose(Time::ZERO, command, 0);
    assert_eq!(drain(replica, records), None);
}

#[test]
fn the_records_of_another_version_neither_open_nor_are_salvaged() {
    let mut records = first_record();
    append(&mut open(&records, Balance::<0>(0)).unwrap(), &mut records, 70);
    assert!(matches!(open(&records, Balance::<1>(0)), Err(OpenError::Version { stored: 0, program: 1 })));
    assert!(matches!(salvage(records.clone(), Balance::<1>(0)), Err(OpenError::Version { .. })));

    // The upgrade that the guide describes.
    let converted = Balance::<1>(salvage(records, Balance::<0>(0)).unwrap().state.0);
    let mut records = first_record();
    append(&mut open(&records, converted).unwrap(), &mut records, 5);

    assert!(matches!(open(&records, Balance::<0>(0)), Err(OpenError::Version { stored: 1, program: 0 })));
    assert_eq!(salvage(records, Balance::<1>(0)).unwrap().state.0, 75);
}

/// Never write the fixture again. Its second storage was written as this test writes `records`.
#[test]
fn the_storages_of_67ad7a25_open_with_a_raised_version_and_with_a_state_on_disk() {
    let database = Database::default();
    let mut records = first_record();
    let mut replica = open_on_disk(&records, &database).unwrap();
    append(&mut replica, &mut records, 7);
    replica.take_snapshot();
    append(&mut replica, &mut records, 8);

    let [mut raised, mut on_disk]: [Vec<Record<u64>>; 2] =
        postcard::from_bytes(include_bytes!("fixtures/67ad7a25.postcard")).unwrap();

    let mut replica = open(&raised, Balance::<1>(70)).unwrap();
    append(&mut replica, &mut raised, 25);
    assert_eq!(replica.stale_state().0, 100);

    let mut replica = open_on_disk(&on_disk, &database).unwrap();
    append(&mut replica, &mut on_disk, 9);
    assert_eq!(replica.stale_state().history.commands(), [7, 8, 9]);
}

#[test]
fn a_database_opens_only_with_the_records_that_it_belongs_to() {
    let database = Database::default();
    let mut records = first_record();
    let mut replica = open_on_disk(&records, &database).unwrap();
    append(&mut replica, &mut records, 7);
    let older = records.clone();
    let older_database = database.copy();
    let lost = open_on_disk(&records, &Database::default());
    assert!(matches!(lost, Err(OpenError::ForeignDatabase { owner: None })));

    append(&mut replica, &mut records, 8);
    append(&mut replica, &mut records, 9);
    replica.take_snapshot();
    append(&mut replica, &mut records, 10);

    let flushed = LogIndex::new(4);
    assert_eq!(database.open().applied().index, flushed);
    let behind = open_on_disk(&records, &older_database).unwrap_err();
    assert!(matches!(behind, OpenError::DatabaseBehind { flushed: it, .. } if it == flushed), "{behind}");
    assert!(matches!(open(&records, History::default()), Err(OpenError::Place { is_on_disk: true })));

    let mut replica = open_on_disk(&older, &database).unwrap();
    assert_eq!(drain(&mut replica, &mut Vec::new()), Some(Fault::HostContract));

    assert_eq!(salvage_on_disk(older, database.open()).unwrap().state.history.commands(), [7, 8, 9]);
    assert_eq!(salvage_on_disk(records, database.open()).unwrap().state.history.commands(), [7, 8, 9, 10]);
}

#[test]
fn a_salvaged_database_founds_a_new_group_and_no_longer_opens_with_its_old_records() {
    let database = Database::default();
    let mut old = first_record();
    let mut replica = open_on_disk(&old, &database).unwrap();
    append(&mut replica, &mut old, 7);
    append(&mut replica, &mut old, 8);

    let mut new = vec![Record::format(NodeId::new(1), 2)];
    let owner = new[0].replica();
    let founders = Configuration::new([owner]).unwrap();
    let state = salvage_on_disk(old.clone(), database.open()).unwrap().state;
    let replica =
        DurableReplica::open_on_disk(new.clone(), state, &founders, Settings::default(), 0, Time::ZERO);
    append(&mut replica.unwrap(), &mut new, 9);

    assert_eq!(salvage_on_disk(new, database.open()).unwrap().state.history.commands(), [7, 8, 9]);
    assert!(
        matches!(open_on_disk(&old, &database), Err(OpenError::ForeignDatabase { owner: it }) if it == Some(owner))
    );
}

#[test]
fn a_checkpoint_does_not_repeat_the_many_entries_that_arrive_during_a_flush() {
    let mut records = first_record();
    let founders = Configuration::new([records[0].replica()]).unwrap();
    let mut settings = Settings::default();
    settings.snapshot_bytes = 10 * 32;
    let state = Database::default().open();
    let mut replica =
        DurableReplica::open_on_disk(records.clone(), state, &founders, settings, 0, Time::ZERO).unwrap();
    append(&mut replica, &mut records, 0);

    replica.take_snapshot();
    (1..100).for_each(|command| replica.propose(Time::ZERO, command, 0));
    drain(&mut replica, &mut records);

    let checkpoints = records.iter().filter(|record| record.is_checkpoint());
    assert_eq!(checkpoints.map(|record| record.entries().len()).max(), Some(0));
    assert_eq!(replica.raft().log().before().index, LogIndex::new(101));
}

fn through_postcard(packet: Packet<u64>) -> Option<Packet<u64>> {
    postcard::from_bytes(&postcard::to_stdvec(&packet).unwrap()).ok()
}

/// Node 1 leads at first.
fn founded_with(states: [&[u64]; 3]) -> Nodes {
    let mut nodes = Nodes::default();
    nodes.network = Some(through_postcard);
    (1..=3).for_each(|node| nodes.format(node));

    for node in [3, 2, 1] {
        let mut state = History::default();
        states[node as usize - 1].iter().for_each(|command| _ = state.push(*command));
        nodes.open(node, state, &[1, 2, 3]);
    }
    nodes.append(1, 1);
    nodes
}

fn faults(nodes: &Nodes) -> Vec<Option<Fault>> {
    nodes.running.values().map(|replica| replica.raft().fault()).collect()
}

#[test]
fn a_founder_with_another_first_state_than_its_leader_is_fenced() {
    const FENCED: Option<Fault> = Some(Fault::OtherStateMachine);

    let mut nodes = founded_with([&[7, 8], &[], &[]]);
    assert_eq!(faults(&nodes), [None, FENCED, FENCED]);
    assert_eq!(nodes.read(1), None);

    // Node 1 has an entry by now, and is in the minority.
    nodes.running.clear();
    [2, 3].into_iter().for_each(|node| nodes.open(node, History::default(), &[]));
    nodes.run(3_000);
    nodes.open(1, History::default(), &[]);
    nodes.run(1_000);
    assert_eq!(faults(&nodes), [FENCED, None, None]);

    let mut nodes = founded_with([&[7, 8], &[7, 8], &[7, 9]]);
    assert_eq!(faults(&nodes), [None, None, FENCED]);
    assert_eq!(nodes.read(2).unwrap().commands(), [7, 8, 1]);

    assert_eq!(faults(&founded_with([&[7, 8], &[8, 7], &[7, 8]])), [None, FENCED, None]);
}

/// Also collects why `from` is fenced.
fn carry(
    from: &mut DurableReplica<impl Machine<Command = u64>>,
    to: &mut DurableReplica<impl Machine<Command = u64>>,
    causes: &mut Vec<String>,
) {
    while let Some(output) = from.poll() {
        match output {
            Output::Write(write) => from.stored(Time::ZERO, write.store(|_| Ok::<(), ()>(())).unwrap()),
            Output::Send(packet) => to.receive(Time::ZERO, through_postcard(packet).unwrap()),
            Output::Fenced { cause, .. } => causes.extend(cause.map(|cause| cause.to_string())),
            _ => {}
        }
    }
}

#[test]
fn a_node_of_another_version_does_not_join() {
    let mut records = first_record();
    let mut leader = open(&records, Balance::<2>(70)).unwrap();
    drain(&mut leader, &mut records);

    let record = Record::format(NodeId::new(2), 2);
    leader.add_observer(Time::ZERO, record.replica());
    let founders = Configuration::none();
    let mut joiner: DurableReplica<_> =
        DurableReplica::open([record], Balance::<1>(0), &founders, Settings::default(), 0, Time::ZERO)
            .unwrap();
    drain(&mut joiner, &mut Vec::new());

    let mut causes = Vec::new();
    for _ in 0..3 {
        leader.tick(leader.next_deadline().unwrap());
        carry(&mut leader, &mut joiner, &mut causes);
        carry(&mut joiner, &mut leader, &mut causes);
    }
    assert_eq!(
        causes,
        ["the leader has version 2 of the state machine, in memory, \
             but this node has version 1 of the state machine, in memory"]
    );
}

#[test]
fn an_observer_gets_the_first_state_and_serves_reads_but_is_no_part_of_a_majority() {
    let mut nodes = founded_with([&[7]; 3]);
    nodes.format(4);
    nodes.open(4, History::default(), &[]);
    let observer = nodes.disks[&4][0].replica();
    nodes.running.get_mut(&1).unwrap().add_observer(nodes.now, observer);
    nodes.run(1_000);

    nodes.append(1, 2);
    assert_eq!(nodes.read(4).unwrap().commands(), [7, 1, 2]);
    assert!(!nodes.running[&1].raft().membership().is_member(observer) && nodes.removed.is_empty());

    nodes.running.get_mut(&1).unwrap().remove_observer(observer.node);
    nodes.append(1, 3);
    assert_eq!(nodes.running[&4].stale_state().commands(), [7, 1, 2]);

    nodes.running.get_mut(&1).unwrap().add_observer(nodes.now, observer);
    nodes.running.retain(|node, _| [1, 4].contains(node));
    nodes.append(1, 4);
    nodes.run(300);
    assert_eq!(nodes.running[&4].stale_state().commands(), [7, 1, 2, 3]);
}

fn remove(nodes: &mut Nodes, node: u64) {
    let change = MembershipChange::RemoveVoter(nodes.disks[&node][0].replica());
    nodes.running.get_mut(&1).unwrap().change_membership(nodes.now, change, 0);
    nodes.run(3_000);
}

#[test]
fn a_removed_follower_or_leader_learns_of_its_removal_once() {
    for node in [1, 3] {
        let mut nodes = founded_with([&[]; 3]);
        remove(&mut nodes, node);
        assert_eq!(nodes.removed, [node]);
    }
}

#[test]
fn a_voter_that_was_down_learns_of_its_removal_from_a_follower() {
    let mut nodes = founded_with([&[]; 3]);
    nodes.running.remove(&3);
    remove(&mut nodes, 3);

    nodes.running.remove(&1);
    nodes.open(3, History::default(), &[]);
    nodes.run(5_000);
    assert_eq!(nodes.removed, [3]);
}

#[test]
fn a_voter_that_joined_later_learns_of_its_removal_after_a_restart() {
    let mut nodes = founded_with([&[]; 3]);
    nodes.format(4);
    nodes.open(4, History::default(), &[]);
    nodes.add_member(1, 4);
    nodes.append(1, 2);

    nodes.running.remove(&4);
    remove(&mut nodes, 4);
    nodes.open(4, History::default(), &[]);
    nodes.run(5_000);
    assert_eq!(nodes.removed, [4]);
}

#[test]
fn a_removed_founder_returns_as_an_observer_with_a_new_disk() {
    let mut nodes = founded_with([&[7]; 3]);
    remove(&mut nodes, 3);
    nodes.format(3);
    nodes.open(3, History::default(), &[]);

    nodes.running.get_mut(&1).unwrap().add_observer(nodes.now, nodes.disks[&3][0].replica());
    nodes.run(1_000);
    assert_eq!(nodes.read(3).unwrap().commands(), [7, 1]);
}

#[test]
fn a_member_that_lags_dismisses_no_voter_that_has_joined_meanwhile() {
    let mut nodes = founded_with([&[]; 3]);
    nodes.running.remove(&3);
    nodes.format(4);
    nodes.open(4, History::default(), &[]);
    nodes.add_member(1, 4);

    nodes.running.retain(|node, _| *node == 4);
    nodes.open(3, History::default(), &[]);
    nodes.run(5_000);
    assert_eq!(nodes.removed, [0; 0]);
}
