//! What the cluster demands of a topic that a client creates or changes. No I/O.

use broker_core::service::TopicError;
use manager_metadata::configs::cluster::limits::MIN_REPLICATION_FACTOR;
use manager_metadata::configs::table::ORIGIN;
use manager_metadata::configs::{Author, sqs};
use manager_metadata::{Metadata, TopicSettings};
use uuid::Uuid;

/// Checks a replication factor against `min.replication.factor`. A partition that has `before` replicas may keep them.
pub(super) fn check_factor(
    metadata: &Metadata,
    requested: usize,
    before: Option<usize>,
) -> Result<(), TopicError> {
    let least = metadata.cluster_number(&MIN_REPLICATION_FACTOR) as usize;
    if requested < least && before.is_none_or(|before| requested < before) {
        return Err(TopicError::BelowMinimum { requested, least });
    }
    Ok(())
}

/// Refuses a move task that a client writes into the configs, because its destination would escape the ACLs. A task
/// names the id of its topic, so the configs of a new topic cannot contain a valid task.
pub(super) fn check_move_tasks(
    before: &TopicSettings,
    after: &TopicSettings,
    author: &Author,
) -> Result<(), TopicError> {
    match after.own(&sqs::MOVE_TASKS) {
        Some(tasks) if *author != Author::Node && before.own(&sqs::MOVE_TASKS) != Some(tasks) => {
            Err(sqs::MOVE_TASKS.invalid(tasks, "the SQS action StartMessageMoveTask".to_owned()).into())
        }
        _ => Ok(()),
    }
}

/// Refuses a clone of a linked topic. It would be read-only, and would block the promotion of the link.
pub(super) fn check_not_a_clone(metadata: &Metadata, new: &TopicSettings) -> Result<(), TopicError> {
    // Before Kafka 2.8, topics had no ids, so all copies from such a cluster have the same source.
    let Some(source) = new.link_source().filter(|source| !source.ends_with(&Uuid::nil().to_string())) else {
        return Ok(());
    };

    // Several restores can copy one topic, but their origins differ.
    let is_same =
        |other: &TopicSettings| new.own(&ORIGIN).is_none_or(|origin| other.own(&ORIGIN) == Some(origin));
    match metadata.topics_linked_to(source).find(|topic| is_same(metadata.topic_configs(topic))) {
        Some(existing) => Err(TopicError::SameSource { existing: existing.name.to_string() }),
        None => Ok(()),
    }
}
