//! One group: its members and its lag, and changes to its offsets.

use std::collections::BTreeMap;

use axum::Extension;
use axum::extract::{Path, Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_client::groups::{GroupView, Move, PartitionLag, Reset, ResetError, share};
use broker_client::offsets::by_number;
use broker_client::{Error, TopicPartition};
use broker_core::record::Isolation;
use broker_core::service::TopicInfo;
use broker_core::service::group::GroupType;
use broker_core::service::share::REDRIVE_INFIX;
use broker_gateway::auth::Principal;
use broker_gateway::error::{HttpError, json};
use broker_gateway::failed::{Failed, RETRY_TIMEOUT, retry};
use broker_gateway::offsets::{consumer, target};
use broker_gateway::query::Query;
use broker_queues::redrive::POSITION_WARNING;
use broker_queues::{JobCounts, deletion_warning};
use kafka_protocol::ResponseError;
use manager_metadata::access::{Operation, Resource};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::admin::Admin;

impl Admin {
    /// The group with this name, of whichever type.
    pub(crate) async fn group_view(&self, name: &str) -> Result<Option<GroupView>, HttpError> {
        Ok(self.client.describe_group(consumer(Some(name))?).await?)
    }

    /// Says which jobs may run again after a group is deleted.
    async fn deletion_warning(&self, name: &str) -> Result<Option<String>, HttpError> {
        if self.backend.share_group(name).is_some() {
            return Ok(deletion_warning(
                name,
                self.displayed().jobs_repeated_after_deletion(name, None).await.ok(),
            ));
        }

        let group = if name.contains(REDRIVE_INFIX) { self.group_view(name).await? } else { None };
        Ok(group.filter(GroupView::is_redrive_position).map(|_| POSITION_WARNING.to_owned()))
    }

    /// Sets the offsets of a group in one topic.
    async fn set_offsets(
        &self,
        topic: &TopicInfo,
        name: &str,
        group_type: GroupType,
        offsets: BTreeMap<TopicPartition, i64>,
    ) -> Result<(), HttpError> {
        if group_type != GroupType::Share {
            return self.commit(topic, name, &by_number(offsets)).await;
        }
        // It is not repeated after an unknown outcome, because workers may have settled records since.
        let client = self.once.with_timeout(RETRY_TIMEOUT);
        retry(|| async {
            self.check_same(topic).map_err(Failed::Refused)?;
            client.set_offsets(name, group_type, &offsets).await.map_err(|error| refusal(name, error))
        })
        .await
    }
}

/// The error of a reset or a deletion.
fn refusal(name: &str, error: Error) -> Failed {
    match error.code() {
        Some(ResponseError::NonEmptyGroup) => Failed::Refused(has_members(name)),
        Some(ResponseError::InvalidRequest) => Failed::Refused(letters_wait(name)),
        _ => error.into(),
    }
}

fn absent(name: &str) -> HttpError {
    HttpError::new(StatusCode::NOT_FOUND, format!("group '{name}' does not exist"))
}

fn has_members(name: &str) -> HttpError {
    HttpError::new(StatusCode::CONFLICT, format!("group '{name}' has members: stop its consumers first"))
}

/// The only reason why a coordinator calls a deletion, or a reset to offsets that exist, invalid.
fn letters_wait(name: &str) -> HttpError {
    let why = format!(
        "records of group '{name}' are waiting to be written to its dead-letter topic: fix that topic, or discard the \
         records by deleting the group config errors.deadletterqueue.topic.name"
    );
    HttpError::new(StatusCode::CONFLICT, why)
}

pub(crate) async fn describe(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    gateway.check(&principal, Operation::Describe, Resource::Group(&name))?;
    let _turn = gateway.reading.acquire(&principal.client(), 1).await;
    let reader = gateway.reader();
    let group = reader.describe_group(consumer(Some(&name))?).await?.ok_or_else(|| absent(&name))?;
    let offsets = reader.group_offsets(&name, group.group_type).await?;
    let configs = gateway.shown_configs(&principal, &group).await?;
    let may_see = |topic: &str| gateway.may(&principal, Operation::Describe, &Resource::Topic(topic));
    let partitions = gateway.display.partition_lags(&group, &offsets, may_see).await.known;

    let is_share = group.group_type == GroupType::Share;
    let mut pairs: Vec<_> =
        partitions.keys().filter(|_| is_share).map(|(topic, _)| (&*name, &**topic)).collect();
    pairs.dedup();
    let awaiting = gateway.awaiting(&pairs).await;
    let by_topic: Value =
        pairs.iter().map(|(group, topic)| (*topic, awaiting.of(group, topic).known())).collect();
    let total = is_share.then(|| awaiting.total(&name));
    let progress: Option<Vec<_>> = partitions.values().map(|lag| lag.records).collect();
    let jobs = progress.zip(total).map(|(all, letters)| JobCounts::of(&share::total(all), letters.known()));

    let partitions = partitions.into_iter().map(|((topic, number), lag)| {
        let PartitionLag { committed, end, lag, members, records } = lag;
        let member = members.last().filter(|_| group.group_type != GroupType::Share);
        json!({
            "topic": topic, "partition": number, "member": member, "members": members, "committed": committed,
            "end": end, "lag": lag, "records": records.map(|it| share::counts(&it, '_')),
            "oldest_waiting_ms": records.map(|it| it.oldest_waiting_ms), "next_due_ms": records.and_then(|it| it.next_due_ms),
            "at_delay_bound": records.map(|it| it.is_at_delay_bound),
        })
    });
    let partitions: Value = partitions.collect();
    let mut described = json!({
        "group": name, "group_type": group.group_type.as_str(), "state": group.state, "assignor": group.assignor,
        "members": group.members, "partitions": partitions, "configs": configs,
        "awaiting_redrive": total.and_then(|it| it.known()), "awaiting_redrive_complete": total.map(|it| it.is_complete),
        "awaiting_redrive_by_topic": by_topic, "redrive_position": group.is_redrive_position(),
    });
    if let Some(jobs) = jobs {
        described["jobs"] = json!(jobs);
    }
    if gateway.is_queue(&principal, &name) {
        described["dead_letter_sources"] = json!(gateway.dead_letter_sources(&principal, &name));
    }
    Ok(json(StatusCode::OK, &described))
}

pub(crate) async fn delete(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    let is_dry_run = Query::parse(&uri, &["dry_run"])?.flag("dry_run")?;
    gateway.check(&principal, Operation::Delete, Resource::Group(&name))?;
    let (group, client) = (consumer(Some(&name))?, gateway.once.with_timeout(RETRY_TIMEOUT));
    let mut deleted = json!({"group": name});
    if let Some(warning) = gateway.deletion_warning(group).await? {
        deleted["warning"] = warning.into();
    }
    if is_dry_run {
        gateway.group_view(group).await?.ok_or_else(|| absent(group))?;
        deleted["dry_run"] = true.into();
        return Ok(json(StatusCode::OK, &deleted));
    }

    retry(|| async {
        client.delete_group(group).await.map_err(|error| match error.code() {
            Some(ResponseError::GroupIdNotFound) => Failed::Refused(absent(group)),
            _ => refusal(group, error),
        })
    })
    .await?;
    Ok(json(StatusCode::OK, &deleted))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ResetOffsetsBody {
    to: Option<String>,
    shift_by: Option<i64>,
    topic: Option<String>,
    partition: Option<i32>,
    #[serde(default)]
    dry_run: bool,
}

impl ResetOffsetsBody {
    fn reset(&self) -> Result<Reset<'_>, HttpError> {
        let (topic, partition) = (self.topic.as_deref(), self.partition);
        let is_whole = topic.is_some() || partition.is_none();
        match (self.to.as_deref().map(target).transpose()?, self.shift_by) {
            (Some(target), None) if is_whole => Ok(Reset { to: Move::To(target), topic, partition }),
            (None, Some(count)) if is_whole => Ok(Reset { to: Move::By(count), topic, partition }),
            _ => Err(HttpError::invalid(
                "specify either 'to' or 'shift_by'. 'partition' also requires 'topic'",
            )),
        }
    }
}

pub(crate) async fn reset(
    State(gateway): State<Admin>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
    request: Request,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    let wanted: ResetOffsetsBody =
        gateway.receive_json(&principal, request, r#"{"to": "earliest", "topic": "lines"}"#).await?;
    let (reset, dry_run) = (wanted.reset()?, wanted.dry_run);
    gateway.check(&principal, Operation::Read, Resource::Group(&name))?;
    let group = gateway.group_view(&name).await?;
    if !dry_run && group.as_ref().is_some_and(|group| !group.members.is_empty()) {
        return Err(has_members(&name));
    }
    let group_type = group.map_or(GroupType::Classic, |group| group.group_type);
    let offsets = gateway.client.group_offsets(&name, group_type).await?;
    let mut topics = Vec::new();
    for topic in reset.topics(&offsets) {
        gateway.check(&principal, Operation::Read, Resource::Topic(&topic))?;
        topics.push(gateway.topic(&topic).await?);
    }
    // Nothing is committed until all new offsets are known.
    let after = gateway.client.plan_reset(&offsets, reset).await.map_err(|error| match error {
        ResetError::Client(error) => error.into(),
        ResetError::NoSuchPartition => {
            let topic = reset.topic.unwrap_or_default();
            let why = format!("topic '{topic}' has no partition {}", reset.partition.unwrap_or_default());
            HttpError::new(StatusCode::NOT_FOUND, why)
        }
        ResetError::NoOffsets => HttpError::new(
            StatusCode::NOT_FOUND,
            "the group has no offsets in the selected partitions: specify an existing 'topic', and use 'to'",
        ),
    })?;
    let repeated_jobs = match group_type {
        GroupType::Share => gateway.displayed().jobs_repeated_from(&name, &after).await.ok(),
        _ => None,
    };
    let chosen: Vec<_> = after.keys().cloned().collect();
    let bounds = gateway.display.bounds(&chosen, Isolation::ReadUncommitted).await.known;

    let changes = topics.iter().map(|topic| {
        let of_topic = after.range((topic.name.to_string(), 0)..=(topic.name.to_string(), i32::MAX));
        (topic, of_topic.map(|(partition, offset)| (partition.clone(), *offset)).collect::<BTreeMap<_, _>>())
    });
    let changes: Vec<_> = changes.filter(|(_, offsets)| !dry_run && !offsets.is_empty()).collect();
    for (done, (topic, offsets)) in changes.into_iter().enumerate() {
        gateway.set_offsets(topic, &name, group_type, offsets).await.map_err(|error| match done {
            0 => error,
            _ => HttpError::new(
                StatusCode::GATEWAY_TIMEOUT,
                format!(
                    "the reset is confirmed only for the topics before '{}': {}",
                    topic.name, error.message
                ),
            ),
        })?;
    }
    let before = offsets.positions();
    let partitions = after.iter().map(|(partition @ (topic, number), offset)| {
        let before = before.get(partition).copied().flatten();
        // As in the lag, a group without an offset, or with a deleted one, is at the first record.
        let skips = bounds.get(partition).map(|it| offset - before.unwrap_or(0).max(it.start).min(it.end));
        json!({"topic": topic, "partition": number, "before": before, "after": offset, "skips": skips})
    });
    let partitions: Value = partitions.collect();
    Ok(json(
        StatusCode::OK,
        &json!({"group": name, "dry_run": dry_run, "partitions": partitions, "repeated_jobs": repeated_jobs}),
    ))
}
