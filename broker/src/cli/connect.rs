//! Connects to a cluster, for the commands that are Kafka clients.

use std::time::Duration;

use kafka_protocol::ResponseError;
use manager_metadata::TopicName;

use super::args::Bootstrap;
use super::failure::Failure;
use crate::client::consumer::ConsumeError;
use crate::client::retry::RetryPolicy;
use crate::client::topic::{IfAbsent, Topic, TopicError};
use crate::client::{Client, ClientError};

/// How long the broker may take for a request.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
/// How much longer the client waits for the response.
const GRACE: Duration = Duration::from_secs(5);
/// How long a broker may be silent until the next one in the list is tried.
const PROBE: Duration = Duration::from_secs(3);

/// Connects to the first broker in the list that answers.
pub(super) fn connect(at: &Bootstrap) -> Result<Client, Failure> {
    let (others, last) = at.bootstrap.rsplit_once(',').unwrap_or(("", &at.bootstrap));
    let connected = others
        .split_terminator(',')
        .filter(|address| Client::answers(address, PROBE, &at.security()))
        .find_map(|address| connect_to(address, at).ok());
    Ok(connected.map_or_else(|| connect_to(last, at), Ok)?)
}

/// How long the commands for records try again while a partition has no leader.
pub(super) const PATIENCE: RetryPolicy = RetryPolicy::For(Duration::from_secs(60));

/// Finds a topic through the first broker in the list that answers.
pub(super) fn find_topic(name: &str, if_absent: IfAbsent, at: &Bootstrap) -> Result<Topic, Failure> {
    check_topic_name(name)?;
    let bootstrap: Vec<String> = at.bootstrap.split(',').map(str::to_owned).collect();
    Ok(Topic::find(&bootstrap, at.security(), name, if_absent, &PATIENCE)?)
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
        .hint(format!("choose one from 0 to {}", topic.partitions().last().unwrap_or(0))))
}

/// Connects to one broker, as the user that `at` names.
pub(super) fn connect_to(address: &str, at: &Bootstrap) -> Result<Client, ClientError> {
    Client::connect_as(address, TIMEOUT + GRACE, &at.security())
}

/// Fails if a response has an error: with the broker's message, or else with the name of the error.
pub(super) fn check(what: &str, code: i16, message: Option<&str>) -> Result<(), Failure> {
    let Some(error) = ResponseError::try_from_code(code) else { return Ok(()) };
    let failure = Failure::new(format!("{what}: {}", reason(error, message)));
    Err(if error.is_retriable() { failure.hint("try again in a moment") } else { failure })
}

/// The broker's message or, without one, what the error means.
pub(super) fn reason(error: ResponseError, message: Option<&str>) -> String {
    let meaning = match error {
        ResponseError::TopicAuthorizationFailed => {
            "this user is not authorized for the topic: see `flotilla acl`"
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

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        let hint = match &error {
            ClientError::Unreachable { .. } => {
                "start a broker with `flotilla dev`, or choose another one with --bootstrap HOST:PORT"
            }
            ClientError::Broken { .. } => {
                "choose another broker with --bootstrap. If this was a change, it may have been made: check first"
            }
            ClientError::LoginRequired { .. } => "add --user NAME --password-file FILE",
            ClientError::Login { .. } => "`flotilla user create NAME` gives a user another password",
            ClientError::InvalidResponse { .. } => {
                "--bootstrap must be the Kafka port of a broker, not its peer or HTTP port"
            }
        };
        Failure::new(error.to_string()).hint(hint)
    }
}

impl From<TopicError> for Failure {
    fn from(error: TopicError) -> Self {
        let text = error.to_string();
        match error {
            TopicError::Client(error) => error.into(),
            TopicError::Absent { topic } => {
                Failure::new(text).hint(format!("create it with `flotilla topic create {topic}`"))
            }
            TopicError::LeaderUnreachable { .. } => Failure::new(text),
            TopicError::Leaderless { .. } => {
                Failure::new(text).hint("start the missing brokers: a majority of its replicas must run")
            }
            TopicError::Refused { topic, why: ResponseError::TopicAuthorizationFailed } => {
                Failure::new(format!("you lack the right to do this with topic '{topic}'"))
                    .hint("a superuser gives it to you with `flotilla acl allow`")
            }
            TopicError::Refused { topic, why } => {
                Failure::new(format!("topic '{topic}': {}", reason(why, None)))
            }
        }
    }
}

impl From<ConsumeError> for Failure {
    fn from(error: ConsumeError) -> Self {
        match error {
            ConsumeError::Topic(error) => error.into(),
            damaged => Failure::new(damaged.to_string()),
        }
    }
}
