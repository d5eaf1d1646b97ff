//! One client cannot stop the others: its shares of the memory and of the connections. In memory and with virtual time.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use broker_core::testing::sample::{self, Sample};
use flotilla_ops::identity::Identity;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    FetchRequest, MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use manager_metadata::access::{AccessChange, Mechanism, UserName};
use manager_metadata::auth::scram::{DEFAULT_ITERATIONS, SaltedPassword};
use tokio::io::{AsyncWriteExt, DuplexStream};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::Client;
use crate::Limits;
use crate::apis::SERVED;
use crate::clients::Clients;
use crate::connection::{Closed, is_deleted, serve};
use crate::context::ServerContext;
use crate::session::Session;
use crate::testing::broker::{Commits, FakeBroker};
use crate::wire::text;

/// Long enough for the broker to name an offender, and shorter than any timeout.
const SETTLED: Duration = Duration::from_secs(3);

struct Port {
    context: Arc<ServerContext>,
    clients: Arc<Clients>,
}

struct Connection {
    client: Client<DuplexStream>,
    served: JoinHandle<Closed>,
}

impl Port {
    /// A broker with 20 MB of records, and a sixteenth of the usual memory.
    fn new() -> Self {
        let broker = FakeBroker::with_lines(Commits::AtOnce);
        let batch =
            sample::batch(&Sample { value: vec![7; 500_000], timestamps: vec![1], ..Sample::default() });
        for _ in 0..40 {
            broker.lines(0).append(batch.clone(), 3);
        }
        broker.lines(0).commit();
        let limits = Limits {
            max_request_bytes: 6 << 20,
            max_elements: 5_000,
            all_in_flight_bytes: 64 << 20,
            all_fetched_bytes: 16 << 20,
            all_listed_bytes: 16 << 20,
            ..Limits::default()
        };
        let context = Arc::new(ServerContext::new(broker, SERVED, limits));
        let clients = Clients::new(context.limits.connections, context.shares());
        Self { context, clients }
    }

    /// Connects from 10.0.0.`host`, with the certificate of `user` if there is one.
    fn connect(&self, host: u8, user: Option<&str>) -> Connection {
        let peer = SocketAddr::from(([10, 0, 0, host], 1));
        let (slot, _) = self.clients.admit(peer).expect("there is room");
        let owner = user.map(Identity::named);
        let session = Session::new(peer, peer)
            .with_encryption(true)
            .with_certificate(owner, &Default::default())
            .with_slot(slot);
        let (stream, server) = tokio::io::duplex(4096);
        let (read, write) = tokio::io::split(server);
        let served = serve(self.context.clone(), Arc::new(session), read, write, CancellationToken::new());
        Connection { client: Client { stream, next_id: 1 }, served: tokio::spawn(served) }
    }

    async fn set_password(&self, user: &str, password: Option<&str>) {
        let (mechanism, salt) = (Mechanism::ScramSha256, b"the salt of a user");
        let credential = password.map(|password| {
            let salted = SaltedPassword::new(mechanism, password, salt, DEFAULT_ITERATIONS);
            salted.credential(salt.to_vec(), DEFAULT_ITERATIONS.get()).unwrap()
        });
        self.change(AccessChange::Password { user: UserName::new(user).unwrap(), mechanism, credential })
            .await;
    }

    async fn require_logins(&self) {
        self.change(AccessChange::Superuser { user: UserName::new("root").unwrap(), is_superuser: true })
            .await;
        self.change(AccessChange::Required(true)).await;
    }

    async fn change(&self, change: AccessChange) {
        self.context.backend.change_access(change, Duration::ZERO).await.unwrap();
    }

    async fn log_in(&self, user: &str) -> Connection {
        let mut connection = self.connect(1, None);
        connection.client.call(1, &SaslHandshakeRequest::default().with_mechanism(text("PLAIN"))).await;
        let message = SaslAuthenticateRequest::default().with_auth_bytes(format!("\0{user}\0secret").into());
        assert_eq!(connection.client.call(2, &message).await.error_code, 0);
        connection
    }

    fn offenders(&self) -> Vec<String> {
        self.clients.offenders().iter().map(|it| format!("{} {}", it.client, it.resource)).collect()
    }
}

impl Connection {
    async fn leave_fetches_unread(mut self) -> Self {
        for _ in 0..8 {
            self.client.send(11, &fetch(i32::MAX)).await;
        }
        self
    }

    /// Fetches 1 MiB, and returns how long that took.
    async fn consume(&mut self) -> Duration {
        let begun = Instant::now();
        let response = self.client.call(11, &fetch(1 << 20)).await;
        assert!(response.responses[0].partitions[0].records.as_ref().unwrap().len() > 1_000_000);
        begun.elapsed()
    }
}

fn fetch(max_bytes: i32) -> FetchRequest {
    let partition = FetchPartition::default().with_partition_max_bytes(max_bytes);
    let topic = FetchTopic::default().with_topic(text("lines").into()).with_partitions(vec![partition]);
    FetchRequest::default().with_replica_id((-1).into()).with_max_bytes(max_bytes).with_topics(vec![topic])
}

fn metadata(topics: usize, name_bytes: usize) -> MetadataRequest {
    let topic = |n| MetadataRequestTopic::default().with_name(Some(text(format!("{n:0name_bytes$}")).into()));
    let topics = Some((0..topics).map(topic).collect());
    MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(false)
}

#[tokio::test(start_paused = true)]
async fn unread_fetches_of_one_user_from_many_addresses_do_not_delay_another() {
    let (port, mut unread) = (Port::new(), Vec::new());
    for host in 0..64 {
        unread.push(port.connect(host, Some("ann")).leave_fetches_unread().await);
    }
    sleep(SETTLED).await;
    assert_eq!(port.connect(1, Some("bob")).consume().await, Duration::ZERO);
    assert_eq!(port.offenders(), ["User:ann kafka_fetched"]);
    drop(unread);
    sleep(SETTLED).await;
    assert_eq!(port.offenders(), [""; 0]);
    assert!(port.context.queues().iter().all(|queue| queue.length == 0));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_holds_most_of_its_share_is_named_although_none_of_its_requests_waits() {
    let port = Port::new();
    let _first = port.connect(1, Some("ann")).leave_fetches_unread().await;
    sleep(SETTLED).await;
    assert_eq!(port.offenders(), [""; 0], "one consumer that pauses is ordinary");
    let _second = port.connect(1, Some("ann")).leave_fetches_unread().await;
    sleep(SETTLED).await;
    assert_eq!(port.offenders(), ["User:ann kafka_fetched"]);
}

#[tokio::test(start_paused = true)]
async fn a_connection_uses_the_share_of_its_address_until_it_logs_in() {
    let (port, mut unread) = (Port::new(), Vec::new());
    port.set_password("bob", Some("secret")).await;
    for _ in 0..64 {
        unread.push(port.connect(1, None).leave_fetches_unread().await);
    }
    sleep(SETTLED).await;
    assert_eq!(port.connect(2, None).consume().await, Duration::ZERO);
    assert_eq!(port.log_in("bob").await.consume().await, Duration::ZERO);
    assert_eq!(port.offenders(), ["10.0.0.1 kafka_fetched"]);
}

#[tokio::test(start_paused = true)]
async fn when_many_clients_fill_the_memory_those_that_do_not_read_are_closed() {
    let (port, mut unread) = (Port::new(), Vec::new());
    for host in 1..=20 {
        unread.push(port.connect(host, None).leave_fetches_unread().await);
    }
    sleep(Duration::from_millis(1)).await;
    let mut consumer = port.connect(0, None);
    consumer.client.call(11, &fetch(1 << 20)).await;
    let first = unread.swap_remove(0);
    assert!(matches!(first.served.await.unwrap(), Closed::SlowReader));
}

#[tokio::test(start_paused = true)]
async fn half_sent_requests_leave_room_for_the_largest_request_of_another_client() {
    let port = Port::new();
    for _ in 0..32 {
        let mut stream = port.connect(1, Some("ann")).client.stream;
        tokio::spawn(async move {
            let _ = stream.write_all(&[&(6_i32 << 20).to_be_bytes(), &vec![0; 3 << 20][..]].concat()).await;
            std::future::pending::<()>().await;
        });
    }
    sleep(SETTLED).await;
    let begun = Instant::now();
    assert_eq!(port.connect(1, Some("bob")).client.call(9, &metadata(200, 31_000)).await.topics.len(), 200);
    assert_eq!(begun.elapsed(), Duration::ZERO);
    assert_eq!(port.offenders(), ["User:ann kafka_requests"]);
}

#[tokio::test(start_paused = true)]
async fn unread_metadata_does_not_delay_that_of_another_client() {
    let (port, request, mut unread) = (Port::new(), metadata(4_000, 8), Vec::new());
    for _ in 0..16 {
        let mut connection = port.connect(1, Some("ann"));
        connection.client.send(9, &request).await;
        unread.push(connection);
    }
    sleep(SETTLED).await;
    let begun = Instant::now();
    assert_eq!(port.connect(1, Some("bob")).client.call(9, &request).await.topics.len(), 4_000);
    assert_eq!(begun.elapsed(), Duration::ZERO);
    assert_eq!(port.offenders(), ["User:ann kafka_elements"]);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_was_served_without_a_login_is_closed_once_logins_are_required() {
    let port = Port::new();
    let mut connection = port.connect(1, None);
    connection.consume().await;
    port.require_logins().await;
    assert!(matches!(connection.served.await.unwrap(), Closed::LateLogin));
}

#[tokio::test(start_paused = true)]
async fn a_user_that_is_deleted_and_created_again_loses_its_earlier_connections() {
    let port = Port::new();
    port.set_password("ann", Some("secret")).await;
    port.require_logins().await;
    let mut earlier = port.log_in("ann").await;
    port.set_password("ann", None).await;
    port.clients.revoke(|user| is_deleted(&port.context.backend.access(), user));
    port.set_password("ann", Some("secret")).await;
    let mut later = port.log_in("ann").await;
    // A new handshake proves nothing.
    earlier.client.call(1, &SaslHandshakeRequest::default().with_mechanism(text("PLAIN"))).await;
    assert!(matches!(earlier.served.await.unwrap(), Closed::DeletedUser));
    sleep(2 * port.context.limits.login).await;
    later.client.call(9, &metadata(1, 1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_shorter_idle_time_applies_to_open_connections_and_counts_from_their_last_response() {
    let (port, idle) = (Port::new(), Duration::from_secs(25));
    let (silent, mut waiting) = (port.connect(1, None), port.connect(2, None));
    let begun = Instant::now();
    sleep(SETTLED).await;
    port.context.configs.set_idle(idle);
    let mut request = fetch(1).with_max_wait_ms(15_000).with_min_bytes(1);
    request.topics[0].partitions[0].partition = 1;
    waiting.client.call(11, &request).await;
    let answered = Instant::now();
    for (connection, since) in [(silent, begun), (waiting, answered)] {
        assert!(matches!(connection.served.await.unwrap(), Closed::Idle(_)));
        assert_eq!(since.elapsed(), idle);
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_with_more_elements_than_the_memory_allows_closes_its_connection() {
    let mut connection = Port::new().connect(1, None);
    assert_eq!(connection.client.call(9, &metadata(5_000, 8)).await.topics.len(), 5_000);
    connection.client.send(9, &metadata(5_001, 8)).await;
    let closed = connection.served.await.unwrap().to_string();
    assert_eq!(closed, "a request has 5001 elements, but this broker's memory allows at most 5000");
}
