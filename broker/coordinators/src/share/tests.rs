//! The coordinator with real metadata, and with managers and elections that the test controls.

use core::time::Duration;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use broker_core::record::LeaderEpoch;
use broker_core::service::group::{ClientInfo, GroupError, GroupName, GroupState, GroupType, MemberId};
use broker_core::service::share::{ShareHeartbeat, ShareMembership};
use manager_metadata::configs::{ConfigChange, ConfigResource};
use manager_metadata::groups::StartAt;
use manager_metadata::groups::{GroupChange, GroupRefused, OffsetReset};
use manager_metadata::testing::{create, delete, registration, replicas, topic_id};
use manager_metadata::{BrokerRegistration, Command, FeatureLevel, Metadata, PartitionId, Response};
use raft_core::NodeId;
use tokio::time::{Instant, advance, sleep};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

struct Broker {
    coordinator: ShareCoordinator,
    metadata: Mutex<Metadata>,
    /// The leader epoch, and since when it lasts.
    tenure: Mutex<(i32, Instant)>,
    has_managers: AtomicBool,
    has_dead_letters: AtomicBool,
    /// How many changes were sent to the managers.
    changes: AtomicUsize,
}

#[async_trait]
impl Cluster for Broker {
    fn metadata(&self) -> Arc<Metadata> {
        Arc::new(self.metadata.lock().unwrap().clone())
    }

    fn tenure(&self, group: &GroupName) -> Result<Tenure, GroupError> {
        let (epoch, since) = *self.tenure.lock().unwrap();
        let tenure = Tenure { epoch: LeaderEpoch::from_wire(epoch).unwrap(), age: since.elapsed() };
        if group.as_str() == "elsewhere" { Err(GroupError::NotCoordinator) } else { Ok(tenure) }
    }

    async fn confirm(&self, group: &GroupName, _: Duration) -> Result<(), GroupError> {
        self.tenure(group)?;
        if self.has_managers.load(SeqCst) { Ok(()) } else { Err(GroupError::Unavailable) }
    }

    async fn check_name(&self, group: &GroupName) -> Result<(), GroupError> {
        if group.as_str() == "classic" { Err(GroupError::OtherType(GroupType::Classic)) } else { Ok(()) }
    }

    async fn check_dead_letters(&self, _: &GroupName, _: &GroupChange) -> Result<(), GroupError> {
        if self.has_dead_letters.load(SeqCst) {
            Err(GroupError::InvalidRequest("letters".to_owned()))
        } else {
            Ok(())
        }
    }

    async fn change(
        &self,
        group: &GroupName,
        change: GroupChange,
        _: Duration,
    ) -> Option<Result<(), GroupRefused>> {
        self.changes.fetch_add(1, SeqCst);
        sleep(Duration::from_millis(10)).await;
        self.has_managers.load(SeqCst).then(|| self.change_group(group.as_str(), change))
    }
}

impl Broker {
    /// With the topics `jobs` (id 1, two partitions) and `mails` (id 2, one partition).
    fn new() -> Self {
        let broker = Self {
            coordinator: ShareCoordinator::default(),
            metadata: Mutex::default(),
            tenure: Mutex::new((1, Instant::now())),
            has_managers: AtomicBool::new(true),
            has_dead_letters: AtomicBool::new(false),
            changes: AtomicUsize::new(0),
        };
        let (manager, knows) = (NodeId::new(101), FeatureLevel::NEWEST);
        broker.apply(Command::RegisterManager { manager, knows });
        broker.apply(Command::RegisterBroker(BrokerRegistration { knows, ..registration(1) }));
        broker.apply(Command::RaiseLevel { to: knows, managers: vec![manager] });
        broker.apply(create("jobs", 1, &[&[1], &[1]]));
        broker.apply(create("mails", 2, &[&[1]]));
        broker
    }

    fn apply(&self, command: Command) -> Response {
        let mut metadata = self.metadata.lock().unwrap();
        let at = metadata.changed_at().next();
        metadata.apply(at, command)
    }

    fn change_group(&self, name: &str, change: GroupChange) -> Result<(), GroupRefused> {
        match self.apply(Command::ChangeGroup { name: name.to_owned(), change }) {
            Response::ChangeGroup(changed) => changed,
            other => panic!("{other:?}"),
        }
    }

    fn set(&self, config: &str, value: &str) {
        let changes = vec![ConfigChange::set(config, value)];
        self.apply(Command::AlterConfigs { resource: ConfigResource::Broker(None), changes });
    }

    fn elect(&self) {
        let mut tenure = self.tenure.lock().unwrap();
        *tenure = (tenure.0 + 1, Instant::now());
    }

    async fn send(&self, request: ShareHeartbeat) -> Result<ShareMembership, GroupError> {
        self.coordinator.heartbeat(self, request).await
    }

    async fn join(&self, member: &str, topics: &[&str]) -> ShareMembership {
        self.send(full(member, ShareHeartbeat::JOIN, topics)).await.unwrap()
    }

    async fn beat(&self, member: &str, epoch: i32) -> Result<ShareMembership, GroupError> {
        self.send(ShareHeartbeat { topics: None, ..full(member, epoch, &[]) }).await
    }

    fn members(&self) -> Vec<String> {
        let members = self.coordinator.describe(self, &GroupName::new("g")).unwrap().members;
        members.iter().map(|member| member.member.to_string()).collect()
    }

    async fn change_empty(&self, change: GroupChange) -> Result<(), GroupError> {
        self.coordinator.change_empty(self, &GroupName::new("g"), change).await
    }
}

fn full(member: &str, epoch: i32, topics: &[&str]) -> ShareHeartbeat {
    ShareHeartbeat {
        prefers_earliest: false,
        group: GroupName::new("g"),
        member: MemberId::new(member),
        epoch,
        rack: None,
        topics: Some(topics.iter().map(ToString::to_string).collect()),
        client: ClientInfo::default(),
    }
}

fn join_of(group: &str) -> ShareHeartbeat {
    ShareHeartbeat { group: GroupName::new(group), ..full("a", ShareHeartbeat::JOIN, &["jobs"]) }
}

fn reset() -> GroupChange {
    GroupChange::Reset(vec![OffsetReset { topic: topic_id(1), partition: PartitionId::new(0), offset: 5 }])
}

/// The assignment in an answer, as pairs of a topic's id and a partition.
fn assigned(answer: &ShareMembership) -> Vec<(u128, u32)> {
    let topics = answer.assignment.as_deref().expect("an assignment").iter();
    topics.flat_map(|(id, all)| all.iter().map(|it| (id.as_uuid().as_u128(), it.as_u32()))).collect()
}

#[tokio::test(start_paused = true)]
async fn the_first_heartbeat_creates_the_group_and_gets_its_partitions() {
    let broker = Broker::new();
    let joined = broker.join("a", &["jobs", "later"]).await;
    assert_eq!((assigned(&joined), joined.epoch, joined.interval), (vec![(1, 0), (1, 1)], 1, SECOND));
    assert!(broker.metadata().share_group("g").unwrap().reads(topic_id(1)));
    assert_eq!(broker.beat("a", 1).await, Ok(ShareMembership { assignment: None, ..joined.clone() }));
    assert_eq!(broker.send(full("a", 1, &["later", "jobs"])).await, Ok(joined), "a full request");
    assert_eq!(broker.changes.load(SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn a_member_can_let_a_new_group_start_at_the_first_record() {
    let broker = Broker::new();
    for (group, prefers_earliest, at) in [("g", true, StartAt::Earliest), ("h", false, StartAt::Configured)] {
        broker.send(ShareHeartbeat { prefers_earliest, ..join_of(group) }).await.unwrap();
        let start = broker.metadata().share_group(group).unwrap().start(topic_id(1), PartitionId::new(0));
        assert_eq!(start.map(|start| start.at), Some(at));
    }
}

#[tokio::test(start_paused = true)]
async fn members_divide_the_partitions_and_then_share_them() {
    let broker = Broker::new();
    broker.join("a", &["jobs"]).await;
    assert_eq!(assigned(&broker.join("b", &["jobs"]).await), [(1, 1)]);
    assert_eq!(assigned(&broker.join("c", &["jobs"]).await), [(1, 0)]);
    let a = broker.beat("a", 1).await.unwrap();
    assert_eq!((assigned(&a), a.epoch), (vec![(1, 0)], 3));
    assert_eq!(broker.beat("b", 2).await.unwrap().assignment, None);
    for member in ["b", "c"] {
        assert_eq!(broker.beat(member, ShareHeartbeat::LEAVE).await.unwrap().epoch, ShareHeartbeat::LEAVE);
    }
    assert_eq!(assigned(&broker.beat("a", 3).await.unwrap()), [(1, 0), (1, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_lost_answer_is_repeated_and_other_epochs_are_fenced() {
    let broker = Broker::new();
    broker.join("a", &["jobs"]).await;
    broker.join("b", &["jobs"]).await;
    let lost = broker.beat("a", 1).await.unwrap();
    assert_eq!(broker.beat("a", 1).await, Ok(lost.clone()));
    broker.join("c", &["jobs"]).await;
    assert_eq!(assigned(&broker.beat("a", 1).await.unwrap()), assigned(&lost), "lost again");
    assert_eq!(broker.beat("a", 4).await, Err(GroupError::FencedMemberEpoch));
    assert_eq!(broker.beat("b", 1).await, Err(GroupError::FencedMemberEpoch));
    assert_eq!(assigned(&broker.join("a", &["jobs"]).await), assigned(&lost));
}

#[tokio::test(start_paused = true)]
async fn the_assignment_follows_the_topics() {
    let broker = Broker::new();
    broker.join("a", &["mails", "later"]).await;
    broker.apply(create("other", 3, &[&[1]]));
    assert_eq!(broker.beat("a", 1).await.unwrap().epoch, 1);
    broker.apply(create("later", 4, &[&[1]]));
    assert_eq!(assigned(&broker.beat("a", 1).await.unwrap()), [(2, 0), (4, 0)]);
    let (first, partitions) = (PartitionId::new(1), vec![replicas(&[1])]);
    broker.apply(Command::AddPartitions { topic: topic_id(4), first, partitions });
    broker.apply(delete("mails"));
    broker.apply(create("mails", 5, &[&[1]]));
    assert_eq!(assigned(&broker.beat("a", 2).await.unwrap()), [(4, 0), (4, 1), (5, 0)]);
    assert_eq!(assigned(&broker.send(full("a", 3, &[])).await.unwrap()), []);
}

#[tokio::test(start_paused = true)]
async fn a_silent_member_is_removed_after_the_session_timeout_of_its_group() {
    let broker = Broker::new();
    let timeout = ConfigChange::set("share.session.timeout.ms", "2000");
    broker.change_group("g", GroupChange::Configs(vec![timeout])).unwrap();
    broker.join("a", &["jobs"]).await;
    broker.join("b", &["jobs"]).await;
    advance(SECOND).await;
    broker.beat("a", 1).await.unwrap();
    advance(SECOND).await;
    assert_eq!(assigned(&broker.beat("a", 2).await.unwrap()), [(1, 0), (1, 1)]);
    assert_eq!(broker.send(full("b", 2, &["jobs"])).await, Err(GroupError::UnknownMember));
}

#[tokio::test(start_paused = true)]
async fn a_group_that_exists_needs_no_managers_but_a_new_topic_waits_for_them() {
    let broker = Broker::new();
    broker.join("a", &["jobs"]).await;
    broker.has_managers.store(false, SeqCst);
    assert_eq!(broker.send(join_of("new")).await, Err(GroupError::Unavailable));
    let unknown = ShareHeartbeat { epoch: 5, ..join_of("new") };
    assert_eq!(broker.send(unknown).await, Err(GroupError::Unavailable), "the metadata may be old");
    assert_eq!(assigned(&broker.join("b", &["jobs", "mails"]).await), [(1, 1)]);
    broker.has_managers.store(true, SeqCst);
    assert_eq!(assigned(&broker.beat("b", 2).await.unwrap()), [(1, 1), (2, 0)]);
}

#[tokio::test(start_paused = true)]
async fn a_new_coordinator_adopts_members_from_full_heartbeats_for_one_session() {
    let broker = Broker::new();
    broker.join("a", &["jobs"]).await;
    broker.elect();
    broker.has_managers.store(false, SeqCst);
    assert_eq!(broker.beat("a", 1).await, Err(GroupError::UnknownMember));
    let adopted = broker.send(full("a", 7, &["jobs"])).await.unwrap();
    assert_eq!((assigned(&adopted), adopted.epoch), (vec![(1, 0), (1, 1)], 8));
    assert_eq!(broker.send(full("b", i32::MAX, &["jobs"])).await.unwrap().epoch, 1);
    advance(45 * SECOND).await;
    assert_eq!(broker.send(full("c", 7, &["jobs"])).await, Err(GroupError::UnknownMember));
}

#[tokio::test(start_paused = true)]
async fn only_an_empty_group_is_reset_or_deleted() {
    let broker = Broker::new();
    assert_eq!(broker.change_empty(GroupChange::Delete).await, Err(GroupError::NotFound));
    broker.join("a", &["jobs"]).await;
    for change in [reset(), GroupChange::DeleteOffsets(vec![topic_id(1)]), GroupChange::Delete] {
        assert_eq!(broker.change_empty(change).await, Err(GroupError::NotEmpty));
    }
    broker.beat("a", ShareHeartbeat::LEAVE).await.unwrap();
    let begun = Instant::now();
    let (was_reset, joined) = tokio::join!(biased; broker.change_empty(reset()), broker.send(join_of("g")));
    assert_eq!((was_reset, joined), (Ok(()), Err(GroupError::Unavailable)), "no member joins meanwhile");
    assert!(begun.elapsed() < SECOND, "no other coordinator has known this group");
    assert_eq!(broker.change_empty(GroupChange::Delete).await, Ok(()));
    assert_eq!(broker.beat("a", 1).await, Err(GroupError::NotFound));
    assert_eq!(broker.join("a", &["jobs"]).await.epoch, 1, "a new group");
}

#[tokio::test(start_paused = true)]
async fn a_new_coordinator_waits_for_members_before_it_takes_a_group_for_empty() {
    let broker = Broker::new();
    broker.join("a", &["jobs"]).await;
    broker.elect();
    let returning = async {
        sleep(3 * SECOND).await;
        broker.send(full("a", 1, &["jobs"])).await.unwrap();
    };
    assert_eq!(tokio::join!(broker.change_empty(reset()), returning).0, Err(GroupError::NotEmpty));

    broker.elect();
    assert_eq!(broker.change_empty(reset()).await, Ok(()));

    let slow = ConfigChange::set("share.heartbeat.interval.ms", "15000");
    broker.change_group("g", GroupChange::Configs(vec![slow])).unwrap();
    assert_eq!(broker.change_empty(reset()).await, Err(GroupError::Loading));
}

#[tokio::test(start_paused = true)]
async fn a_refused_heartbeat_creates_no_group() {
    let broker = Broker::new();
    let invalid = [
        join_of(" "),
        join_of(&"x".repeat(256)),
        full("", 0, &["jobs"]),
        full(&"x".repeat(MEMBER_ID_CHARS_MAX + 1), 0, &["jobs"]),
        full("a", -2, &["jobs"]),
        full("a", 0, &[]),
        ShareHeartbeat { rack: Some(String::new()), ..join_of("g") },
    ];
    for request in invalid {
        assert!(
            matches!(broker.send(request.clone()).await, Err(GroupError::InvalidRequest(_))),
            "{request:?}"
        );
    }
    assert_eq!(broker.send(join_of("classic")).await, Err(GroupError::OtherType(GroupType::Classic)));
    assert_eq!(broker.send(join_of("elsewhere")).await, Err(GroupError::NotCoordinator));
    assert_eq!(broker.beat("a", ShareHeartbeat::LEAVE).await, Err(GroupError::NotFound));
    let reset = broker.coordinator.change_empty(&broker, &GroupName::new("classic"), reset()).await;
    assert_eq!(reset, Err(GroupError::OtherType(GroupType::Classic)));
    assert_eq!(broker.changes.load(SeqCst), 0);
}

#[tokio::test(start_paused = true)]
async fn settings_bound_the_members_and_the_groups() {
    let broker = Broker::new();
    for member in 0..300 {
        assert!(!assigned(&broker.join(&member.to_string(), &["jobs"]).await).is_empty());
    }
    broker.set("group.share.max.size", "300");
    assert!(matches!(broker.send(join_of("g")).await, Err(GroupError::Limit(_))));
    broker.join("0", &["jobs"]).await;
    let [members, _] = broker.coordinator.usage(&broker);
    assert_eq!((broker.members().len(), members.used, members.max), (300, 300, 300));

    broker.set("max.metadata.entries", "120");
    for group in 1..120 {
        broker.send(join_of(&group.to_string())).await.unwrap();
    }
    let changes = broker.changes.load(SeqCst);
    let refused = broker.send(join_of("one more")).await;
    assert!(
        matches!(&refused, Err(GroupError::Limit(why)) if why.contains("max.metadata.entries")),
        "{refused:?}"
    );
    assert_eq!(broker.changes.load(SeqCst), changes, "the managers' log is spared");
}

#[tokio::test(start_paused = true)]
async fn the_memory_for_members_is_bounded_and_returns_when_they_expire() {
    let broker = Broker::new();
    let large = |member: usize| ShareHeartbeat {
        rack: Some("x".repeat((64 << 20) / 5)),
        ..full(&member.to_string(), ShareHeartbeat::JOIN, &["jobs"])
    };
    for member in 0..4 {
        broker.send(large(member)).await.unwrap();
    }
    let other = ShareHeartbeat { group: GroupName::new("other"), ..large(4) };
    assert_eq!(broker.send(other.clone()).await, Err(GroupError::Unavailable));
    assert!(broker.coordinator.usage(&broker)[1].problem().is_some(), "although a fifth is free");
    broker.beat("3", 4).await.unwrap();
    advance(45 * SECOND).await;
    broker.send(other).await.unwrap();
    assert_eq!(broker.coordinator.usage(&broker)[1].problem(), None);
}

#[tokio::test(start_paused = true)]
async fn the_list_has_the_groups_of_this_broker_also_those_that_never_had_a_member() {
    let broker = Broker::new();
    broker.join("a", &["jobs"]).await;
    for name in ["elsewhere", "idle"] {
        broker.change_group(name, reset()).unwrap();
    }
    let listed = broker.coordinator.list(&broker, &|_| true).unwrap();
    let listed: Vec<_> = listed.iter().map(|it| (it.group.as_str(), it.group_type, it.state)).collect();
    assert_eq!(
        listed,
        [("g", GroupType::Share, GroupState::Stable), ("idle", GroupType::Share, GroupState::Empty)]
    );
}

#[tokio::test(start_paused = true)]
async fn dead_letters_are_checked_once_the_group_is_known_to_be_empty() {
    let broker = Broker::new();
    broker.join("a", &["jobs"]).await;
    broker.has_dead_letters.store(true, SeqCst);
    assert_eq!(broker.change_empty(reset()).await, Err(GroupError::NotEmpty));

    broker.has_dead_letters.store(false, SeqCst);
    broker.elect();
    let reject = async {
        sleep(SECOND).await;
        broker.has_dead_letters.store(true, SeqCst);
    };
    let (changed, ()) = tokio::join!(broker.change_empty(reset()), reject);
    assert_eq!(changed, Err(GroupError::InvalidRequest("letters".to_owned())));
}
