//! A replica that has lost its log must not help to elect a leader without the entries that it had acknowledged.
//!
//! Node 3 is down. Nodes 1 and 2 acknowledge 200 commands and stop. Node 1 loses a part of the group. Then nodes 1 and
//! 3 start, and later node 2. Node 1 took the missing log for a new one and voted for node 3, and all 200 commands were
//! lost.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use raft_core::{Configuration, GroupId, RoleKind};
use raft_net::log_machine::Consistency;
use raft_net::monitoring::NodeStatus;
use raft_wal::{Fs, RealFs};

use crate::by_hand::{GROUP, Net};
use crate::common::{Cluster, add, leader, missing_founders, sum, until};
use crate::logged_lines::logged_by;

const COMMANDS: usize = 200;

fn group_dir(dir: &Path) -> PathBuf {
    dir.join("groups").join(format!("{:016x}.1", GROUP.as_u64()))
}

fn only_segment(dir: &Path) -> PathBuf {
    group_dir(dir).join("00000000000000000001.seg")
}

fn cut(path: &Path, bytes: u64) {
    let file = std::fs::OpenOptions::new().write(true).open(path).unwrap();
    file.set_len(file.metadata().unwrap().len() - bytes).unwrap();
}

fn leads(net: &mut Net, id: u64) -> bool {
    net.node(id).core(GROUP).unwrap().soft_state().role == RoleKind::Leader
}

#[test]
fn damage_to_one_disk_loses_no_acknowledged_entry_although_another_node_was_down() {
    type Lose = fn(&Path);
    let losses: [(&str, Lose); 6] = [
        ("the group's directory", |dir| std::fs::remove_dir_all(group_dir(dir)).unwrap()),
        ("its only segment", |dir| std::fs::remove_file(only_segment(dir)).unwrap()),
        ("all groups", |dir| std::fs::remove_dir_all(dir.join("groups")).unwrap()),
        ("the last 4,096 bytes", |dir| cut(&only_segment(dir), 4096)),
        ("the last byte", |dir| cut(&only_segment(dir), 1)),
        ("an older copy of the log", |dir| {
            std::fs::copy(dir.join("older"), only_segment(dir)).map(drop).unwrap()
        }),
    ];
    for (what, lose) in losses {
        let mut net = Net::new();
        net.submit(1, "begin ");
        net.run(Duration::from_millis(200));
        let dir = net.dir.path().join("1");
        std::fs::copy(only_segment(&dir), dir.join("older")).unwrap();
        net.kill(3);
        let tickets: Vec<_> = (0..COMMANDS).map(|_| net.submit(1, "acknowledged ")).collect();
        net.run(Duration::from_secs(1));
        tickets.into_iter().for_each(|ticket| drop(net.done(1, ticket)));
        let before = net.read(1);
        net.kill_twice(1);
        net.kill(2);
        lose(&dir);

        for id in [1, 3] {
            net.boot(id);
            net.open(id);
        }
        net.connect_all();
        for _ in 0..100 {
            net.run(Duration::from_millis(50));
            assert!(
                !leads(&mut net, 1) && !leads(&mut net, 3),
                "{what}: a leader without acknowledged entries"
            );
        }
        let mut node_status = NodeStatus::default();
        net.node(1).publish(&mut node_status);
        assert!(node_status.groups[&GROUP].in_doubt, "{what}");

        net.boot(2);
        net.open(2);
        net.connect_all();
        net.run(Duration::from_secs(3));
        for id in 1..=3 {
            assert_eq!(net.read(id), before, "{what}: node {id}");
        }
        net.node(1).publish(&mut node_status);
        assert!(!node_status.groups[&GROUP].in_doubt, "{what}: a leader has repaired it");

        // After a restart the log is still whole, and node 1 votes normally.
        net.kill(1);
        net.boot(1);
        assert_eq!(net.node(1).recovered(GROUP).unwrap().doubt, None, "{what}");
        net.open(1);
        net.connect_all();
        net.kill(2);
        net.submit(3, "more ");
        net.run(Duration::from_secs(2));
        assert_eq!(net.read(1), format!("{before}more "), "{what}");
    }
}

#[test]
fn a_log_that_loses_its_directory_again_while_it_is_repaired_stays_in_doubt() {
    let mut net = Net::new();
    net.submit(1, "one ");
    net.run(Duration::from_millis(200));
    let dir = net.dir.path().join("1");
    for _ in 0..2 {
        net.kill_twice(1);
        // The second time, there may be no file yet.
        let _ = std::fs::remove_dir_all(group_dir(&dir));
        net.boot(1);
        assert!(net.node(1).recovered(GROUP).unwrap().doubt.is_some());
        net.open(1);
        net.connect_all();
        net.run(Duration::from_millis(20));
    }
    net.run(Duration::from_secs(3));
    assert_eq!(net.read(1), "one ");
    assert!(!net.node(1).core(GROUP).unwrap().is_in_doubt());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_founder_that_lost_the_root_group_forms_no_new_one() {
    let cluster = Cluster::new(3);
    let mut nodes = cluster.start_all().await;
    leader(&nodes).await;
    nodes.pop().unwrap().stop().await;
    for n in 1..=10 {
        add(&nodes[0], n).await;
    }
    for node in nodes {
        node.stop().await;
    }
    // After another start, the journal has no part of the log any more.
    cluster.start(1).await.stop().await;
    std::fs::remove_dir_all(cluster.dir(1).join("groups")).unwrap();

    let first = cluster.start(1).await;
    assert!(missing_founders(&first).is_empty(), "it is a member already");
    until("is in doubt", &first, |node| node.status(GroupId::ROOT).is_some_and(|s| s.in_doubt)).await;
    let nodes = [first, cluster.start(3).await, cluster.start(2).await];
    for node in &nodes {
        assert_eq!(sum(node, Consistency::Linearizable).await, 55);
    }
    until("is repaired", &nodes[0], |node| node.status(GroupId::ROOT).is_some_and(|s| !s.in_doubt)).await;
    for node in nodes {
        node.stop().await;
    }
}

fn with_a_command() -> Net {
    let mut net = Net::new();
    net.submit(1, "one ");
    net.run(Duration::from_millis(500));
    net
}

/// Restarts node 3 without connecting it. Returns what the node logs, and whether `verify` finds its disk sound.
fn restart_alone(net: &mut Net) -> (String, bool) {
    net.kill(3);
    let logged = logged_by(|| net.boot(3));

    let fs: Arc<dyn Fs> = Arc::new(RealFs::new());
    (logged, raft_wal::verify(&fs, &net.dir.path().join("3"), |_| {}).unwrap().is_sound())
}

/// Lets node 3 catch up, and returns what the nodes log meanwhile.
fn catch_up(net: &mut Net) -> String {
    let logged = logged_by(|| {
        net.open_with(3, None);
        net.connect_all();
        net.run(Duration::from_secs(3));
    });

    assert!(!net.node(3).core(GROUP).unwrap().is_in_doubt());
    logged
}

#[test]
fn a_replica_that_was_removed_and_opened_again_is_not_reported_as_damaged() {
    let mut net = with_a_command();
    net.loses = |_| true;
    let now = net.now;
    let ticket = net.ticket();
    net.node(3).remove_group(now, GROUP, ticket);
    net.settle();
    net.open_with(3, Some(Configuration::none()));
    net.settle();

    for _ in 0..2 {
        let (logged, is_sound) = restart_alone(&mut net);
        assert!(
            logged.contains("this replica was removed earlier") && !logged.contains("damage"),
            "{logged}"
        );
        assert!(is_sound);
    }

    net.loses = |_| false;
    net.kill(1);
    net.boot(1);
    net.open(1);
    assert!(!catch_up(&mut net).contains("repaired"));
}

#[test]
fn a_log_that_damage_has_emptied_is_not_reported_as_removed() {
    let mut net = with_a_command();
    net.kill_twice(3);
    std::fs::remove_dir_all(group_dir(&net.dir.path().join("3"))).unwrap();

    for expected in ["this log is damaged", "this log still lacks entries", "this log still lacks entries"] {
        let (logged, is_sound) = restart_alone(&mut net);
        assert!(logged.contains(expected), "{logged}");
        assert!(!is_sound);
    }

    assert!(catch_up(&mut net).contains("a leader has repaired the log"));
}
