//! Tests the HTTP pages over TCP, with a broker in memory behind them and behind its Kafka port.

mod batch;
mod jobs;
mod limits;
mod records;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use broker_core::record::Offset;
use broker_core::service::{PartitionError, Partitions, Security};
use broker_core::testing::sample::{self, Sample};
use broker_gateway::{Gateway, HttpLimits, Leases, routes, serve};
use broker_kafka::listener::Listener;
use broker_kafka::testing::{Commits, FakeBroker, broker};
use broker_kafka::{Limits, Port};
use flotilla_ops::http::HttpServer;
use manager_metadata::access::{
    AccessChange, AclBinding, Effect, Mechanism, Operation, Pattern, Resource, UserName, Who,
};
use manager_metadata::auth::scram::{DEFAULT_ITERATIONS, SaltedPassword};
use raft_net::Certificates;
use raft_net::security::Authority;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// The longest time that a test waits for an answer.
const DEADLINE: Duration = Duration::from_secs(20);

const LIMITS: HttpLimits = HttpLimits {
    connections: 256,
    watches: 16,
    calls: 8,
    readers: 8,
    body_bytes: 128 << 20,
    listed_bytes: 32 << 20,
    unsent_bytes: 256 << 20,
};

/// An HTTP port, and the Kafka port of the broker in memory.
struct Server {
    http: HttpServer,
    gateway: Arc<Gateway>,
    kafka: SocketAddr,
    broker: Arc<FakeBroker>,
    is_serving: watch::Sender<bool>,
}

impl Server {
    async fn start(broker_in_memory: Arc<FakeBroker>) -> Self {
        Self::start_with(broker_in_memory, None, LIMITS).await
    }

    /// With `certificates`, the Kafka port is encrypted. HTTP is not, which makes the tests short.
    async fn start_with(
        broker_in_memory: Arc<FakeBroker>,
        certificates: Option<Arc<Certificates>>,
        limits: HttpLimits,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let kafka = listener.local_addr().expect("bound");
        let listeners = vec![Listener::new(listener, certificates.clone())];
        let port = Port::new(Limits::default(), broker_in_memory.clone(), None);
        tokio::spawn(port.clone().serve(listeners, CancellationToken::new()));
        let (serving, is_serving) = watch::channel(true);
        let gateway = Arc::new(Gateway::new(
            broker_in_memory.clone(),
            broker(1),
            kafka,
            certificates,
            port,
            is_serving,
            limits,
        ));
        let routes = routes(
            Arc::new(Leases::new(gateway.clone())),
            broker_gateway_admin::routes(gateway.clone()),
            Router::new().route("/large", axum::routing::get(async || vec![b'x'; 16 << 20])),
        );
        let http = serve(
            SocketAddr::from(([127, 0, 0, 1], 0)),
            &gateway,
            routes,
            None,
            vec!["*.allowed.example".parse().expect("a domain")],
        )
        .await
        .expect("a free port");
        Self { http, gateway, kafka, broker: broker_in_memory, is_serving: serving }
    }

    async fn with_lines() -> Self {
        Self::start(FakeBroker::with_lines(Commits::AtOnce)).await
    }

    /// Its pages still reach the Kafka port when clients must log in. `dir` gets the certificates.
    async fn with_certificates(dir: &Path) -> Self {
        let authority = Authority::create(dir).expect("an authority");
        authority.node(broker(1), &[], Duration::from_secs(3600)).expect("a certificate");
        let certificates = Arc::new(Certificates::load(dir, broker(1)).expect("a certificate"));
        Self::start_with(FakeBroker::with_lines(Commits::AtOnce), Some(certificates), LIMITS).await
    }

    /// Connects from this loopback address, and sends the bytes of a request.
    async fn open_from(&self, last: u8, request: &[u8]) -> TcpStream {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.set_recv_buffer_size(4096).expect("a small buffer");
        socket.bind(([127, 0, 0, last], 0).into()).expect("a loopback address");
        let mut stream = socket.connect(self.http.address()).await.expect("connects");
        stream.write_all(request).await.expect("the server reads all of it");
        stream
    }

    /// Sends a request; returns the status and the JSON body.
    async fn send(&self, method: &str, path: &str, body: &str) -> (u16, Value) {
        self.send_as("", method, path, body).await
    }

    /// `login` is a user with a password in base64, or empty.
    async fn send_as(&self, login: &str, method: &str, path: &str, body: &str) -> (u16, Value) {
        let length = body.len();
        let login =
            if login.is_empty() { String::new() } else { format!("Authorization: Basic {login}\r\n") };
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\n{login}Content-Length: {length}\r\n\r\n{body}"
        );
        let mut stream = TcpStream::connect(self.http.address()).await.expect("connects");
        let exchange = async {
            let _ = stream.write_all(request.as_bytes()).await;
            let mut answer = String::new();
            let _ = stream.read_to_string(&mut answer).await;
            answer
        };
        let answer = timeout(DEADLINE, exchange).await.expect("an answer in time");
        let (head, body) = answer.split_once("\r\n\r\n").expect("a whole answer");
        let status = head.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status");
        assert!(body.ends_with('\n'), "{answer}");
        (status, serde_json::from_str(body).unwrap_or_else(|_| panic!("JSON: {body}")))
    }

    async fn get(&self, path: &str) -> (u16, Value) {
        self.send("GET", path, "").await
    }

    async fn post(&self, path: &str, body: &str) -> (u16, Value) {
        self.send("POST", path, body).await
    }

    async fn register(&self, consumer: &str) {
        let body = json!({ "topic": "lines", "consumer": consumer }).to_string();
        assert_eq!(self.post("/consumers", &body).await.0, 201);
    }

    async fn require_logins(&self) {
        let root = UserName::new("root").expect("a name");
        for change in
            [AccessChange::Superuser { user: root, is_superuser: true }, AccessChange::Required(true)]
        {
            self.broker.change_access(change, Duration::ZERO).await.expect("a good change");
        }
    }

    /// The values that a consumer gets, and the positions in their `ack`.
    async fn read(&self, query: &str) -> (Vec<String>, String) {
        let (status, answer) = self.get(&format!("/topics/lines/messages?{query}")).await;
        assert_eq!(status, 200, "{answer}");
        let messages = answer["messages"].as_array().expect("messages").iter();
        let values = messages.map(|message| message["value"].as_str().expect("text").to_owned());
        let positions = answer["ack"].as_str().and_then(|ack| ack.split('@').next());
        (values.collect(), positions.expect("an ack").to_owned())
    }
}

#[tokio::test]
async fn topics_are_created_listed_and_deleted() {
    let server = Server::with_lines().await;
    let orders = json!({ "name": "orders", "partitions": 3, "replicas": 2 });
    assert_eq!(server.post("/topics", &orders.to_string()).await, (201, orders.clone()));
    let (status, again) = server.post("/topics", r#"{"name": "orders"}"#).await;
    assert_eq!((status, &again["error"]), (409, &json!("topic 'orders' already exists")));
    let lines = json!({ "name": "lines", "partitions": 2, "replicas": 2 });
    assert_eq!(server.get("/topics").await, (200, json!({ "topics": [lines, orders] })));
    assert_eq!(server.send("DELETE", "/topics/orders", "").await.0, 200);
    assert_eq!(server.send("DELETE", "/topics/orders", "").await.0, 404);
}

#[tokio::test]
async fn an_answer_that_gets_lost_loses_no_message() {
    let server = Server::with_lines().await;
    server.register("reader").await;
    for (offset, value) in ["a", "b", "c"].iter().enumerate() {
        let written = server.post("/topics/lines/messages?partition=1", value).await;
        assert_eq!(written, (201, json!({ "partition": 1, "offset": offset })));
    }
    let first = server.read("consumer=reader&max=2").await;
    assert_eq!(first, (vec!["a".to_owned(), "b".to_owned()], "1:2".to_owned()));
    assert_eq!(server.read("consumer=reader&max=2").await, first, "the first answer got lost");
    let rest = (vec!["c".to_owned()], "1:3".to_owned());
    assert_eq!(server.read("consumer=reader&ack=1:2").await, rest);
    assert_eq!(server.read("consumer=reader&ack=1:2").await, rest, "so did this one");
    assert_eq!(server.get("/topics/lines/size?consumer=reader").await, (200, json!({ "size": 1 })));
    assert_eq!(server.read("consumer=reader&ack=1:3").await, (vec![], String::new()));
    assert_eq!(
        server.read("consumer=reader&ack=1:2").await.0,
        [""; 0],
        "a late request does not move it back"
    );
    assert_eq!(server.get("/topics/lines/size?consumer=reader").await, (200, json!({ "size": 0 })));
}

#[tokio::test]
async fn groups_are_listed_with_the_records_that_they_have_not_read() {
    let server = Server::with_lines().await;
    server.broker.add_topic(manager_metadata::CONSUMER_OFFSETS, 2);
    assert_eq!(server.get("/groups").await, (200, json!({ "groups": [], "complete": true, "cause": null })));
    for consumer in ["slow", "quick"] {
        server.register(consumer).await;
    }
    for value in ["a", "b", "c"] {
        assert_eq!(server.post("/topics/lines/messages?partition=1", value).await.0, 201);
    }
    server.read("consumer=quick&ack=1:2").await;
    let group = |name, lag| {
        json!({
            "group": name, "group_type": "classic", "state": "Empty", "members": 0, "lag": lag, "records": null,
            "topics": { "lines": lag }, "awaiting_redrive": null, "redrive_position": false,
        })
    };
    assert_eq!(
        server.get("/groups").await,
        (200, json!({ "groups": [group("quick", 1), group("slow", 3)], "complete": true, "cause": null }))
    );
    assert_eq!(
        server.get("/groups?contains=LO").await,
        (200, json!({ "groups": [group("slow", 3)], "complete": true, "cause": null }))
    );
}

#[tokio::test]
async fn each_consumer_reads_every_message() {
    let server = Server::with_lines().await;
    for value in ["a", "b", "c", "d"] {
        assert_eq!(server.post("/topics/lines/messages", value).await.0, 201);
    }
    for consumer in ["one", "two"] {
        server.register(consumer).await;
        let (mut values, ack) = server.read(&format!("consumer={consumer}")).await;
        values.sort();
        assert_eq!((values.concat(), ack), ("abcd".to_owned(), "0:2,1:2".to_owned()));
        server.read(&format!("consumer={consumer}&ack=0:2,1:2")).await;
        server.register(consumer).await;
        assert_eq!(server.read(&format!("consumer={consumer}")).await.0, [""; 0], "it keeps its position");
    }
}

#[tokio::test]
async fn batches_of_kafka_clients_are_read_in_every_codec() {
    let server = Server::with_lines().await;
    server.register("reader").await;
    for attributes in 0..=4 {
        server.broker.lines(0).append(sample::batch(&Sample { attributes, ..Sample::default() }), 3);
    }
    server.broker.lines(0).commit();
    assert_eq!(server.read("consumer=reader").await, (vec!["value".to_owned(); 15], "0:15".to_owned()));
    let (values, ack) = server.read("consumer=reader&ack=0:4&max=1").await;
    assert_eq!((values.len(), ack), (1, "0:5".to_owned()), "the position may lie within a batch");
}

#[tokio::test]
async fn a_consumer_waits_for_the_next_message() {
    let server = Arc::new(Server::with_lines().await);
    server.register("reader").await;
    let partition = server.broker.lines(1);
    let waits = partition.one_more_waits();
    let reading = tokio::spawn({
        let server = server.clone();
        async move { server.read("consumer=reader&wait_ms=15000").await }
    });
    timeout(DEADLINE, waits).await.expect("the request waits");
    assert_eq!(server.post("/topics/lines/messages?partition=1", "late").await.0, 201);
    assert_eq!(reading.await.expect("an answer"), (vec!["late".to_owned()], "1:1".to_owned()));
}

/// A request that waited, and an old `ack`, both skipped the first messages of the new topic.
#[tokio::test]
async fn a_position_in_a_deleted_topic_does_not_count_in_a_new_one_with_its_name() {
    let server = Arc::new(Server::with_lines().await);
    server.register("reader").await;
    server.post("/topics/lines/messages?partition=1", "old").await;
    let (_, answer) = server.get("/topics/lines/messages?consumer=reader").await;
    let query = format!("consumer=reader&ack={}", answer["ack"].as_str().expect("an ack"));
    let old = server.broker.lines(1);
    let waits = old.one_more_waits();
    let waiting = tokio::spawn({
        let (server, path) = (server.clone(), format!("/topics/lines/messages?{query}&wait_ms=15000"));
        async move { server.get(&path).await }
    });
    timeout(DEADLINE, waits).await.expect("the request waits");

    server.broker.add_topic("lines", 2);
    for value in ["a", "b"] {
        server.post("/topics/lines/messages?partition=1", value).await;
    }
    server.register("reader").await;
    old.delete();
    let (status, answer) = waiting.await.expect("an answer");
    assert_eq!(status, 503, "{answer}");
    assert_eq!(server.read(&query).await.0, ["a", "b"]);
}

/// The broker once chose the partition. After the topic had grown, a repeated message went to another one.
#[tokio::test]
async fn a_numbered_message_names_its_producer_and_its_partition() {
    let server = Server::with_lines().await;
    let (status, registered) = server.post("/producers", "").await;
    assert_eq!((status, &registered), (201, &json!({ "producer": 1001 })));
    assert_eq!(server.post("/topics/lines/messages?producer=1001&sequence=0", "x").await.0, 400);
    for sequence in 0..2 {
        let path = format!("/topics/lines/messages?partition=1&producer=1001&sequence={sequence}");
        assert_eq!(server.post(&path, "x").await, (201, json!({ "partition": 1, "offset": sequence })));
    }
    let batch = server.broker.lines(1).batches().pop().expect("a batch");
    let header = broker_core::record::BatchHeader::parse(&batch).expect("a header");
    assert_eq!((header.producer_id, header.producer_epoch, header.base_sequence), (1001, 0, 1));
}

#[tokio::test]
async fn only_a_numbered_message_is_sent_again_after_an_unknown_outcome() {
    let server = Arc::new(Server::start(FakeBroker::with_lines(Commits::Held)).await);
    let post = |path: &'static str| {
        let server = server.clone();
        tokio::spawn(async move { server.post(path, "x").await })
    };
    let plain = post("/topics/lines/messages?partition=0");
    server.broker.until_started(1).await;
    server.broker.fail_one(PartitionError::Unknown);
    let (status, answer) = plain.await.expect("an answer");
    assert_eq!(status, 504);
    assert!(
        answer["error"].as_str().is_some_and(|error| error.contains("may have been written")),
        "{answer}"
    );

    let numbered = post("/topics/lines/messages?partition=0&producer=1&sequence=0");
    server.broker.until_started(2).await;
    server.broker.fail_one(PartitionError::Unknown);
    server.broker.until_started(3).await;
    server.broker.commit_one();
    assert_eq!(numbered.await.expect("an answer").0, 201);
}

#[tokio::test]
async fn a_consumer_continues_at_the_first_message_that_is_left() {
    let server = Server::with_lines().await;
    server.register("reader").await;
    for value in ["a", "b", "c"] {
        server.post("/topics/lines/messages?partition=0", value).await;
    }
    let delete = |before| server.broker.delete_records("lines", 0, before, DEADLINE);
    delete(Some(Offset::new(2))).await.expect("deleted");
    assert_eq!(server.get("/topics/lines/size?consumer=reader").await, (200, json!({ "size": 1 })));
    assert_eq!(server.read("consumer=reader").await, (vec!["c".to_owned()], "0:3".to_owned()));
    delete(None).await.expect("deleted");
    assert_eq!(server.read("consumer=reader&wait_ms=10").await, (vec![], String::new()));
}

#[tokio::test]
async fn errors_say_what_to_do() {
    let server = Server::with_lines().await;
    server.register("reader").await;
    let too_large = "x".repeat(2 << 20);
    let cases = [
        ("GET", "/nothing", "", 404, "no such endpoint"),
        ("PUT", "/topics", "", 405, "GET / lists the endpoints and their methods"),
        ("POST", "/topics", "name=lines", 400, r#"Send JSON such as {"name""#),
        ("POST", "/topics", r#"{"name": "a b"}"#, 400, "' '"),
        ("POST", "/topics/none/messages", "x", 404, "create it with POST /topics"),
        ("POST", "/topics/lines/messages", &too_large, 413, "length limit"),
        ("POST", "/topics/lines/messages?partition=2", "x", 400, "invalid partition '2': use 0 to 1"),
        ("POST", "/topics/lines/messages?producer=1", "x", 400, "use both producer and sequence"),
        ("POST", "/consumers", r#"{"topic": "none"}"#, 404, "create it"),
        ("GET", "/topics/lines/messages", "", 400, "add ?consumer=NAME"),
        ("GET", "/topics/lines/messages?consumer=x", "", 404, "register it with POST /consumers"),
        ("GET", "/topics/lines/messages?consumer=reader&ack=0:1@1f", "", 400, "invalid ack '0:1@1f'"),
        ("GET", "/topics/lines/messages?consumer=reader&ack=5", "", 400, "invalid ack '5'"),
        (
            "GET",
            "/topics/lines/messages?consumer=reader&ack=0:1",
            "",
            400,
            "offset 1 is beyond the end of partition 0",
        ),
        ("GET", "/topics/lines/messages?consumer=reader&ack=7:1", "", 400, "no partition 7"),
    ];
    for (method, path, body, status, message) in cases {
        let (found, answer) = server.send(method, path, body).await;
        assert_eq!(found, status, "{method} {path}: {answer}");
        let error = answer["error"].as_str().expect("a sentence");
        assert!(error.contains(message), "{method} {path}: {error}");
    }
}

/// A request that came while a broker was starting was carried out without a login.
#[tokio::test]
async fn a_request_waits_until_the_broker_knows_whether_clients_must_log_in() {
    let server = Server::with_lines().await;
    server.is_serving.send_replace(false);
    let deleting = server.send("DELETE", "/topics/lines", "");
    let closing = async {
        server.require_logins().await;
        server.is_serving.send_replace(true);
    };
    let (answer, ()) = tokio::join!(deleting, closing);
    assert_eq!(answer.0, 403);
}

/// A stranger held back the body of a request, and wrote a record almost a minute after the cluster was closed.
#[tokio::test]
async fn a_body_that_arrives_after_the_cluster_is_closed_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::with_certificates(dir.path()).await;
    let mut stream = TcpStream::connect(server.http.address()).await.expect("connects");
    let head = "POST /topics/lines/messages HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\n";
    stream.write_all(head.as_bytes()).await.expect("sent");
    // The server asks for the body once it has let the request in.
    let mut asked = [0; "HTTP/1.1 100 Continue\r\n\r\n".len()];
    timeout(DEADLINE, stream.read_exact(&mut asked)).await.expect("in time").expect("an answer");
    assert!(asked.starts_with(b"HTTP/1.1 100"));
    server.require_logins().await;
    stream.write_all(b"a").await.expect("sent");
    let mut answer = String::new();
    timeout(DEADLINE, stream.read_to_string(&mut answer)).await.expect("in time").expect("an answer");
    assert!(answer.starts_with("HTTP/1.1 403"), "{answer}");
}

/// A stranger's request waited for messages, and got those that were written after the cluster was closed.
#[tokio::test]
async fn a_consumer_that_waits_while_the_cluster_is_closed_gets_no_answer() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::with_certificates(dir.path()).await;
    server.register("reader").await;
    server.post("/topics/lines/messages?partition=1", "a").await;
    let waiting = server.get("/topics/lines/messages?consumer=reader&ack=1:1&wait_ms=15000");
    let closing = async {
        // Its `ack` counts once it has passed the first check.
        while server.get("/topics/lines/size?consumer=reader").await.1 != json!({ "size": 0 }) {}
        server.require_logins().await;
        server.broker.lines(0).append(sample::batch(&Sample::default()), 3);
        server.broker.lines(0).commit();
    };
    let (answer, ()) = tokio::join!(waiting, closing);
    assert_eq!(answer.0, 403, "{}", answer.1);
}

/// The queue asks the brokers as a node, which may do everything. So each page must check what its user may do.
#[tokio::test]
async fn once_clients_must_log_in_a_user_does_only_what_it_may() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::with_certificates(dir.path()).await;
    assert_eq!(server.post("/topics/lines/messages", "before").await.0, 201);
    server.register("of-bob").await;

    let user = |name| UserName::new(name).expect("a name");
    let salted = SaltedPassword::new(Mechanism::ScramSha256, "secret", &[7; 16], DEFAULT_ITERATIONS);
    let credential = salted.credential(vec![7; 16], DEFAULT_ITERATIONS.get()).expect("a credential");
    let password = |name| AccessChange::Password {
        user: user(name),
        mechanism: Mechanism::ScramSha256,
        credential: Some(credential.clone()),
    };
    let rule = |operation, resource| AclBinding {
        who: Who::User(user("ann")),
        resource,
        operation,
        from: None,
        effect: Effect::Allow,
    };
    let lines = Pattern::exactly("lines").expect("a name");
    let add = vec![
        rule(Operation::Read, Resource::Topic(lines.clone())),
        rule(Operation::Write, Resource::Topic(lines)),
        AclBinding {
            who: Who::User(user("bob")),
            ..rule(Operation::Read, Resource::Group(Pattern::exactly("of-bob").expect("a name")))
        },
        rule(Operation::Read, Resource::Group(Pattern::exactly("reader").expect("a name"))),
    ];
    for change in [
        password("ann"),
        password("bob"),
        AccessChange::Rules { add, remove: Vec::new() },
        AccessChange::Superuser { user: user("root"), is_superuser: true },
        AccessChange::Required(true),
    ] {
        server.broker.change_access(change, Duration::ZERO).await.expect("a good change");
    }
    // `curl -u NAME:PASSWORD` sends these.
    let (ann, bob, wrong) = ("YW5uOnNlY3JldA==", "Ym9iOnNlY3JldA==", "YW5uOnNlY3JlVA==");
    let consumer = r#"{"topic": "lines", "consumer": "reader"}"#;
    for (login, method, path, body, status) in [
        ("", "GET", "/topics", "", 401),
        (wrong, "GET", "/topics", "", 401),
        (ann, "POST", "/topics/lines/messages", "a", 201),
        (ann, "POST", "/consumers", consumer, 201),
        (ann, "GET", "/topics/lines/messages?consumer=reader", "", 200),
        (ann, "GET", "/topics/lines/messages?consumer=other", "", 403),
        (ann, "POST", "/topics", r#"{"name": "orders"}"#, 403),
        (ann, "DELETE", "/topics/lines", "", 403),
        (bob, "POST", "/topics/lines/messages", "b", 403),
        (bob, "POST", "/topics/absent/messages", "b", 403),
        (ann, "POST", "/topics/lines/batch", r#"{"messages": []}"#, 201),
        (bob, "POST", "/topics/lines/batch", r#"{"messages": [{"value": "b"}]}"#, 403),
        (ann, "POST", "/producers", "", 201),
        (bob, "POST", "/producers", "", 403),
        (bob, "POST", "/consumers", consumer, 403),
        (bob, "GET", "/topics/lines/size?consumer=reader", "", 403),
    ] {
        let answer = server.send_as(login, method, path, body).await;
        assert_eq!(answer.0, status, "{method} {path} as {login}: {}", answer.1);
    }
    assert_eq!(server.send_as(ann, "GET", "/topics", "").await.1["topics"].as_array().map(Vec::len), Some(1));
    assert_eq!(server.send_as(bob, "GET", "/topics", "").await.1, json!({ "topics": [] }));
    // The lag of a group once told how many records a hidden topic has.
    for (login, lag) in [(ann, 2), (bob, 0)] {
        assert_eq!(server.send_as(login, "GET", "/groups", "").await.1["groups"][0]["lag"], lag);
    }
}
