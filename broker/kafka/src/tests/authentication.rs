//! Logins, and what a client can do before one. In memory and with virtual time.

use std::sync::Arc;
use std::time::Duration;

use broker_client::security::scram::{Credentials, ScramLogin};
use broker_core::service::Security;
use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::sasl_authenticate_response::SaslAuthenticateResponse;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, ApiKey, ApiVersionsRequest, DescribeUserScramCredentialsRequest,
    FetchRequest, MetadataRequest, ProduceRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use manager_metadata::access::{AccessChange, Mechanism, UserName};
use manager_metadata::auth::scram::{DEFAULT_ITERATIONS, SaltedPassword};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Client;
use crate::Limits;
use crate::apis::SERVED;
use crate::connection::{Closed, serve};
use crate::context::ServerContext;
use crate::listener::{Addresses, Login};
use crate::sasl::token::Tokens;
use crate::sasl::token::tests::Provider;
use crate::session::Session;
use crate::testing::broker::{Commits, FakeBroker};
use crate::wire::{FrameError, text};

const FAILED: i16 = 58;
const ILLEGAL_STATE: i16 = 34;

struct Connection {
    client: Client<DuplexStream>,
    session: Arc<Session>,
    served: JoinHandle<Closed>,
}

/// Whether others can read what the client sends.
#[derive(Clone, Copy)]
enum Wire {
    Open,
    Encrypted,
}

/// A broker with the user `ann`, whose password is `secret`. It asks for a login.
pub(super) async fn broker() -> Arc<FakeBroker> {
    let broker = FakeBroker::with_lines(Commits::AtOnce);
    let user = UserName::new("ann").unwrap();
    for mechanism in Mechanism::ALL {
        let salted = SaltedPassword::new(mechanism, "secret", b"the salt of ann", DEFAULT_ITERATIONS);
        let credential = salted.credential(b"the salt of ann".to_vec(), DEFAULT_ITERATIONS.get()).unwrap();
        change(
            &broker,
            AccessChange::Password { user: user.clone(), mechanism, credential: Some(credential) },
        )
        .await;
    }
    change(&broker, AccessChange::Superuser { user, is_superuser: true }).await;
    change(&broker, AccessChange::Required(true)).await;
    broker
}

/// Sets a cluster config.
pub(super) fn configure(broker: &FakeBroker, name: &str, value: &str) {
    use manager_metadata::configs::{ConfigChange, ConfigResource};

    let mut metadata = broker.metadata.lock();
    let at = metadata.changed_at().next();
    let changes = vec![ConfigChange::set(name, value)];
    metadata.apply(
        at,
        manager_metadata::Command::AlterConfigs { resource: ConfigResource::Broker(None), changes },
    );
    assert_eq!(metadata.cluster_configs().get(name), Some(value));
}

async fn change(broker: &FakeBroker, change: AccessChange) {
    broker.change_access(change, Duration::ZERO).await.unwrap();
}

fn connect(broker: &Arc<FakeBroker>, wire: Wire) -> Connection {
    connect_with(broker, wire, None)
}

/// Connects to a broker that accepts tokens.
fn connect_with(broker: &Arc<FakeBroker>, wire: Wire, tokens: Option<Arc<Tokens>>) -> Connection {
    connect_through(broker, wire, tokens, Login::Cluster)
}

/// Connects through a listener with this rule for logins.
fn connect_through(
    broker: &Arc<FakeBroker>,
    wire: Wire,
    tokens: Option<Arc<Tokens>>,
    login: Login,
) -> Connection {
    let mut context = ServerContext::new(broker.clone(), SERVED, Limits::default());
    context.authenticator.tokens = tokens;
    let context = Arc::new(context);
    let address = ([127, 0, 0, 1], 9092).into();
    let session = Session::new(address, address).with_encryption(matches!(wire, Wire::Encrypted));
    let session = Arc::new(session.through(Addresses::Registered, login));
    let (client, server) = tokio::io::duplex(1 << 20);
    let (read, write) = tokio::io::split(server);
    let served = tokio::spawn(serve(context, session.clone(), read, write, CancellationToken::new()));
    Connection { client: Client { stream: client, next_id: 1 }, session, served }
}

impl Connection {
    /// Chooses a mechanism. Returns the error and the mechanisms on offer.
    async fn choose(&mut self, mechanism: &str) -> (i16, Vec<String>) {
        let request = SaslHandshakeRequest::default().with_mechanism(text(mechanism));
        let response = self.client.call(1, &request).await;
        (response.error_code, response.mechanisms.iter().map(ToString::to_string).collect())
    }

    async fn say(&mut self, message: impl Into<Bytes>) -> SaslAuthenticateResponse {
        self.client.call(2, &SaslAuthenticateRequest::default().with_auth_bytes(message.into())).await
    }

    /// Logs in with SCRAM, and returns the last response.
    async fn log_in(&mut self, mechanism: Mechanism, name: &str, password: &str) -> SaslAuthenticateResponse {
        assert_eq!(self.choose(mechanism.name()).await.0, 0);
        let credentials = Credentials::new(name, password);
        let (login, first) = ScramLogin::begin(mechanism, &credentials, "nonce".to_owned());
        let challenge = self.say(first).await;
        assert_eq!(challenge.error_code, 0, "whether a user exists is not told");
        let proof = login.answer(std::str::from_utf8(&challenge.auth_bytes).unwrap()).unwrap();
        let response = self.say(proof.message).await;
        if response.error_code == 0 {
            assert_eq!(response.auth_bytes, proof.expected);
        }
        response
    }

    /// Chooses a mechanism with version 0, after which its messages are raw tokens.
    async fn choose_raw(&mut self, mechanism: &str) -> i16 {
        self.client.call(0, &SaslHandshakeRequest::default().with_mechanism(text(mechanism))).await.error_code
    }

    async fn say_raw(&mut self, token: impl AsRef<[u8]>) -> String {
        self.client.send_frame(token.as_ref()).await;
        let mut reply = vec![0; self.client.stream.read_u32().await.unwrap() as usize];
        self.client.stream.read_exact(&mut reply).await.unwrap();
        String::from_utf8(reply).unwrap()
    }

    /// Waits until the broker closes the connection, and says why it did.
    async fn closed(mut self) -> Closed {
        self.client.is_closed().await;
        self.served.await.unwrap()
    }
}

fn metadata() -> MetadataRequest {
    MetadataRequest::default().with_topics(None)
}

#[tokio::test(start_paused = true)]
async fn a_user_logs_in_with_scram_and_is_served() {
    let broker = broker().await;
    for mechanism in Mechanism::ALL {
        let mut connection = connect(&broker, Wire::Open);
        connection.client.call(3, &ApiVersionsRequest::default()).await;
        assert_eq!(connection.log_in(mechanism, "ann", "secret").await.error_code, 0);
        assert_eq!(connection.session.user().map(UserName::as_str), Some("ann"));
        assert_eq!(connection.client.call(9, &metadata()).await.topics.len(), 1);
        tokio::time::sleep(Limits::default().login).await;
        connection.client.call(9, &metadata()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_password_in_plain_is_accepted_on_encrypted_connections_only() {
    let broker = broker().await;
    let mut connection = connect(&broker, Wire::Open);
    let (code, offered) = connection.choose("PLAIN").await;
    assert_eq!((code, offered.join(" ").as_str()), (33, "SCRAM-SHA-512 SCRAM-SHA-256"));
    assert_eq!(connection.say("\0ann\0secret").await.error_code, ILLEGAL_STATE);
    assert!(matches!(connection.closed().await, Closed::FailedLogin));

    let mut connection = connect(&broker, Wire::Encrypted);
    assert_eq!(connection.choose("PLAIN").await.0, 0);
    assert_eq!(connection.say("\0ann\0secret").await.error_code, 0);
    connection.client.call(9, &metadata()).await;
}

#[tokio::test(start_paused = true)]
async fn a_wrong_password_and_an_unknown_user_look_alike() {
    let broker = broker().await;
    let mut refusals = Vec::new();
    for (name, password) in [("ann", "wrong"), ("bob", "secret")] {
        let mut connection = connect(&broker, Wire::Open);
        let begun = Instant::now();
        let response = connection.log_in(Mechanism::ScramSha256, name, password).await;
        refusals.push((response, begun.elapsed()));
        assert!(matches!(connection.closed().await, Closed::FailedLogin));

        let mut connection = connect(&broker, Wire::Encrypted);
        connection.choose("PLAIN").await;
        let response = connection.say(format!("\0{name}\0{password}")).await;
        assert_eq!(response, refusals[0].0);
        assert!(matches!(connection.closed().await, Closed::FailedLogin));
    }
    assert_eq!(refusals[0], refusals[1]);
    assert_eq!((refusals[0].0.error_code, refusals[0].1), (FAILED, Limits::default().failed_login));
}

#[tokio::test(start_paused = true)]
async fn a_request_before_the_login_closes_the_connection() {
    let broker = broker().await;
    let mut connection = connect(&broker, Wire::Open);
    connection.client.send(9, &metadata()).await;
    assert!(matches!(connection.closed().await, Closed::NeedsLogin(_)));

    // Also if it follows a login that is not complete.
    let mut connection = connect(&broker, Wire::Open);
    connection.choose("SCRAM-SHA-256").await;
    connection.say("n,,n=ann,r=nonce").await;
    connection.client.send(9, &metadata()).await;
    assert!(matches!(connection.closed().await, Closed::NeedsLogin(_)));
}

#[tokio::test(start_paused = true)]
async fn no_request_but_those_of_a_login_is_served_before_it() {
    let broker = broker().await;
    for api in SERVED {
        let mut connection = connect(&broker, Wire::Open);
        let header = [api.key as i16, *api.versions.end()].map(i16::to_be_bytes).concat();
        // An empty client id, and no tags.
        connection.client.send_frame(&[&header[..], &[0, 0, 0, 1, 0, 0, 0]].concat()).await;
        let _ = connection.client.stream.shutdown().await;
        let is_refused = matches!(connection.served.await.unwrap(), Closed::NeedsLogin(_));
        let is_for_login = [17, 18, 36].contains(&(api.key as i16));
        assert_eq!(is_refused, !is_for_login, "{:?}", api.key);
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_may_take_its_time_before_its_first_request_and_before_its_login() {
    let (broker, pause) = (broker().await, Limits::default().idle - Duration::from_secs(1));
    let mut connection = connect(&broker, Wire::Open);
    tokio::time::sleep(pause).await;
    connection.client.call(3, &ApiVersionsRequest::default()).await;
    tokio::time::sleep(pause).await;
    assert_eq!(connection.log_in(Mechanism::ScramSha256, "ann", "secret").await.error_code, 0);
    assert!(matches!(connect(&broker, Wire::Open).served.await.unwrap(), Closed::Idle(_)));
}

#[tokio::test(start_paused = true)]
async fn a_client_without_a_login_has_little_memory() {
    let (broker, limits) = (broker().await, Limits::default());
    let mut connection = connect(&broker, Wire::Open);
    let declared = limits.max_login_bytes as i32 + 1;
    connection.client.send_bytes(&declared.to_be_bytes()).await;
    assert!(matches!(connection.closed().await, Closed::Frame(FrameError::Length { .. })));
}

#[tokio::test(start_paused = true)]
async fn a_login_is_optional_until_the_cluster_asks_for_one() {
    let broker = broker().await;
    change(&broker, AccessChange::Required(false)).await;
    let mut stranger = connect(&broker, Wire::Open);
    stranger.client.call(9, &metadata()).await;
    tokio::time::sleep(Limits::default().login).await;
    stranger.client.call(9, &metadata()).await;
    let mut user = connect(&broker, Wire::Open);
    assert_eq!(user.log_in(Mechanism::ScramSha512, "ann", "secret").await.error_code, 0);

    change(&broker, AccessChange::Required(true)).await;
    user.client.call(9, &metadata()).await;
    stranger.client.send(9, &metadata()).await;
    assert!(matches!(stranger.closed().await, Closed::NeedsLogin(_)));
}

#[tokio::test(start_paused = true)]
async fn a_user_without_rights_cannot_change_or_see_users() {
    const NOT_ALLOWED: i16 = 31;
    let broker = broker().await;
    let ann = UserName::new("ann").unwrap();
    let password = Credentials::new("ann", "stolen").upsertion(Mechanism::ScramSha256).unwrap();
    let alter = AlterUserScramCredentialsRequest::default().with_upsertions(vec![password]);
    let describe = DescribeUserScramCredentialsRequest::default().with_users(None);
    for (is_superuser, code) in [(false, NOT_ALLOWED), (true, 0)] {
        change(&broker, AccessChange::Superuser { user: UserName::new("root").unwrap(), is_superuser: true })
            .await;
        change(&broker, AccessChange::Superuser { user: ann.clone(), is_superuser }).await;
        let before = broker.access().credential(&ann, Mechanism::ScramSha256).cloned();
        let mut connection = connect(&broker, Wire::Open);
        connection.log_in(Mechanism::ScramSha512, "ann", "secret").await;
        assert_eq!(connection.client.call(0, &describe).await.error_code, code);
        assert_eq!(connection.client.call(0, &alter).await.results[0].error_code, code);
        let after = broker.access().credential(&ann, Mechanism::ScramSha256).cloned();
        assert_eq!(before == after, !is_superuser);
    }
}

#[tokio::test(start_paused = true)]
async fn messages_out_of_order_are_refused() {
    let broker = broker().await;
    let mut early = connect(&broker, Wire::Open);
    assert_eq!(early.say("n,,n=ann,r=nonce").await.error_code, ILLEGAL_STATE);

    let mut twice = connect(&broker, Wire::Open);
    twice.log_in(Mechanism::ScramSha256, "ann", "secret").await;
    assert_eq!(twice.choose("SCRAM-SHA-256").await.0, ILLEGAL_STATE);
}

#[tokio::test(start_paused = true)]
async fn after_handshake_version_0_every_mechanism_takes_raw_tokens() {
    let (broker, dir, provider) = (broker().await, tempfile::tempdir().unwrap(), Provider::new("1"));
    let tokens = provider.tokens(&dir.path().join("keys.json"));
    let connect = || connect_with(&broker, Wire::Encrypted, Some(tokens.clone()));
    for mechanism in Mechanism::ALL {
        let mut connection = connect();
        assert_eq!(connection.choose_raw("GSSAPI").await, 33);
        assert_eq!(connection.choose_raw(mechanism.name()).await, 0);
        let credentials = Credentials::new("ann", "secret");
        let (login, first) = ScramLogin::begin(mechanism, &credentials, "nonce".to_owned());
        let proof = login.answer(&connection.say_raw(first).await).unwrap();
        assert_eq!(Bytes::from(connection.say_raw(proof.message).await), proof.expected);
        assert_eq!(connection.client.call(9, &metadata()).await.topics.len(), 1);
    }
    for (mechanism, token) in
        [("PLAIN", "ann\0ann\0secret".to_owned()), ("OAUTHBEARER", provider.message("ann", 600))]
    {
        let mut connection = connect();
        assert_eq!(connection.choose_raw(mechanism).await, 0);
        assert_eq!(connection.say_raw(token).await, "");
        assert_eq!(connection.client.call(9, &metadata()).await.topics.len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_wrong_raw_token_closes_the_connection_without_a_response() {
    let broker = broker().await;
    for token in ["\0ann\0wrong", "\0a\0b", ""] {
        let mut connection = connect(&broker, Wire::Encrypted);
        connection.choose_raw("PLAIN").await;
        connection.client.send_frame(token.as_bytes()).await;
        assert!(matches!(connection.served.await.unwrap(), Closed::FailedLogin), "{token:?}");
        connection.client.is_closed().await;
    }
    let mut connection = connect(&broker, Wire::Encrypted);
    connection.choose_raw("PLAIN").await;
    connection.client.send_bytes(&(Limits::default().max_login_bytes as i32 + 1).to_be_bytes()).await;
    assert!(matches!(connection.closed().await, Closed::Frame(FrameError::Length { .. })));
}

#[tokio::test(start_paused = true)]
async fn a_user_with_a_token_is_served_until_it_ends_and_may_show_another_one() {
    let (broker, dir, provider) = (broker().await, tempfile::tempdir().unwrap(), Provider::new("1"));
    let tokens = provider.tokens(&dir.path().join("keys.json"));
    let connect = |wire| connect_with(&broker, wire, Some(tokens.clone()));
    let (code, offered) = connect(Wire::Open).choose("OAUTHBEARER").await;
    assert_eq!(
        (code, offered.contains(&"OAUTHBEARER".to_owned())),
        (33, false),
        "others could read the token"
    );

    let mut connection = connect(Wire::Encrypted);
    for _ in 0..2 {
        assert_eq!(connection.choose("OAUTHBEARER").await.0, 0);
        // This user has no password, and is not deleted for that.
        let response = connection.say(provider.message("eve", 600)).await;
        let left = response.session_lifetime_ms / 1000;
        assert!(response.error_code == 0 && (600..=630).contains(&left), "{response:?}");
        tokio::time::sleep(Duration::from_secs(590)).await;
        connection.client.call(9, &metadata()).await;
    }
    assert_eq!(connection.choose("SCRAM-SHA-256").await.0, ILLEGAL_STATE, "a password changes nothing");
    tokio::time::sleep(Duration::from_secs(40)).await;
    connection.client.send(9, &metadata()).await;
    assert!(matches!(connection.closed().await, Closed::NeedsLogin(_)));

    let mut connection = connect(Wire::Encrypted);
    for (user, code) in [("ann", 0), ("bob", ILLEGAL_STATE)] {
        connection.choose("OAUTHBEARER").await;
        assert_eq!(connection.say(provider.message(user, 600)).await.error_code, code, "{user}");
    }
}

/// A fetch that waits for two minutes.
fn long_fetch() -> FetchRequest {
    let partition = FetchPartition::default().with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic(text("lines").into()).with_partitions(vec![partition]);
    let request = FetchRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
    request.with_max_bytes(1 << 20).with_min_bytes(1).with_max_wait_ms(120_000)
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_token_closes_no_idle_connection_and_no_waiting_request() {
    let provider = Provider::new("1");
    let dir = tempfile::tempdir().unwrap();
    let tokens = provider.tokens(&dir.path().join("keys.json"));

    for (limit_ms, token_seconds) in [("0", 1), ("5000", 600)] {
        let broker = broker().await;
        configure(&broker, "connections.max.reauth.ms", limit_ms);
        let mut connection = connect_with(&broker, Wire::Encrypted, Some(tokens.clone()));
        let log_in = async |connection: &mut Connection| {
            assert_eq!(connection.choose("OAUTHBEARER").await.0, 0);
            assert_eq!(connection.say(provider.message("ann", token_seconds)).await.error_code, 0);
        };

        log_in(&mut connection).await;
        tokio::time::sleep(Duration::from_secs(120)).await;

        log_in(&mut connection).await;
        connection.client.send(11, &long_fetch()).await;
        tokio::time::sleep(Duration::from_secs(120)).await;
        connection.client.receive::<FetchRequest>(11).await;

        connection.client.send(0, &ApiVersionsRequest::default()).await;
        assert!(matches!(connection.closed().await, Closed::NeedsLogin(_)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_whose_turn_comes_after_the_end_of_the_login_is_not_served() {
    let broker = broker().await;
    configure(&broker, "connections.max.reauth.ms", "5000");

    for api in [ApiKey::Metadata, ApiKey::Produce] {
        let mut connection = connect(&broker, Wire::Open);
        connection.log_in(Mechanism::ScramSha512, "ann", "secret").await;

        connection.client.send(11, &long_fetch()).await;
        match api {
            ApiKey::Produce => connection.client.send(9, &ProduceRequest::default().with_acks(1)).await,
            _ => connection.client.send(9, &metadata()).await,
        };

        assert!(matches!(connection.served.await.unwrap(), Closed::NeedsLogin(refused) if refused == api));
    }
}

#[tokio::test(start_paused = true)]
async fn without_access_control_a_deleted_user_leaves_only_a_listener_that_requires_a_login() {
    for (login, stays) in [(Login::Required, false), (Login::Cluster, true)] {
        let broker = broker().await;
        let user = UserName::new("ann").unwrap();
        change(&broker, AccessChange::Required(false)).await;
        change(&broker, AccessChange::Superuser { user: user.clone(), is_superuser: false }).await;
        let mut connection = connect_through(&broker, Wire::Open, None, login);
        assert_eq!(connection.log_in(Mechanism::ALL[0], "ann", "secret").await.error_code, 0);

        for mechanism in Mechanism::ALL {
            change(&broker, AccessChange::Password { user: user.clone(), mechanism, credential: None }).await;
        }
        tokio::time::sleep(2 * Limits::default().login).await;

        if stays {
            connection.client.call(9, &metadata()).await;
        } else {
            assert!(matches!(connection.closed().await, Closed::DeletedUser));
        }
    }
}

/// A user filled the memory for requests with unfinished ones. The operator deleted the user, who kept the connections, and went
/// on.
#[tokio::test(start_paused = true)]
async fn a_deleted_user_loses_its_connections() {
    let (broker, user) = (broker().await, UserName::new("ann").unwrap());
    let mut connection = connect(&broker, Wire::Open);
    assert_eq!(connection.log_in(Mechanism::ALL[0], "ann", "secret").await.error_code, 0);
    let delete = |mechanism| AccessChange::Password { user: user.clone(), mechanism, credential: None };
    let other = UserName::new("bob").unwrap();
    change(&broker, AccessChange::Superuser { user: other, is_superuser: true }).await;
    change(&broker, AccessChange::Superuser { user: user.clone(), is_superuser: false }).await;

    change(&broker, delete(Mechanism::ALL[0])).await;
    tokio::time::sleep(2 * Limits::default().login).await;
    connection.client.call(9, &metadata()).await; // The user still has a password.

    // These bytes earn the request minutes.
    connection.client.stream.write_i32(50 << 20).await.unwrap();
    connection.client.stream.write_all(&vec![0; 10 << 20]).await.unwrap();
    change(&broker, delete(Mechanism::ALL[1])).await;
    let deleted = Instant::now();
    assert!(matches!(connection.closed().await, Closed::DeletedUser));
    assert!(deleted.elapsed() <= Limits::default().login);
}

#[tokio::test(start_paused = true)]
async fn with_a_limit_on_logins_a_client_must_show_its_password_again() {
    let broker = broker().await;
    configure(&broker, "connections.max.reauth.ms", "60000");
    let mut connection = connect(&broker, Wire::Open);

    for _ in 0..2 {
        let response = connection.log_in(Mechanism::ScramSha512, "ann", "secret").await;
        assert_eq!((response.error_code, response.session_lifetime_ms), (0, 60_000));
        assert_eq!(connection.client.call(9, &metadata()).await.topics.len(), 1);
        tokio::time::sleep(Duration::from_secs(100)).await;
    }

    assert_eq!(connection.choose("SCRAM-SHA-256").await.0, ILLEGAL_STATE, "the mechanism must stay the same");
    connection.client.send(9, &metadata()).await;
    assert!(matches!(connection.closed().await, Closed::NeedsLogin(_)));
}
