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

#[tokio::test]
async fn the_response_to_a_new_subscription_has_its_partitions() {
    use broker_core::service::group::{ConsumerHeartbeat, GroupTopic, MemberId, Presence};
    use manager_metadata::{TopicId, TopicName};

    use crate::group::{FixedView, KnownTopic};

    struct FastLog;
    impl Log<GroupStore> for FastLog {
        async fn replicate(&self, _: Entry) -> Replicating<Applied> {
            Box::pin(async { Ok(Applied::Done) })
        }
    }
    let runtime = GroupRuntime::start(Settings::dev(), epoch(), &GroupStore::default(), FastLog);
    let topic = |(name, partitions)| KnownTopic {
        topic: GroupTopic { id: TopicId::random(), name: TopicName::new(name).unwrap() },
        partitions,
    };
    let topics = [("a", 2), ("b", 3), ("c", 4)].map(topic).into();
    let (name, view) = (group(), std::sync::Arc::new(FixedView { topics, ..FixedView::default() }));
    let send = async |member, presence, topics: &[&str]| {
        let request = ConsumerHeartbeat {
            group: group(),
            member: MemberId::new(member),
            instance: None,
            presence,
            client: ClientInfo::default(),
            viewer: None,
            rack: None,
            rebalance_timeout: Some(Duration::from_secs(60)),
            topics: Some(topics.iter().map(ToString::to_string).collect()),
            pattern: None,
            assignor: None,
            owned: None,
        };
        let assign = || runtime.assign(&name, view.clone(), async { None });
        let place = runtime.heartbeat_and_assign(request, assign).await.unwrap().unwrap();
        (place.epoch, place.assignment.map(|partitions| partitions.len()))
    };
    assert_eq!(send("ann", Presence::Joins, &["a"]).await.1, Some(2));
    assert_eq!(runtime.describe_consumers(&name).unwrap().state, GroupState::Stable);
    let (epoch, count) = send("bob", Presence::Joins, &["b"]).await;
    assert_eq!(count, Some(3));
    assert_eq!(send("bob", Presence::Stays(epoch), &["b", "c"]).await.1, Some(7));
    assert_eq!(send("eve", Presence::Joins, &["a"]).await.1, Some(0), "the partitions are not free");
}
