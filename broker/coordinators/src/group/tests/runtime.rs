//! Timers, commits, backpressure and resigning, in virtual time.

use core::time::Duration;
use std::sync::Mutex;

use broker_core::record::LeaderEpoch;
use broker_core::service::group::{
    ClientInfo, CommitOffsets, GroupError, GroupName, GroupState, JoinGroup, JoinLevel, Protocol,
    ProtocolName, ProtocolType, TopicOffsets,
};
use tokio::time::Instant;
use uuid::Uuid;

use crate::coordinator::{COMMANDS_MAX, CoordinatorError, Log, NotReplicated, Replicating, Store};
use crate::group::GroupRuntime;
use crate::group::Settings;
use crate::group::store::{Applied, Entry, GroupStore};

/// Commits each entry after a second, or fails.
struct SlowLog {
    store: Mutex<GroupStore>,
    outcome: Result<(), NotReplicated>,
}

impl Log<GroupStore> for SlowLog {
    async fn replicate(&self, entry: Entry) -> Replicating<Applied> {
        let applied = self.store.lock().expect("no test panics in it").apply(epoch(), entry);
        let outcome = self.outcome.map(|()| applied);
        Box::pin(async move {
            tokio::time::sleep(Duration::from_secs(1)).await;
            outcome
        })
    }
}

fn epoch() -> LeaderEpoch {
    LeaderEpoch::from_wire(4).expect("not negative")
}

fn start(outcome: Result<(), NotReplicated>) -> GroupRuntime {
    let log = SlowLog { store: Mutex::default(), outcome };
    GroupRuntime::start(Settings::dev(), epoch(), &GroupStore::default(), log)
}

fn group() -> GroupName {
    GroupName::new("g")
}

fn consumer() -> JoinGroup {
    JoinGroup {
        group: group(),
        member: None,
        instance: None,
        client: ClientInfo::default(),
        session_timeout: Duration::from_secs(10),
        rebalance_timeout: Duration::from_secs(60),
        protocol_type: ProtocolType::new(ProtocolType::CONSUMER),
        protocols: vec![Protocol { name: ProtocolName::new("range"), metadata: "".into() }],
        level: JoinLevel::Basic,
        reason: None,
        random: Uuid::new_v4(),
    }
}

fn commit() -> CommitOffsets {
    use broker_core::service::group::{CommittedOffset, GroupTopic};
    let topic = GroupTopic {
        id: manager_metadata::TopicId::random(),
        name: manager_metadata::TopicName::new("lines").expect("a good name"),
    };
    let offset = CommittedOffset {
        offset: broker_core::record::Offset::ZERO,
        leader_epoch: None,
        metadata: String::new(),
    };
    let topics =
        vec![TopicOffsets { topic, partitions: vec![(manager_metadata::PartitionId::new(0), offset)] }];
    CommitOffsets { group: group(), generation: None, member: None, instance: None, retention: None, topics }
}

fn state(runtime: &GroupRuntime) -> Option<GroupState> {
    let described = runtime.with(|coordinator, _| coordinator.describe(&group())).expect("it coordinates");
    described.map(|described| described.state)
}

#[tokio::test(start_paused = true)]
async fn sessions_end_without_any_request() {
    let runtime = start(Ok(()));
    runtime.join(consumer()).await.expect("joins");
    tokio::time::sleep(Duration::from_secs(9)).await;
    assert_eq!(state(&runtime), Some(GroupState::CompletingRebalance));
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(state(&runtime), Some(GroupState::Empty));
}

#[tokio::test(start_paused = true)]
async fn a_commit_ends_with_the_outcome_of_its_entry() {
    let begun = Instant::now();
    assert_eq!(start(Ok(())).commit_offsets(commit()).await, Ok(()));
    assert_eq!(begun.elapsed(), Duration::from_secs(1));
    let failed = start(Err(NotReplicated::TimedOut)).commit_offsets(commit()).await;
    assert_eq!(failed, Err(GroupError::Unavailable));
}

#[tokio::test(start_paused = true)]
async fn a_log_that_takes_nothing_cannot_fill_the_memory() {
    struct StuckLog;
    impl Log<GroupStore> for StuckLog {
        async fn replicate(&self, _: Entry) -> Replicating<Applied> {
            std::future::pending().await
        }
    }
    let runtime = GroupRuntime::start(Settings::dev(), epoch(), &GroupStore::default(), StuckLog);
    // The log holds one more, which it does not take.
    for _ in 0..=COMMANDS_MAX {
        let waits = tokio::time::timeout(Duration::from_secs(1), runtime.commit_offsets(commit())).await;
        assert!(waits.is_err(), "{waits:?}");
    }
    assert_eq!(runtime.commit_offsets(commit()).await, Err(GroupError::Unavailable));
}

#[tokio::test(start_paused = true)]
async fn after_it_has_resigned_no_request_waits() {
    let runtime = start(Ok(()));
    let waiting = tokio::spawn({
        let runtime = runtime.clone();
        async move { runtime.commit_offsets(commit()).await }
    });
    tokio::time::sleep(Duration::from_millis(500)).await;
    runtime.resign();
    assert_eq!(waiting.await.expect("no panic"), Err(GroupError::NotCoordinator));
    assert_eq!(runtime.join(consumer()).await, Err(GroupError::NotCoordinator));
    assert_eq!(runtime.with(|_, _| ()), Err(CoordinatorError::NotCoordinator));
}
