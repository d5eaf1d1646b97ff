//! An upgraded node writes nothing that keeps it, or another one, from running the old program.

use raft_net::{Downgraded, Stored};

use super::*;

/// [`Sum`] with signed numbers. `DOWNGRADES` says whether it can write the old state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Signed<const DOWNGRADES: bool>(pub(super) i64);

impl<const DOWNGRADES: bool> StateMachine for Signed<DOWNGRADES> {
    type Command = i64;
    type Answer = i64;
    const VERSION: u32 = 1;

    fn apply(&mut self, _: LogId, number: i64) -> i64 {
        self.0 += number;
        self.0
    }

    fn upgrade_command(old: Stored<'_>) -> Option<i64> {
        old.decode::<u64>()?.try_into().ok()
    }

    fn upgrade_state(old: Stored<'_>) -> Option<Self> {
        Self::upgrade_command(old).map(Self)
    }

    fn downgrade_command(number: i64) -> Option<Downgraded> {
        Downgraded::new(0, &u64::try_from(number).ok()?)
    }

    fn downgrade_state(&self) -> Option<Downgraded> {
        Self::downgrade_command(self.0).filter(|_| DOWNGRADES)
    }
}

/// The canary leads while an old node is away for many snapshot intervals. Returns the canary's last snapshot.
async fn run_a_canary<const DOWNGRADES: bool>() -> u64 {
    let cluster = Cluster::new(3);
    let old = three_sums(&cluster).await;
    stop([old[0].node(), old[2].node()]).await;
    let started = builder(&cluster, 1).snapshot_interval(256).priority(2).start(Signed::<DOWNGRADES>(0));
    let canary = started.await.unwrap().1.with_timeout(DEADLINE);
    canary.leadership().await.unwrap();
    for _ in 0..30 {
        canary.submit(1).await.unwrap();
    }
    let returned = in_memory(&cluster, 3, Sum(0)).await;
    assert_eq!(returned.read(|sum| sum.0).await, Ok(30));
    canary.node().stop().await;
    let back = in_memory(&cluster, 1, Sum(0)).await;
    assert_eq!(back.submit(1).await, Ok(31));
    stop([back.node(), old[1].node(), returned.node()]).await;
    canary.status().unwrap().snapshot.as_u64()
}

#[tokio::test]
async fn a_canary_takes_snapshots_of_the_old_version_or_none_and_can_go_back() {
    assert_eq!(run_a_canary::<false>().await, 0);
    assert!(run_a_canary::<true>().await > 0);
}

#[tokio::test]
async fn all_nodes_can_go_back_until_the_operator_finishes_the_upgrade() {
    let cluster = Cluster::new(3);
    let start_all = async || {
        let mut groups = Vec::new();
        for node in 1..=3 {
            let started =
                builder(&cluster, node).snapshot_interval(256).write_version(0).start(Signed::<true>(0));
            groups.push(started.await.unwrap().1.with_timeout(DEADLINE));
        }
        groups
    };
    let new = start_all().await;
    for group in new.iter().cycle().take(30) {
        group.submit(1).await.unwrap();
    }
    assert_eq!(new[0].submit(-1).await, Err(raft_net::Refusal::UnknownCommand.into()));
    stop(new.iter().map(Group::node)).await;
    let old = three_sums(&cluster).await;
    assert_eq!(old[2].submit(1).await, Ok(31));
    stop(old.iter().map(Group::node)).await;

    let new = start_all().await;
    for group in &new {
        group.submit(0).await.unwrap();
        group.node().finish_upgrade().await;
    }
    assert_eq!(new[2].submit(-32).await, Ok(-1));
    stop(new.iter().map(Group::node)).await;
}

#[tokio::test]
async fn a_group_on_disk_remembers_that_its_upgrade_is_finished() {
    let cluster = Cluster::new(1);
    let start = async |node, db: &Db| {
        let started = builder(&cluster, node).write_version(0).start_on_disk(Wrapped::<1>(db.clone()));
        started.await.unwrap().1.with_timeout(DEADLINE)
    };
    let db = Db::default();
    let held = start(1, &db).await;
    assert_eq!(held.submit(1).await, Err(raft_net::Refusal::UnknownCommand.into()));
    assert_eq!(held.health().await.unwrap().write_version, 0);
    held.node().finish_upgrade().await;
    held.submit(1).await.unwrap();
    held.node().stop().await;

    let again = start(1, &db).await;
    again.read_barrier().await.unwrap();
    let from_snapshot = start(2, &Db::default()).await;
    from_snapshot.read_barrier().await.unwrap();

    assert_eq!(from_snapshot.health().await.unwrap().write_version, 1);
    assert_eq!(again.submit(1).await, Ok(2));
    stop([again.node(), from_snapshot.node()]).await;
}

#[tokio::test]
async fn the_old_program_reads_a_backup_until_the_upgrade_is_finished() {
    let cluster = Cluster::new(1);
    let (node, group) = builder(&cluster, 1).write_version(0).start(Signed::<true>(0)).await.unwrap();
    let export = async || {
        let tape = super::founding::Tape::default();
        group.export(tape.clone()).await.unwrap();
        tape.bytes()
    };
    group.submit(5).await.unwrap();

    let held = export().await;
    node.finish_upgrade().await;
    group.submit(-6).await.unwrap();
    let finished = export().await;

    assert_eq!(raft_net::read_backup::<Sum>(&held[..]).unwrap(), Sum(5));
    assert_eq!(raft_net::read_backup::<Signed<true>>(&held[..]).unwrap(), Signed(5));
    assert_eq!(raft_net::read_backup::<Signed<true>>(&finished[..]).unwrap(), Signed(-1));
    node.stop().await;
}
