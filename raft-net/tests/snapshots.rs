//! Groups whose logs do not keep their first entries.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use raft_core::{Configuration, Learner, MembershipChange, Message, NodeId};
use raft_net::log_machine::Outcome;
use raft_net::sans_io::{FrameBody, Limits, StatePiece};

use crate::by_hand::{GROUP, Net};

const A_MOMENT: Duration = Duration::from_millis(300);

/// Submits a command on a node and waits until it is applied.
fn done(net: &mut Net, id: u64, command: &'static str) {
    let ticket = net.submit(id, command);
    net.run(A_MOMENT);
    assert!(matches!(net.answer(id, ticket), Some(Outcome::Done(_))));
}

/// A cluster whose nodes `ids` have dropped the beginning of their logs. All have applied "one two three ".
fn compacted(net: &mut Net, ids: &[u64]) {
    for command in ["one ", "two ", "three "] {
        let leader = net.leader();
        done(net, leader, command);
        for id in ids {
            net.snapshot(*id);
        }
    }
    assert!(ids.iter().all(|id| net.log_start(*id) > 0));
}

/// Node 3 is down, and will need a snapshot. Leaders keep the log only for a follower that was there a moment ago.
fn compacted_without_3() -> Net {
    let mut net = Net::new();
    net.kill(3);
    net.run(Duration::from_secs(20));
    compacted(&mut net, &[1, 2]);
    net
}

/// The states on a node, oldest first.
fn state_files(net: &Net, id: u64) -> Vec<PathBuf> {
    let mut states = Vec::new();
    let groups = net.dir.path().join(id.to_string()).join("groups");
    for group in fs::read_dir(groups).unwrap() {
        for file in fs::read_dir(group.unwrap().path()).unwrap() {
            let path = file.unwrap().path();
            if path.extension().is_some_and(|kind| kind == "state") {
                states.push(path);
            }
        }
    }
    states.sort();
    states
}

/// Changes a bit in one of the two states on a node. The older one is number 0.
fn damage_state(net: &Net, id: u64, number: usize) {
    let states = state_files(net, id);
    assert_eq!(states.len(), 2);
    let mut bytes = fs::read(&states[number]).unwrap();
    let last = bytes.len() - 12;
    bytes[last] ^= 1;
    fs::write(&states[number], bytes).unwrap();
}

#[test]
fn a_restarted_node_continues_from_its_snapshot() {
    let mut net = Net::new();
    compacted(&mut net, &[1, 2, 3]);
    for id in [1, 2, 3] {
        net.kill(id);
        net.boot(id);
        net.open(id);
        net.connect_all();
        net.run(A_MOMENT);
        assert_eq!(net.read(id), "one two three ");
    }
    done(&mut net, 2, "four ");
    assert_eq!(net.read(3), "one two three four ");
}

#[test]
fn a_group_takes_snapshots_by_itself_as_its_log_grows() {
    let limits = Limits { snapshot_interval: 1_000, ..Limits::default() };
    let mut net = Net::with(3, limits, raft_wal::Options::default());
    for _ in 0..60 {
        net.submit(1, "a command ");
        net.run(Duration::from_millis(10));
    }
    net.run(A_MOMENT);
    for id in [1, 2, 3] {
        let log = net.node(id).core(GROUP).unwrap().log();
        assert!(log.len() < 40, "a log has {} entries", log.len());
    }
    assert_eq!(net.read(2), "a command ".repeat(60));
}

#[test]
fn a_large_state_is_written_again_only_after_as_many_bytes_of_log() {
    let limits = Limits { snapshot_interval: 1_000, ..Limits::default() };
    let mut net = Net::with(1, limits, raft_wal::Options::default());
    done(&mut net, 1, "x".repeat(100_000).leak());

    // A command of 8 bytes counts 104 bytes in the log. The size of the state must also be known after a restart.
    let mut states = BTreeSet::new();
    for round in 1..=11 {
        net.kill(1);
        start_again(&mut net, 1);
        net.leader();
        for _ in 0..100 {
            net.submit(1, "8 bytes ");
        }
        net.run(A_MOMENT);

        states.extend(state_files(&net, 1));
        assert_eq!(states.len(), if round < 10 { 1 } else { 2 }, "after {round}00 commands");
    }
}

#[test]
fn a_node_that_was_away_for_long_gets_a_snapshot_and_then_the_log() {
    let mut net = Net::new();
    done(&mut net, 1, "zero ");
    net.kill(3);
    net.run(Duration::from_secs(20)); // Leaders keep the log for a follower that was there a moment ago.
    compacted(&mut net, &[1, 2]);
    net.boot(3);
    net.open(3);
    net.connect_all();
    net.run(A_MOMENT);
    assert_eq!(net.log_start(3), net.log_start(1));
    assert_eq!(net.read(3), "zero one two three ");
    // It is a full member: with it, one of the others can go.
    net.kill(1);
    net.leader();
    done(&mut net, 3, "four ");
    assert_eq!(net.read(2), "zero one two three four ");
    net.kill(3);
    net.boot(3);
    net.open(3);
    net.connect_all();
    net.run(A_MOMENT);
    assert_eq!(net.read(3), "zero one two three four ");
}

#[test]
fn a_large_state_arrives_in_pieces_although_some_are_lost() {
    let mut net = Net::new();
    let long: &'static str = "0123456789abcdef".repeat(1 << 16).leak(); // 1 MiB
    net.kill(3);
    net.run(Duration::from_secs(20));
    for _ in 0..5 {
        done(&mut net, 1, long);
        net.snapshot(1);
        net.snapshot(2);
    }
    net.boot(3);
    net.open(3);
    // Every other piece is lost at first, by its place in the state.
    net.loses = |frame| match &frame.content {
        FrameBody::StateRequest { offset, .. } => (offset >> 20) % 2 == 1,
        _ => false,
    };
    net.connect_all();
    net.run(Duration::from_secs(1));
    assert_eq!(net.log_start(3), 0);
    assert_eq!(net.node(3).incoming_snapshots()[&GROUP], 1 << 20);
    net.loses = |_| false;
    net.run(Duration::from_secs(2));
    assert!(net.log_start(3) > 0);
    assert_eq!(net.read(3).len(), 5 << 20);
}

#[test]
fn a_transfer_that_ends_halfway_begins_anew() {
    let mut net = compacted_without_3();
    net.boot(3);
    net.open(3);
    net.loses = |frame| matches!(frame.content, FrameBody::StateReply { piece: StatePiece::Last(_), .. });
    net.connect_all();
    net.run(A_MOMENT);
    assert_eq!(net.log_start(3), 0);
    // The sender dies, and the next leader has no state with this last entry.
    let sender = net.leader();
    net.loses = |_| false;
    net.kill(sender);
    net.boot(sender);
    net.open(sender);
    net.connect_all();
    net.run(Duration::from_secs(6));
    assert_eq!(net.read(3), "one two three ");
}

/// The node that took the command never saw its entry: it was in the snapshot.
#[test]
fn a_command_whose_entry_is_in_the_snapshot_is_answered_all_the_same() {
    let mut net = Net::new();
    assert_eq!(net.leader(), 1, "this test loses frames to node 2, a follower");
    net.loses = |frame| frame.to == NodeId::new(2);
    let (now, ticket) = (net.now, net.ticket());
    net.node(2).submit(now, ticket, GROUP, "one ".into(), Duration::from_secs(60));
    net.run(Duration::from_secs(20));
    for command in ["two ", "three "] {
        done(&mut net, 1, command);
        net.snapshot(1);
        net.snapshot(3);
    }
    assert!(net.log_start(1) > 0 && net.answer(2, ticket).is_none());
    net.loses = |_| false;
    net.run(Duration::from_secs(1));
    assert!(net.log_start(2) > 0);
    assert_eq!(net.done(2, ticket), "4", "the answer of the first time");
    assert_eq!(net.read(2), "one two three ");
}

#[test]
fn a_damaged_snapshot_leaves_the_one_before() {
    let mut net = Net::new();
    compacted(&mut net, &[1, 2, 3]);
    net.kill_twice(2);
    damage_state(&net, 2, 1);
    net.boot(2);
    net.open(2);
    net.connect_all();
    net.run(A_MOMENT);
    assert_eq!(net.read(2), "one two three ");
}

/// While the replica applied its log again, it took a snapshot that was older than the damaged one. The log refused that,
/// and the replica stopped. The soak test found it.
#[test]
fn a_replica_takes_no_snapshot_before_its_damaged_one() {
    let mut net = Net::new();
    compacted(&mut net, &[1, 2, 3]);
    // More than a group applies in one turn.
    let (leader, large) = (net.leader(), &*"x".repeat(1 << 20).leak());
    (0..6).for_each(|_| done(&mut net, leader, large));
    net.snapshot(2);
    net.kill_twice(2);
    damage_state(&net, 2, 1);
    net.limits.snapshot_interval = 1_000;
    net.boot(2);
    net.open(2);
    net.connect_all();
    net.run(Duration::from_secs(2));
    assert!(net.node(2).core(GROUP).unwrap().fault().is_none());
    assert_eq!(net.read(2).len(), "one two three ".len() + 6 * large.len());
}

/// The leader offered the same damaged state without end. The simulator found it (seed 15).
#[test]
fn a_leader_with_a_damaged_snapshot_offers_another_one() {
    let mut net = compacted_without_3();
    let leader = net.leader();
    damage_state(&net, leader, 0);
    net.boot(3);
    net.open(3);
    net.connect_all();
    net.run(Duration::from_secs(1));
    assert_eq!(net.read(3), "one two three ");
}

/// The newer one included the last entry, so the leader took no other. The follower stayed behind until the next write.
#[test]
fn an_idle_leader_replaces_its_damaged_snapshots() {
    let mut net = compacted_without_3();
    let leader = net.leader();
    let last = net.node(leader).core(GROUP).unwrap().log().last_index();
    damage_state(&net, leader, 0);
    damage_state(&net, leader, 1);
    start_again(&mut net, 3);
    assert_eq!(net.read(3), "one two three ");
    assert_eq!(net.node(leader).core(GROUP).unwrap().log().last_index(), last.next());
}

#[test]
fn a_new_member_gets_a_snapshot() {
    let mut net = Net::new();
    compacted(&mut net, &[1, 2, 3]);
    net.boot(4);
    net.open_with(4, Some(raft_core::Configuration::none()));
    net.connect_all();
    let added = net.replica(4);
    let leader = net.leader();
    let change = MembershipChange::AddLearner(Learner { replica: added, replaces: None });
    net.change(leader, change);
    net.run(Duration::from_secs(1));
    assert_eq!(net.voters(leader), Some(vec![1, 2, 3, 4]));
    assert_eq!(net.read(4), "one two three ");
    assert!(net.log_start(4) > 0);
}

/// A new member took a snapshot before it had got the entry that names the members. A replica that began with that snapshot
/// knew no voters, and did not vote until it had got the entry, too. If the new member died before, the others elected no
/// leader.
#[test]
fn a_new_member_takes_no_snapshot_before_it_knows_the_members() {
    let mut net = Net::new();
    let long: &'static str = Box::leak("x".repeat(700 << 10).into_boxed_str());
    for _ in 0..3 {
        net.submit(1, long); // More than one message can bring.
    }
    net.run(Duration::from_millis(200));
    net.boot(4);
    net.open_with(4, Some(Configuration::none()));
    net.connect_all();
    net.loses = |frame| match &frame.content {
        FrameBody::Raft { message: Message::Append(append), .. } => {
            frame.to == NodeId::new(4) && !append.memberships.is_empty()
        }
        _ => false,
    };
    let learner = Learner { replica: net.replica(4), replaces: Some(net.replica(3)) };
    net.change(1, MembershipChange::AddLearner(learner));
    net.run(Duration::from_millis(500));
    assert!(net.applied(4) > 0, "it has the beginning of the log");
    assert_eq!(net.snapshot(4), 0);
    net.loses = |_| false;
    net.run(Duration::from_secs(1));
    assert!(net.snapshot(4) > 0);
}

#[test]
fn a_log_that_readers_need_is_kept_and_a_restart_still_continues_from_the_newest_snapshot() {
    let mut net = Net::new();
    done(&mut net, 1, "[needs 1]");
    for command in ["one ", "two ", "three ", "four "] {
        done(&mut net, 1, command);
        for id in 1..=3 {
            net.snapshot(id);
        }
    }
    assert_eq!([1, 2, 3].map(|id| net.log_start(id)), [0; 3]);
    // The entries are 1: no-op, 2: what readers need, 3 to 6: the words.
    net.kill(2);
    net.boot(2);
    net.open(2);
    net.run(A_MOMENT); // Without the others it hears of no commit, so it has only what the snapshot has.
    assert_eq!(net.applied(2), 6);
    net.connect_all();
    done(&mut net, 1, "[needs 5]");
    net.run(A_MOMENT);
    assert_eq!(
        [1, 2, 3].map(|id| net.log_start(id)),
        [4; 3],
        "the log starts after a snapshot before entry 5"
    );
    assert_eq!(net.read(2), "[needs 1]one two three four [needs 5]");
}

#[test]
fn the_longer_a_log_that_readers_need_the_rarer_are_its_snapshots() {
    let limits = Limits { snapshot_interval: 1_000, ..Limits::default() };
    let mut net = Net::with(1, limits, raft_wal::Options::default());
    done(&mut net, 1, "[needs 1]");
    let states = |net: &Net| {
        let dir = net.dir.path().join("1/groups").join(format!("{:016x}.1", GROUP.as_u64()));
        let files = fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
        files.filter(|file| file.extension().is_some_and(|kind| kind == "state")).count()
    };
    let mut counts = Vec::new();
    for _ in 0..2 {
        for _ in 0..400 {
            net.submit(1, "x");
            net.run(Duration::from_millis(2));
        }
        counts.push(states(&net));
    }
    assert_eq!(net.log_start(1), 0);
    assert!(counts[0] > 8 && counts[1] > counts[0] && counts[1] < counts[0] * 7 / 4, "{counts:?}");
}

fn start_again(net: &mut Net, id: u64) {
    net.boot(id);
    net.open(id);
    net.connect_all();
    net.run(Duration::from_secs(2));
}

/// The only replica gave up its whole log, and waited for a leader to repair it.
#[test]
fn the_last_copy_loses_nothing_with_its_oldest_snapshot() {
    let mut net = Net::of(1);
    compacted(&mut net, &[1]);
    done(&mut net, 1, "four ");
    let start = net.log_start(1);
    net.kill_twice(1);
    fs::remove_file(&state_files(&net, 1)[0]).unwrap();
    start_again(&mut net, 1);
    assert_eq!(net.log_start(1), start);
    assert_eq!(net.read(1), "one two three four ");
    assert!(net.snapshot(1) > start);
}

/// The leader offered its next state instead. So the follower lacked entries that readers needed and the third replica had.
#[test]
fn a_follower_gets_all_that_readers_need_unless_no_voter_has_the_oldest_snapshot() {
    for (damaged, start) in [(&[1][..], 2), (&[1, 2], 3)] {
        let mut net = needed_without_3();
        assert_eq!((net.leader(), net.log_start(1)), (1, 2));
        damaged.iter().for_each(|id| damage_state(&net, *id, 0));
        start_again(&mut net, 3);
        assert_eq!(net.log_start(3), start);
        assert_eq!(net.read(3), "[needs 3]one ");
        // A copy without them counted as complete. It got its leadership back, and then no reader got those entries.
        net.run(Duration::from_secs(5));
        assert_eq!(behind(&mut net).contains(&NodeId::new(3)), start == 3);
        // A recovered log opens if the others say that they have no vote, so this replica must not deny its own.
        let question = net.node(3).ask_replicas(&[(GROUP, NodeId::new(3))]);
        assert!(net.node(3).take_answers(question)[&(GROUP, NodeId::new(3))].votes);
        done(&mut net, 1, "[needs 4]");
        net.run(Duration::from_secs(5));
        assert_eq!(behind(&mut net), []);
    }
}

/// Node 3 is down. The others have two snapshots, and readers need the log from the older one on.
fn needed_without_3() -> Net {
    let mut net = Net::new();
    net.kill(3);
    net.run(Duration::from_secs(20));
    for command in ["[needs 3]", "one "] {
        done(&mut net, 1, command);
        net.snapshot(1);
        net.snapshot(2);
    }
    net
}

/// Replicas 1 and 2 have lost their oldest snapshot. So replica 3 has got a later one, and lacks an entry that readers need.
fn with_a_gap_on_3() -> Net {
    let mut net = needed_without_3();
    damage_state(&net, 1, 0);
    damage_state(&net, 2, 0);
    start_again(&mut net, 3);
    assert_eq!(net.log_start(3), 3);
    net
}

/// It went on leading and counted as in sync, while no reader got those entries.
#[test]
fn a_leader_that_lacks_what_readers_need_hands_over_to_a_complete_copy() {
    let mut net = with_a_gap_on_3();
    let leader = net.leader();
    net.transfer(leader, Some(3));
    net.run(A_MOMENT);
    assert_eq!((net.leader(), behind(&mut net)), (3, vec![NodeId::new(3)]));
    let has_handed_over = (0..100).any(|_| {
        net.run(Duration::from_millis(50));
        net.leader() != 3
    });
    assert!(has_handed_over);
    // The next leader knows from its first moment that this copy is incomplete, so it does not hand back.
    let (next, mut status) = (net.leader(), raft_net::monitoring::NodeStatus::default());
    for _ in 0..100 {
        net.node(next).publish(&mut status);
        assert!(status.is_behind(GROUP, NodeId::new(3)));
        net.run(Duration::from_millis(50));
    }
    assert_eq!((net.leader(), behind(&mut net)), (next, vec![NodeId::new(3)]));
}

/// For a second after each election it counted as complete. The managers then moved the partition away from the only complete
/// copy, and its broker removed that.
#[test]
fn a_replica_that_lacks_what_readers_need_never_says_that_it_is_complete() {
    let mut net = with_a_gap_on_3();
    let replicas = [1, 2, 3].map(|id| (GROUP, NodeId::new(id)));
    let question = net.node(1).ask_replicas(&replicas);
    net.run(A_MOMENT);
    let answers = net.node(1).take_answers(question);
    assert_eq!(replicas.map(|replica| answers[&replica].is_complete()), [true, true, false]);

    net.run(Duration::from_secs(5));
    let (leader, mut status) = (net.leader(), raft_net::monitoring::NodeStatus::default());
    let next = 3 - leader;
    net.transfer(leader, Some(next));
    for _ in 0..40 {
        net.run(Duration::from_millis(50));
        net.node(next).publish(&mut status);
        assert!(status.is_behind(GROUP, NodeId::new(3)));
    }
    assert_eq!(net.leader(), next);
}

/// The members that are behind, as the leader says on a new connection.
fn behind(net: &mut Net) -> Vec<NodeId> {
    net.connect_all();
    let (follower, mut status) = (net.follower(), raft_net::monitoring::NodeStatus::default());
    net.node(follower).publish(&mut status);
    assert!(status.leaders.contains_key(&GROUP));
    status.behind.remove(&GROUP).unwrap_or_default()
}

/// It had all entries of an idle group, so the cluster was "healthy", and an operator could stop one of the other two.
#[test]
fn a_replica_that_has_stopped_for_its_damaged_snapshots_is_behind() {
    let mut net = Net::new();
    compacted(&mut net, &[3]);
    net.kill_twice(3);
    (0..2).for_each(|nth| damage_state(&net, 3, nth));
    start_again(&mut net, 3);
    net.run(Duration::from_secs(10));
    assert_eq!(behind(&mut net), [NodeId::new(3)]);
}

/// The replica stopped for good, although its log still had every entry.
#[test]
fn a_whole_log_needs_no_intact_snapshot() {
    let mut net = Net::of(1);
    done(&mut net, 1, "one ");
    assert_eq!(net.snapshot(1), 0);
    net.kill_twice(1);
    fs::write(&state_files(&net, 1)[0], "garbage").unwrap();
    start_again(&mut net, 1);
    assert_eq!(net.read(1), "one ");
}

/// The leader had kept its log for a follower. After its restart, it dropped that log before the older of two damaged
/// snapshots, while its machine still needed all entries. The node panicked.
#[test]
fn the_log_is_not_dropped_for_a_damaged_snapshot() {
    let mut net = Net::new();
    let leader = net.leader();
    net.loses = |frame| matches!(frame.content, FrameBody::Raft { .. }) && frame.to == NodeId::new(2);
    for word in ["one ", "two "] {
        done(&mut net, leader, word);
        assert_eq!(net.snapshot(leader), 0);
    }
    net.kill_twice(leader);
    net.loses = |_| false;
    for file in state_files(&net, leader) {
        fs::write(file, "garbage").unwrap();
    }
    start_again(&mut net, leader);
    net.run(Duration::from_secs(3));
    assert_eq!(net.read(leader), "one two ");
    assert_eq!(net.log_start(leader), 0);
}

/// Other groups kept the queue to the follower more than half full, and the leader dropped each part of the snapshot. The
/// simulator found it.
#[test]
fn a_snapshot_gets_through_a_busy_queue() {
    let mut net = Net::new();
    net.leader();
    net.kill(3);
    net.run(Duration::from_secs(30));
    compacted(&mut net, &[1, 2]);
    net.boot(3);
    net.open(3);
    net.loses = |frame| matches!(frame.content, FrameBody::StateRequest { .. });
    net.connect_all();
    net.run(A_MOMENT);
    for bytes in [32 << 20, 8 << 20] {
        net.node(1).send_capacity(NodeId::new(3), 0, bytes);
    }
    net.loses = |_| false;
    net.run(Duration::from_secs(1));
    assert!(net.log_start(3) > 0);
}

/// Submits a large command. Returns after how many milliseconds each node has `states` states, in ascending order.
fn times_of_states(net: &mut Net, bytes: usize, states: usize) -> Vec<u64> {
    let leader = net.leader();
    net.submit(leader, "x".repeat(bytes).leak());

    let mut times = [None; 3];
    for millis in (5..1_000).step_by(5) {
        net.run(Duration::from_millis(5));
        for (id, time) in (1..).zip(&mut times) {
            *time = time.or((state_files(net, id).len() == states).then_some(millis));
        }
    }

    times.sort_unstable();
    times.into_iter().map(Option::unwrap).collect()
}

#[test]
fn replicas_write_a_large_state_in_turns() {
    let limits = Limits { snapshot_interval: 1 << 20, ..Limits::default() };
    let mut net = Net::with(3, limits, raft_wal::Options::default());

    // The replicas do not know the size of their first state. The followers apply the command one step later.
    assert_eq!(times_of_states(&mut net, 4_400_000, 1), [5, 10, 10]);

    // A turn for 4.4 MB lasts 110 ms.
    let times = times_of_states(&mut net, 4_500_000, 2);
    assert!(times.windows(2).all(|pair| (100..=130).contains(&(pair[1] - pair[0]))), "{times:?}");
}
