//! The Kafka client of the commands, and what they say when it fails.

use std::io::Write;
use std::pin::{Pin, pin};
use std::sync::LazyLock;
use std::time::Duration;

use broker_client::retry::RetryPolicy;
use broker_client::security::LoginError;
use broker_client::topic::Topic;
use broker_client::{Client, Error, ErrorKind, IfAbsent};
use flotilla_ops::note;
use flotilla_ops::table::is_hidden;
use kafka_protocol::ResponseError;
use manager_metadata::TopicName;
use tokio::runtime::{Builder, Runtime};

use super::args::Bootstrap;
use super::failure::{Failure, printable};

/// How long the broker may take for a request.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
/// How much longer the client waits for the response.
const GRACE: Duration = Duration::from_secs(5);
/// How long a leader may take to look up offsets.
const OFFSETS_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the commands for records try again while a partition has no leader.
pub(super) const RECORDS_RETRY: RetryPolicy = retry_for(Duration::from_secs(60));
/// What to say about a wait if all brokers answer.
const NO_CAUSE: &str =
    "a majority of brokers or managers may be down, or disks may be full. See: flotilla cluster status";

/// Lets a command, which reads and prints with blocking calls, wait for the client.
pub(super) trait Wait: Future + Sized {
    fn wait(self) -> Self::Output {
        let mut output = None;
        block_on(pin!(async { output = Some(self.await) }));
        output.expect("the future has ended")
    }
}

impl<F: Future> Wait for F {}

/// Takes a trait object, so that tokio's code for it is compiled once.
fn block_on(future: Pin<&mut dyn Future<Output = ()>>) {
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
        let built = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        built.unwrap_or_else(|why| {
            Failure::new(format!("cannot start threads: {why}")).report();
            std::process::exit(1)
        })
    });
    RUNTIME.block_on(future);
}

/// After a few seconds, it tells the person at the terminal what it waits for.
pub(super) const fn retry_for(time: Duration) -> RetryPolicy {
    // A broker has chosen the address in it.
    RetryPolicy::within(time)
        .with_notice(|cause| note!("waiting: {}", cause.unwrap_or(NO_CAUSE).replace(is_hidden, "?")))
}

/// A client of the cluster, as the user that `at` names. It has not connected yet.
pub(super) fn client(at: &Bootstrap) -> Client {
    let client = Client::new(at.bootstrap.split(',').map(str::to_owned), at.security());
    client.with_timeout(TIMEOUT + GRACE).with_retry(retry_for(TIMEOUT))
}

/// A client that knows all brokers and coordinators. If no broker can be reached, it fails at once.
pub(super) fn connect(at: &Bootstrap) -> Result<Client, Failure> {
    let client = client(at);
    client.find_coordinators().wait()?;
    Ok(client)
}

pub(super) fn print_cluster_id(at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    let id = client(at).metadata(Some(&[])).wait()?.cluster_id.unwrap_or_default();
    Ok(writeln!(out, "{}", printable(&id))?)
}

/// The same client, for looking up offsets.
pub(super) fn for_offsets(client: &Client, retry: RetryPolicy) -> Client {
    client.with_timeout(OFFSETS_TIMEOUT).with_retry(retry)
}

/// The same for a description. It waits long enough for a leader to hand over. After that, a gap helps more than nothing.
pub(super) fn for_display(client: &Client) -> Client {
    for_offsets(client, retry_for(Duration::from_secs(2)))
}

/// Says why a description has a gap, if a broker's address is the cause.
pub(super) fn hint_at_gap(failure: Option<Error>) {
    if let Some(ErrorKind::LeaderUnreachable { why, .. }) = failure.map(|error| error.kind) {
        note!("Hint: {}", printable(&why));
    }
}

/// Finds a topic through the first broker in the list that answers.
pub(super) fn find_topic(name: &str, if_absent: IfAbsent, at: &Bootstrap) -> Result<Topic, Failure> {
    check_topic_name(name)?;
    Ok(client(at).with_retry(RECORDS_RETRY).topic(name, if_absent).wait()?)
}

/// Fails with the part of Kafka's rule for names that this one breaks.
pub(super) fn check_topic_name(name: &str) -> Result<(), Failure> {
    TopicName::new(name).map(drop).map_err(|why| Failure::new(format!("invalid topic {name:?}: {why}")))
}

/// Fails if the topic does not have this partition.
pub(super) fn check_partition(topic: &Topic, partition: i32) -> Result<(), Failure> {
    if topic.partitions().any(|known| known == partition) {
        return Ok(());
    }
    Err(Failure::new(format!("topic '{}' has no partition {partition}", topic.name()))
        .hint(format!("choose a partition from 0 to {}", topic.partitions().last().unwrap_or(0))))
}

/// Fails if a response has an error: with the broker's message, or else with the name of the error.
pub(super) fn check(what: &str, code: i16, message: Option<&str>) -> Result<(), Failure> {
    ResponseError::try_from_code(code).map_or(Ok(()), |error| Err(refused(what, error, message)))
}

/// The failure of a request. `what` begins the message if a broker has refused.
pub(super) fn failed(what: &str, error: Error) -> Failure {
    match &error.kind {
        ErrorKind::Response { error, message } => refused(what, *error, message.as_deref()),
        _ => error.into(),
    }
}

/// The failure for an error in a response.
pub(super) fn refused(what: &str, error: ResponseError, message: Option<&str>) -> Failure {
    let failure = Failure::new(format!("{what}: {}", reason(error, message)));
    if error.is_retriable() { failure.hint("try again in a moment") } else { failure }
}

/// The broker's message or, without one, what the error means.
pub(super) fn reason(error: ResponseError, message: Option<&str>) -> String {
    let meaning = match error {
        ResponseError::TopicAuthorizationFailed => {
            "this user is not authorized for the topic: see `flotilla acl`"
        }
        ResponseError::GroupAuthorizationFailed => {
            "this user is not authorized for the group: see `flotilla acl`"
        }
        ResponseError::ClusterAuthorizationFailed => {
            "this user is not authorized for the cluster: see `flotilla acl`"
        }
        ResponseError::UnknownTopicOrPartition => "the topic or the partition does not exist",
        ResponseError::InvalidTopicException => "the topic is internal, or its name is invalid",
        ResponseError::LeaderNotAvailable => "the topic has no leaders yet",
        ResponseError::CoordinatorNotAvailable => {
            "no coordinator is available: see `flotilla cluster status`"
        }
        _ => &error.to_string(),
    };
    message.filter(|message| !message.is_empty()).unwrap_or(meaning).to_owned()
}

/// The failure of a request to a coordinator, whose address the user has not chosen.
pub(super) fn at_coordinator(error: Error) -> Failure {
    match error.kind {
        ErrorKind::Unreachable { .. } => Failure::new(error.at_advertised_address()),
        _ => error.into(),
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let failure = Failure::new(error.to_string());
        match error.kind {
            ErrorKind::Unreachable { is_listening: true, .. } => failure.hint(
                "a server listens at this address, but the handshake has failed. If the broker uses TLS, check --certs \
                 and --client-cert. Otherwise, specify another broker with --bootstrap HOST:PORT",
            ),
            ErrorKind::Unreachable { .. } => {
                failure.hint("start a broker with `flotilla dev`, or specify another broker with --bootstrap HOST:PORT")
            }
            ErrorKind::Broken { .. } => {
                failure.hint("choose another broker with --bootstrap. If the command requested a change, check whether the \
                    change was applied before you retry")
            }
            ErrorKind::LoginRequired { .. } => failure.hint(
                "add --user NAME, --client-cert FILE or --oauth-token-file FILE. `flotilla user` and `flotilla acl` \
                 also accept the admin token: --token-file FILE",
            ),
            ErrorKind::Login { why: LoginError::TokenRefused(_) | LoginError::NoToken(_), .. } => {
                failure.hint("put a current token from the identity provider into the file of --oauth-token-file")
            }
            ErrorKind::Login { .. } => failure.hint("to set a new password for a user, run `flotilla user create NAME`"),
            ErrorKind::InvalidResponse { .. } => {
                failure.hint("--bootstrap must be the Kafka port of a broker, not its peer or HTTP port")
            }
            ErrorKind::Unsupported { .. } => failure.hint("upgrade all managers and brokers"),
            ErrorKind::UnknownTopic { topic } => failure.hint(format!("create it with `flotilla topic create {topic}`")),
            ErrorKind::NoLeader { .. } => {
                failure.hint("start the missing brokers: a majority of the partition's replicas must be running")
            }
            ErrorKind::TopicRefused { topic, error: ResponseError::TopicAuthorizationFailed } => {
                Failure::new(format!("this user is not authorized for this operation on topic '{topic}'"))
                    .hint("a superuser can grant access with `flotilla acl allow`")
            }
            ErrorKind::TopicRefused { topic, error } => Failure::new(format!("topic '{topic}': {}", reason(error, None))),
            _ => failure,
        }
    }
}
