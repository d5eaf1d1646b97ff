//! Fetching from followers (KIP-392). In memory and with virtual time.

use std::sync::Arc;
use std::time::Duration;

use broker_core::record::Offset;
use broker_core::service::{Leadership, Partitions, Security};
use broker_core::testing::sample::{Sample, batch};
use flotilla_ops::metrics::MetricsText;
use kafka_protocol::messages::alter_client_quotas_request::{
    AlterClientQuotasRequest, EntityData, EntryData, OpData,
};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use kafka_protocol::messages::fetch_response::FetchResponse;
use manager_metadata::access::{AccessChange, UserName};
use tokio::io::DuplexStream;
use tokio::time::{Instant, advance};
use tokio_util::sync::CancellationToken;

use super::Client;
use crate::Limits;
use crate::apis::SERVED;
use crate::connection::serve;
use crate::context::ServerContext;
use crate::session::Session;
use crate::testing::broker::{Commits, FakeBroker, FakePartition, broker};
use crate::wire::text;

const VERSION: i16 = 12;
const OUT_OF_RANGE: i16 = 1;
const NOT_LEADER: i16 = 6;
const DENIED: i16 = 29;
const FENCED_EPOCH: i16 = 74;
const FOLLOWS: Leadership = Leadership::Elsewhere { leader: Some(broker(2)) };
const SECOND: Duration = Duration::from_secs(1);

/// The answer for a partition.
#[derive(Debug, PartialEq)]
enum Got {
    /// Records, and the high watermark.
    Records(i64),
    /// No records, and the high watermark.
    Nothing(i64),
    SentTo(i32),
    Error(i16),
    /// NOT_LEADER_OR_FOLLOWER, with a preferred replica.
    SentBackTo(i32),
}

fn got(response: &FetchResponse) -> Option<Got> {
    let it = &response.responses.first()?.partitions[0];
    let has_records = !it.records.as_ref().expect("never null").is_empty();
    Some(match (it.error_code, it.preferred_read_replica.0, has_records) {
        (0, -1, true) => Got::Records(it.high_watermark),
        (0, -1, false) => Got::Nothing(it.high_watermark),
        (0, replica, false) => Got::SentTo(replica),
        (error, -1, false) => Got::Error(error),
        (NOT_LEADER, replica, false) => Got::SentBackTo(replica),
        _ => panic!("{it:?}"),
    })
}

/// A broker in the rack `here` whose partition has two records, and a connection of the user ann.
struct Scene {
    backend: Arc<FakeBroker>,
    context: Arc<ServerContext>,
    partition: FakePartition,
    client: Client<DuplexStream>,
    session: (i32, i32),
}

fn request(rack: &str, offset: i64) -> FetchRequest {
    let partition = FetchPartition::default().with_fetch_offset(offset).with_current_leader_epoch(3);
    let partitions = vec![partition.with_partition_max_bytes(1 << 20)];
    let topic = FetchTopic::default().with_topic(text("lines").into()).with_partitions(partitions);
    let request = FetchRequest::default().with_min_bytes(1).with_max_bytes(1 << 20).with_max_wait_ms(400);
    request.with_topics(vec![topic]).with_rack_id(text(rack))
}

impl Scene {
    fn leader() -> Self {
        let backend = FakeBroker::with_lines(Commits::AtOnce);
        let context = Arc::new(ServerContext::new(backend.clone(), SERVED, Limits::default()));
        let address = ([127, 0, 0, 1], 9092).into();
        let session = Arc::new(Session::new(address, address));
        session.log_in(UserName::new("ann").expect("a name"));
        let (stream, server) = tokio::io::duplex(1 << 20);
        let (read, write) = tokio::io::split(server);
        tokio::spawn(serve(context.clone(), session, read, write, CancellationToken::new()));
        let (partition, client) = (backend.lines(0), Client { stream, next_id: 1 });
        let scene = Self { backend, context, partition, client, session: (0, 0) };
        scene.produce();
        scene.produce();
        scene
    }

    fn follower() -> Self {
        let scene = Self::leader();
        scene.partition.lead(FOLLOWS);
        scene
    }

    fn produce(&self) {
        self.partition.append(batch(&Sample { timestamps: vec![5], ..Sample::default() }), 3);
        self.partition.commit();
    }

    async fn call(&mut self, request: FetchRequest) -> Got {
        got(&self.client.call(VERSION, &request).await).expect("a full response has each partition")
    }

    async fn fetch(&mut self, rack: &str, offset: i64) -> Got {
        self.call(request(rack, offset)).await
    }

    /// The next request of a session. Without an offset, it does not name the partition.
    async fn in_session(&mut self, rack: &str, offset: Option<i64>) -> Option<Got> {
        let (id, epoch) = self.session;
        let mut request = request(rack, offset.unwrap_or(0)).with_session_id(id).with_session_epoch(epoch);
        request.topics.retain(|_| offset.is_some());
        let response = self.client.call(VERSION, &request).await;
        assert_ne!(response.session_id, 0);
        self.session = (response.session_id, epoch + 1);
        got(&response)
    }

    /// Lets a request wait at this offset, and does something meanwhile. Returns how many whole seconds the answer took.
    async fn waiting(&mut self, offset: i64, meanwhile: impl FnOnce(&Self)) -> (Got, u64) {
        let begun = Instant::now();
        self.client.send(VERSION, &request("here", offset).with_max_wait_ms(10_000)).await;
        self.partition.one_more_waits().await;
        meanwhile(self);
        let (_, response) = self.client.receive::<FetchRequest>(VERSION).await;
        (got(&response).expect("the partition"), begun.elapsed().as_secs())
    }

    fn metric(&self, name: &str) -> u64 {
        let mut page = MetricsText::default();
        self.context.request_metrics.traffic.add_totals(&mut page);
        let value = page.as_str().lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
        value.expect("a counter")
    }
}

#[tokio::test(start_paused = true)]
async fn the_leader_names_a_follower_in_the_rack_at_once_and_reads_nothing() {
    for offset in [0, 2] {
        let (mut scene, begun) = (Scene::leader(), Instant::now());
        assert_eq!(scene.fetch("there", offset).await, Got::SentTo(2));
        assert_eq!((begun.elapsed(), scene.partition.reads()), (Duration::ZERO, 0));
        assert_eq!(scene.metric("flotilla_follower_redirects_total"), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn the_leader_serves_all_others_itself() {
    let mut scene = Scene::leader();
    for rack in ["", "here", "nowhere"] {
        assert_eq!(scene.fetch(rack, 0).await, Got::Records(2), "{rack}");
    }
    scene.partition.spoil_follower();
    assert_eq!(scene.fetch("there", 0).await, Got::Records(2));
    assert_eq!(scene.metric("flotilla_follower_redirects_total"), 0);
    assert_eq!(scene.metric("flotilla_follower_fetched_bytes_total"), 0);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_comes_back_without_records_stays_with_the_leader_for_a_while() {
    let mut scene = Scene::leader();
    assert_eq!(scene.fetch("there", 0).await, Got::SentTo(2));
    assert_eq!(scene.fetch("there", 0).await, Got::Records(2));
    advance(4 * SECOND).await;
    assert_eq!(scene.fetch("there", 1).await, Got::Records(2));
    advance(SECOND).await;
    assert_eq!(scene.fetch("there", 1).await, Got::SentTo(2));
    assert_eq!(scene.fetch("there", 2).await, Got::SentTo(2), "the follower has served it");
    advance(120 * SECOND).await;
    assert_eq!(scene.fetch("there", 2).await, Got::SentTo(2), "an idle consumer's redirect has aged");
}

#[tokio::test(start_paused = true)]
async fn without_memory_for_its_routes_a_consumer_stays_with_the_leader() {
    let mut scene = Scene::leader();
    let _all: Vec<_> = (0..32).rev().map(|bit| scene.context.responses.redirect(1 << bit)).collect();
    assert_eq!(scene.fetch("there", 0).await, Got::Records(2));
}

/// The Java client forgets a partition only with its next request to that broker, which may be the one after its return.
#[tokio::test(start_paused = true)]
async fn a_session_serves_a_partition_that_comes_back_without_being_named() {
    let mut scene = Scene::leader();
    assert_eq!(scene.in_session("there", Some(0)).await, Some(Got::SentTo(2)));
    assert_eq!(scene.in_session("there", None).await, Some(Got::Records(2)));
}

#[tokio::test(start_paused = true)]
async fn a_follower_serves_only_consumers_in_its_rack() {
    let mut scene = Scene::follower();
    for rack in ["", "nowhere", "", "nowhere", "there"] {
        assert_eq!(scene.fetch(rack, 0).await, Got::Error(NOT_LEADER), "{rack}");
    }
    assert_eq!(scene.fetch("here", 0).await, Got::Records(2));
    let size = scene.partition.batches().concat().len() as u64;
    assert_eq!(scene.metric("flotilla_follower_fetched_bytes_total"), size);
    assert_eq!(scene.waiting(2, Scene::produce).await, (Got::Records(3), 0));
    assert_eq!(scene.waiting(3, |_| ()).await, (Got::Nothing(3), 10));
}

#[tokio::test(start_paused = true)]
async fn read_committed_ends_at_the_last_stable_offset_of_the_follower() {
    let mut scene = Scene::follower();
    scene.partition.hold_from(Offset::new(1));
    let committed = |offset| request("here", offset).with_isolation_level(1);
    let response = scene.client.call(VERSION, &committed(0)).await;
    let partition = &response.responses[0].partitions[0];
    assert_eq!(partition.last_stable_offset, 1);
    assert_eq!(partition.records.as_ref(), scene.partition.batches().first());
    assert_eq!(scene.call(committed(1)).await, Got::Nothing(2));
    assert_eq!(scene.call(committed(2)).await, Got::Nothing(-1), "the leader knows of the marker already");
}

#[tokio::test(start_paused = true)]
async fn an_offset_above_the_commit_of_a_follower_waits_and_gets_no_lower_high_watermark() {
    let mut scene = Scene::follower();
    assert_eq!(scene.in_session("here", Some(3)).await, Some(Got::Nothing(-1)));
    scene.produce();
    assert_eq!(scene.in_session("here", None).await, Some(Got::Nothing(3)));
    let twice = |scene: &Scene| (0..2).for_each(|_| scene.produce());
    assert_eq!(scene.waiting(4, twice).await, (Got::Records(5), 0));
}

#[tokio::test(start_paused = true)]
async fn only_the_leader_says_that_an_offset_is_out_of_range() {
    for offset in [-1, 0, 99] {
        let (mut leader, mut follower) = (Scene::leader(), Scene::leader());
        for scene in [&leader, &follower] {
            scene.backend.delete_records("lines", 0, Some(Offset::new(1)), SECOND).await.expect("it leads");
        }
        follower.partition.lead(FOLLOWS);
        let patient = request("here", offset).with_max_wait_ms(10_000);
        assert_eq!(follower.call(patient).await, Got::Error(NOT_LEADER), "{offset}");
        assert_eq!(leader.fetch("there", offset).await, Got::Error(OUT_OF_RANGE), "{offset}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_offset_that_never_comes_is_sent_back_also_if_no_request_waits_long() {
    let mut scene = Scene::follower();
    for _ in 0..2 {
        assert_eq!(scene.fetch("here", 99).await, Got::Nothing(-1));
    }
    assert_eq!(scene.fetch("here", 99).await, Got::Error(NOT_LEADER));
    assert_eq!(scene.fetch("here", 99).await, Got::SentBackTo(2));
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_cannot_go_on_sends_a_waiting_consumer_back() {
    type Fault = fn(&Scene);
    let faults: [(Fault, u64); 4] = [
        (|scene| scene.partition.lead(Leadership::Elsewhere { leader: None }), 0),
        (|scene| scene.partition.delete(), 0),
        (|scene| scene.partition.spoil_follower(), 1),
        (
            |scene| {
                scene.partition.damage();
                scene.produce();
            },
            0,
        ),
    ];
    for (fault, seconds) in faults {
        assert_eq!(Scene::follower().waiting(2, fault).await, (Got::Error(NOT_LEADER), seconds));
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_partition_of_a_session_is_sent_back_too() {
    let mut scene = Scene::follower();
    assert_eq!(scene.in_session("here", Some(2)).await, Some(Got::Nothing(2)));
    advance(SECOND).await;
    assert_eq!(scene.in_session("here", None).await, None);
    scene.partition.spoil_follower();
    advance(SECOND).await;
    assert_eq!(scene.in_session("here", None).await, Some(Got::Error(NOT_LEADER)));
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_stays_after_a_refusal_is_told_the_leader() {
    let mut scene = Scene::follower();
    scene.partition.damage();
    for _ in 0..2 {
        assert_eq!(scene.fetch("here", 0).await, Got::Error(NOT_LEADER));
        assert_eq!(scene.fetch("here", 0).await, Got::SentBackTo(2));
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_checks_the_leader_epoch() {
    let mut scene = Scene::follower();
    for (epoch, answer) in [(-1, Got::Records(2)), (2, Got::Error(FENCED_EPOCH)), (4, Got::Error(NOT_LEADER))]
    {
        let mut request = request("here", 0);
        request.topics[0].partitions[0].current_leader_epoch = epoch;
        assert_eq!(scene.call(request).await, answer);
    }
}

#[tokio::test(start_paused = true)]
async fn acls_apply_on_a_follower_and_before_a_redirect() {
    for (mut scene, rack) in [(Scene::follower(), "here"), (Scene::leader(), "there")] {
        let root = UserName::new("root").expect("a name");
        for change in
            [AccessChange::Superuser { user: root, is_superuser: true }, AccessChange::Required(true)]
        {
            scene.backend.change_access(change, SECOND).await.expect("it is valid");
        }
        assert_eq!(scene.fetch(rack, 0).await, Got::Error(DENIED));
    }
}

#[tokio::test(start_paused = true)]
async fn quotas_apply_on_a_follower() {
    let mut scene = Scene::follower();
    scene.partition.append(batch(&Sample { value: vec![7; 20_000], ..Sample::default() }), 3);
    scene.partition.commit();
    let entity = EntityData::default().with_entity_type(text("user")).with_entity_name(None);
    let rate = OpData::default().with_key(text("consumer_byte_rate")).with_value(1000.0);
    let entries = vec![EntryData::default().with_entity(vec![entity]).with_ops(vec![rate])];
    scene.client.call(1, &AlterClientQuotasRequest::default().with_entries(entries)).await;
    assert!(scene.client.call(VERSION, &request("here", 2)).await.throttle_time_ms > 0);
}
