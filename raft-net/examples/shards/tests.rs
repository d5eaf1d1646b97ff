//! Interrupts and delays the steps of splits, moves and restores, on two real nodes.

use std::path::Path;
use std::time::Duration;

use raft_net::{NodeBuilder, NodeConfig};

use crate::host::Host;
use crate::map::{Change, Map, Stage, group_of};
use crate::shard::{Command, Shard};
use crate::{run, settle};

const TIMEOUT: Duration = Duration::from_secs(60);

async fn start(config: NodeConfig) -> Host {
    let (_, map) = NodeBuilder::new(config).start(Map::default()).await.unwrap();
    let map = map.with_timeout(TIMEOUT);
    map.read_barrier().await.unwrap();
    Host::start(map).await.unwrap()
}

async fn cluster(home: &Path) -> (Host, Host) {
    let any_port = "127.0.0.1:0".parse().unwrap();

    // The founder's listed port is a placeholder. The node advertises its real port before node 2 starts.
    let config = NodeConfig::founder(1, home.join("1"), "1=127.0.0.1:1".parse().unwrap());
    let first = start(NodeConfig { listen: any_port, admit_learners: true, ..config }).await;
    let address = first.node.address();
    first.node.advertise(address.to_string().parse().unwrap(), TIMEOUT).await.unwrap();

    let founders = format!("1={address}").parse().unwrap();
    (first, start(NodeConfig::learner(2, home.join("2"), founders, any_port)).await)
}

async fn ask(host: &mut Host, line: &str) -> String {
    run(host, line).await.unwrap_or_else(|why| format!("error: {why}"))
}

async fn ask_all(host: &mut Host, lines: &[&str]) {
    for line in lines {
        run(host, line).await.unwrap();
    }
}

async fn wait_until_settled(host: &mut Host) {
    let settling = async { while !settle(host).await.unwrap() {} };
    tokio::time::timeout(TIMEOUT, settling).await.unwrap();
}

#[tokio::test]
async fn a_map_from_before_a_move_drops_only_the_old_replica() {
    let home = tempfile::tempdir().unwrap();
    let (mut old, mut new) = cluster(home.path()).await;
    ask_all(&mut old, &["split 0", "add 7 5"]).await;
    let stale = new.map.read(Map::clone).await.unwrap();
    ask_all(&mut new, &["take 0 1"]).await;

    new.follow(&stale).await.unwrap();
    wait_until_settled(&mut old).await;

    assert_eq!(ask(&mut new, "replicas").await, "[0]", "the only voter has deleted its log");
    assert_eq!(ask(&mut old, "replicas").await, "[]");
    assert_eq!(old.node.health(group_of(0)).await, None);
    assert_eq!(ask(&mut old, "get 7").await, "5");
}

#[tokio::test]
async fn the_late_end_of_an_earlier_move_drops_no_voter() {
    let home = tempfile::tempdir().unwrap();
    let (mut first, mut second) = cluster(home.path()).await;
    ask_all(&mut first, &["split 0", "add 7 5"]).await;
    ask_all(&mut second, &["take 0 1"]).await;
    ask_all(&mut first, &["take 0 2"]).await;

    // As if node 2 had been frozen before the last step of its move. Even the newest map then lists no host.
    second.change(Change::RemoveHost(0, first.node.id())).await.unwrap();
    wait_until_settled(&mut second).await;
    settle(&mut first).await.unwrap();

    assert_eq!(ask(&mut first, "replicas").await, "[0]", "the only voter has deleted its log");
    assert_eq!(ask(&mut second, "get 7").await, "5");
}

#[tokio::test]
async fn the_founder_finishes_a_split_that_was_interrupted_after_any_step() {
    let home = tempfile::tempdir().unwrap();
    let (mut other, mut founder) = cluster(home.path()).await;
    ask_all(&mut other, &["split 0"]).await;
    let parent = other.replicas[&0].clone();

    for (steps, start) in [(1, 40), (2, 30), (3, 20), (4, 10)] {
        ask_all(&mut other, &[&format!("add {start} {steps}")]).await;
        founder.change(Change::BeginSplit { start, founder: founder.node.id() }).await.unwrap();
        assert!(ask(&mut other, "split 5").await.contains("is not founded yet"));
        assert!(ask(&mut other, &format!("split {start}")).await.contains("node 2 has begun"));

        if steps >= 2 {
            parent.submit(Command::Split(start)).await.unwrap();
            assert!(ask(&mut other, &format!("add {start} 100")).await.contains("is being split"));
        }
        if steps >= 3 {
            let half = parent.read(|shard| shard.halves[&start].clone()).await.unwrap();
            let shard = founder.node.open_group_from(group_of(start), half).await.unwrap();
            founder.replicas.insert(start, shard);
        }
        if steps >= 4 {
            founder.change(Change::MarkFounded(start)).await.unwrap();
        }

        wait_until_settled(&mut founder).await;
        assert_eq!(ask(&mut other, &format!("get {start}")).await, steps.to_string());
        assert_eq!(other.map.read(|map| map.shards[&start].stage).await.unwrap(), Stage::Ready);
        assert!(parent.read(|shard| shard.halves.is_empty()).await.unwrap());
    }

    wait_until_settled(&mut founder).await;
    assert_eq!(ask(&mut founder, "replicas").await, "[10, 20, 30, 40]");
}

#[tokio::test]
async fn only_a_complete_backup_is_restored_and_only_once() {
    let home = tempfile::tempdir().unwrap();
    let directory = home.path().join("backup");
    let backup = format!("backup {}", directory.display());
    let restore = format!("restore {}", directory.display());

    let (mut first, mut second) = cluster(&home.path().join("old")).await;
    ask_all(&mut first, &["split 0", "add 1 5", "add 4294967295 6"]).await;
    first.change(Change::BeginSplit { start: 9, founder: first.node.id() }).await.unwrap();
    first.replicas[&0].submit(Command::Split(9)).await.unwrap();
    assert!(ask(&mut second, &backup).await.contains("shard 9 is not founded yet"));
    assert!(ask(&mut second, &restore).await.contains("no complete backup"));

    wait_until_settled(&mut first).await;
    assert_eq!(ask(&mut second, &backup).await, "2");
    assert!(ask(&mut second, &backup).await.contains("already contains"));
    assert!(ask(&mut second, &restore).await.contains("restore into a new cluster"));

    let (mut first, mut second) = cluster(&home.path().join("new")).await;
    ask_all(&mut first, &[&restore, "add 1 1", &restore]).await;
    assert_eq!(ask(&mut second, "get 1").await, "6");
    assert_eq!(ask(&mut second, "get 4294967295").await, "6");
}

#[tokio::test]
#[ignore = "slow: .ci/run runs it"]
async fn a_half_above_15_mib_is_split_off_on_another_node() {
    let home = tempfile::tempdir().unwrap();
    let (mut first, mut second) = cluster(home.path()).await;
    let start = 1 << 30;
    let counters = (start..start + 1_100_000).map(|key| (key, u64::MAX)).collect();
    let shard = Shard { counters, ..Shard::default() };
    assert!(postcard::to_allocvec(&shard).unwrap().len() > 15 << 20);

    first.change(Change::BeginSplit { start: 0, founder: first.node.id() }).await.unwrap();
    first.found(0, shard).await.unwrap();
    second.split(start).await.unwrap();

    assert_eq!(second.replicas[&start].read(|shard| shard.counters.len()).await.unwrap(), 1_100_000);
}
