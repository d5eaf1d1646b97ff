//! `flotilla topic`: creates, alters, lists, describes and deletes topics, through the same requests as any Kafka client.

use std::collections::HashSet;
use std::io::{IsTerminal, Write};
use std::process::ExitCode;

use broker_client::admin::{ConfigEntry, CreatedTopic, Detail, NewTopic};
use broker_client::{Client, Error, ErrorKind};
use broker_core::protocol::ConfigResource;
use flotilla_ops::confirm::{confirmed, say_in_words};
use flotilla_ops::note;
use flotilla_ops::table::{Table, count};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use manager_metadata::configs::cluster::defaults::batch_limit_warning;
use manager_metadata::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use serde_json::json;

use super::args::{Bootstrap, TopicCommand};
use super::connect::{Wait, client, reason};
use super::failure::{Failure, printable};
use super::topic_configs::Alteration;
use super::{consume, describe, produce, replication, trim};

/// Runs one of the commands of `flotilla topic`.
pub(super) fn run(command: TopicCommand, out: &mut impl Write) -> Result<(), Failure> {
    match command {
        TopicCommand::Create { name, if_not_exists, partitions, replicas, config, at } => {
            let topic = NewTopic {
                name: String::new(),
                partitions: partitions.map(|n| i32::try_from(n).unwrap_or(i32::MAX)),
                replicas: replicas.map(|n| i16::try_from(n).unwrap_or(i16::MAX)),
                configs: config.clone(),
            };
            for_each(&name, |name| create(name, topic.clone(), if_not_exists, &at, out))?;
            explain_configs(&config);
            Ok(())
        }
        TopicCommand::Alter { name, partitions: Some(partitions), at, .. } => {
            for_each(&name, |name| grow(name, partitions, &at, out))
        }
        TopicCommand::Alter { name, replicas: Some(replicas), at, .. } => {
            for_each(&name, |name| replication::set_factor(name, replicas, &at, out))
        }
        TopicCommand::Alter { name, unpin: true, at, .. } => {
            for_each(&name, |name| replication::unpin(name, &at, out))
        }
        TopicCommand::Alter { name, config, reset, dry_run, yes, at, .. } => for_each(&name, |name| {
            Alteration { name, config: &config, reset: &reset, dry_run, yes, at: &at }.run(out)
        }),
        TopicCommand::List { internal, at } => list(internal, &at, out),
        TopicCommand::Describe { name, all, at } => {
            for_each(&name, |name| describe::run(name, all, &at, out))
        }
        TopicCommand::Produce(args) => produce::run(args, out),
        TopicCommand::Consume(args) => consume::run(args),
        TopicCommand::Trim(args) => for_each(&args.name, |name| trim::run(name, &args, out)),
        TopicCommand::Delete { name, if_exists, yes, at } => {
            for_each(&name, |name| delete(name, if_exists, yes, &at, out))
        }
    }
}

/// Tells the user what these topic configs mean, and whether a lower limit applies.
pub(super) fn explain_configs(configs: &[(String, String)]) {
    say_in_words(configs);
    for warning in configs.iter().filter_map(|(name, value)| batch_limit_warning(name, value)) {
        note!("Warning: {warning}.");
    }
}

/// Does it for each topic, also after a failure.
fn for_each(names: &[String], mut run: impl FnMut(&str) -> Result<(), Failure>) -> Result<(), Failure> {
    if let [name] = names {
        return run(name);
    }
    let (mut seen, mut failed) = (HashSet::new(), Vec::new());
    for name in names.iter().filter(|name| seen.insert(*name)) {
        if run(name).is_err_and(|failure| failure.report() == ExitCode::FAILURE) {
            failed.push(name.as_str());
        }
    }
    if failed.is_empty() {
        return Ok(());
    }
    Err(Failure::new(format!(
        "{} of {} failed: {}",
        failed.len(),
        count(seen.len(), "topic"),
        failed.join(", ")
    )))
}

/// The error of a response, if it has one: with the broker's message, or else with the name of the error.
pub(super) fn refusal(what: &str, code: i16, message: Option<&str>) -> Option<Failure> {
    let error = ResponseError::try_from_code(code)?;
    let failure = Failure::new(format!("{what}: {}", reason(error, message)));
    Some(match error {
        ResponseError::TopicAlreadyExists => {
            failure.hint("choose another name, or keep the existing topic with --if-not-exists")
        }
        ResponseError::UnknownTopicOrPartition => {
            failure.hint("`flotilla topic list` shows all topics")
        }
        ResponseError::InvalidReplicationFactor => failure.hint(
            "start the missing brokers, or choose another number with --replicas N; 3 replicas survive the loss of one \
             broker",
        ),
        ResponseError::InvalidTopicException => {
            failure.hint("choose another name: 1 to 249 letters, digits, '.', '_' and '-'")
        }
        ResponseError::TopicDeletionDisabled => {
            failure.hint("to allow deletions, run `flotilla cluster config set delete.topic.enable=true`")
        }
        ResponseError::RequestTimedOut => {
            failure.hint("check with `flotilla topic describe NAME` before you try again")
        }
        _ if error.is_retriable() => failure.hint("try again in a moment"),
        _ => failure,
    })
}

/// The failure of a request about a topic. `what` begins the message if a broker has refused.
pub(super) fn failure(what: &str, error: Error) -> Failure {
    let refused = match &error.kind {
        ErrorKind::Response { error, message } => refusal(what, error.code(), message.as_deref()),
        _ => None,
    };
    refused.unwrap_or_else(|| error.into())
}

/// A name for the topic of a test, such as "bench-5f0c2a91".
pub(super) fn new_name(test: &str) -> String {
    format!("{test}-{:08x}", uuid::Uuid::new_v4().as_fields().0)
}

/// Creates a topic for a test, with the broker's default number of replicas.
pub(super) fn create_new(name: &str, partitions: i32, at: &Bootstrap) -> Result<(), Failure> {
    let topic = NewTopic { partitions: Some(partitions), ..NewTopic::default() };
    request_new(name, topic, false, at).map(drop)
}

/// Deletes the topic of a test. If that fails, prints a line.
pub(super) fn delete_quietly(name: &str, at: &Bootstrap) {
    if let Err(failure) = request_deletion(name, false, at) {
        note!("{failure}");
    }
}

/// `None` if the topic exists, and may.
fn request_new(
    name: &str,
    topic: NewTopic,
    may_exist: bool,
    at: &Bootstrap,
) -> Result<Option<CreatedTopic>, Failure> {
    match client(at).create_topic(NewTopic { name: name.to_owned(), ..topic }).wait() {
        Ok(created) => Ok(Some(created)),
        Err(error) if may_exist && error.code() == Some(ResponseError::TopicAlreadyExists) => Ok(None),
        Err(error) => Err(failure(&format!("cannot create topic '{name}'"), error)),
    }
}

fn create(
    name: &str,
    topic: NewTopic,
    may_exist: bool,
    at: &Bootstrap,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let Some(result) = request_new(name, topic, may_exist, at)? else {
        if at.json {
            return Ok(writeln!(out, "{}", json!({"topic": name, "created": false}))?);
        }
        return Ok(writeln!(out, "topic {name} already exists, and was left unchanged")?);
    };
    let (partitions, replicas) = (result.num_partitions, result.replication_factor);
    if replicas == 2 {
        note!(
            "Warning: a topic with 2 replicas survives no failure, because each write needs a majority, which means both \
             replicas. Use 3 replicas to survive the loss of a broker."
        );
    }
    if at.json {
        let topic = json!({"topic": name, "id": result.topic_id.to_string(), "partitions": partitions, "replicas": replicas,
                           "created": true});
        writeln!(out, "{topic}")?;
    } else {
        writeln!(
            out,
            "created topic {name}: {} of {}",
            count(partitions, "partition"),
            count(replicas, "replica")
        )?;
    }
    Ok(())
}

/// Adds partitions, until the topic has this many.
pub(super) fn request_partitions(name: &str, partitions: u32, at: &Bootstrap) -> Result<(), Failure> {
    let created = client(at).create_partitions(name, i32::try_from(partitions).unwrap_or(i32::MAX)).wait();
    created.map_err(|error| failure(&format!("cannot alter topic '{name}'"), error))
}

fn grow(name: &str, partitions: u32, at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    request_partitions(name, partitions, at)?;
    if is_ordered_queue(name, at) {
        note!(
            "Warning: queue {name} is ordered, and most keys now belong to another partition. Restart any sender \
             that is still running: later jobs can overtake a job that it sends to the old partition. A job with an id \
             that was sent before is stored again."
        );
    }

    if at.json {
        writeln!(out, "{}", json!({"topic": name, "partitions": partitions}))?;
    } else {
        writeln!(out, "altered topic {name}: {partitions} partitions")?;
    }
    Ok(())
}

/// False also if the user may not see the configs of the group with this name.
fn is_ordered_queue(name: &str, at: &Bootstrap) -> bool {
    let configs = client(at).group_configs(name).wait().unwrap_or_default();
    configs.iter().any(|config| {
        config.name.as_str() == "share.delivery.order" && config.value.as_deref() == Some("key")
    })
}

/// All configs of a topic. Empty if the user may not see them.
pub(super) fn configs(name: &str, client: &Client) -> Result<Vec<ConfigEntry>, Error> {
    match client.configs(ConfigResource::Topic, name, Detail::Synonyms).wait() {
        Err(error) if error.code().is_some() => Ok(Vec::new()),
        described => described,
    }
}

/// The topic's `max.message.bytes`, if it can be found out.
pub(super) fn max_message_bytes(name: &str, at: &Bootstrap) -> Option<usize> {
    let configs = configs(name, &client(at)).ok()?;
    configs.into_iter().find(|config| config.name.as_str() == "max.message.bytes")?.value?.trim().parse().ok()
}

fn name_of(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_ref().map_or("", |name| name.as_str())
}

/// A partition that is moving lists both its old and its new replica, so the shortest list counts.
fn replicas_of(topic: &MetadataResponseTopic) -> usize {
    topic.partitions.iter().map(|partition| partition.replica_nodes.len()).min().unwrap_or(0)
}

fn list(internal: bool, at: &Bootstrap, out: &mut impl Write) -> Result<(), Failure> {
    let mut topics = client(at).metadata(None).wait()?.topics;
    topics.retain(|topic| internal || !topic.is_internal);
    topics.sort_by(|a, b| name_of(a).cmp(name_of(b)));
    if at.json {
        let topics: Vec<_> = topics
            .iter()
            .map(|topic| {
                json!({"topic": name_of(topic), "partitions": topic.partitions.len(), "replicas": replicas_of(topic)})
            })
            .collect();
        writeln!(out, "{}", json!(topics))?;
        return Ok(());
    }
    if topics.is_empty() {
        note!("{}", at.none("topics"));
        return Ok(());
    }
    let mut table = Table::new(["TOPIC", "PARTITIONS", "REPLICAS", "LEADERLESS"]);
    for topic in &topics {
        let leaderless = topic.partitions.iter().filter(|partition| partition.leader_id.0 < 0).count();
        table.row([
            name_of(topic).to_owned(),
            topic.partitions.len().to_string(),
            replicas_of(topic).to_string(),
            leaderless.to_string(),
        ]);
    }
    write!(out, "{table}")?;
    Ok(())
}

fn delete(
    name: &str,
    may_lack: bool,
    yes: bool,
    at: &Bootstrap,
    out: &mut impl Write,
) -> Result<(), Failure> {
    if name == CONSUMER_OFFSETS {
        note!(
            "Warning: {name} is internal, and holds the committed offsets of all consumer groups. Without this topic, each \
             group reads records again or skips them."
        );
    }
    if name == TRANSACTION_STATE {
        note!(
            "Warning: the internal topic {name} holds all transactions. Without this topic, open transactions hang in their \
             partitions."
        );
    }
    if !yes && std::io::stdin().is_terminal() && !confirmed(&format!("topic {name} and all its records"))? {
        return Err(Failure::new("nothing was deleted"));
    }
    let is_deleted = request_deletion(name, may_lack, at)?;
    if at.json {
        writeln!(out, "{}", json!({"topic": name, "deleted": is_deleted}))?;
    } else if is_deleted {
        writeln!(out, "deleted topic {name}")?;
    } else {
        writeln!(out, "there is no topic {}", printable(name))?;
    }
    Ok(())
}

/// `false` if there is no such topic, which `may_lack` allows.
fn request_deletion(name: &str, may_lack: bool, at: &Bootstrap) -> Result<bool, Failure> {
    match client(at).delete_topic(name).wait() {
        Ok(()) => Ok(true),
        Err(error) if may_lack && error.code() == Some(ResponseError::UnknownTopicOrPartition) => Ok(false),
        Err(error) => Err(failure(&format!("cannot delete topic '{name}'"), error)),
    }
}
