//! One group: its members and its lag, and changes to its offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_core::record::Isolation;
use broker_core::service::TopicInfo;
use broker_core::service::group::GroupType;
use broker_kafka::gather;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, OffsetFetchRequest,
    ShareGroupDescribeRequest,
};
use manager_metadata::FeatureLevel;
use manager_metadata::access::{Operation, Resource};
use raft_core::NodeId;
use serde::Deserialize;
use serde_json::{Value, json};

use super::auth::Principal;
use super::error::{HttpError, json};
use super::gateway::{Failed, Gateway, PATIENCE, persist, repeatable, unavailable};
use super::groups::OFFSET_FETCH;
use super::offsets::{BROKERS_AT_ONCE, Positions, Seek, WITHIN, consumer, text};
use super::query::Query;
use crate::group_view::lag::{self, Committed};
use crate::group_view::{Describe, GroupView, Place, share};

fn check(code: i16) -> Result<(), Failed> {
    repeatable(Failed::from_code(code, None).map_or(Ok(()), Err))
}

impl Gateway {
    /// The group with this name, of whichever type.
    pub(super) async fn group_view(&self, name: &str) -> Result<Option<GroupView>, HttpError> {
        let name = consumer(Some(name))?;
        persist(|| async {
            let (coordinator, level) = (self.coordinator(name).await?, self.backend.feature_level());
            let mut found = self.view_as::<DescribeGroupsRequest>(coordinator, name).await?;
            if found.is_none() && level >= FeatureLevel::CONSUMER_GROUPS {
                found = self.view_as::<ConsumerGroupDescribeRequest>(coordinator, name).await?;
            }
            if found.is_none() && level >= FeatureLevel::SHARE_GROUPS {
                found = self.view_as::<ShareGroupDescribeRequest>(coordinator, name).await?;
            }
            Ok(found)
        })
        .await
    }

    async fn view_as<R: Describe>(
        &self,
        coordinator: NodeId,
        name: &str,
    ) -> Result<Option<GroupView>, Failed> {
        let request = R::of(vec![text(name).into()]);
        let response = repeatable(self.call(coordinator, &request, R::VERSION, WITHIN).await)?;
        R::groups(&response).pop().unwrap_or(Ok(None)).or_else(|code| check(code).map(|()| None))
    }

    /// The committed offsets of a group. For a share group, its start offsets and its records.
    async fn group_offsets(
        &self,
        name: &str,
        is_share: bool,
    ) -> Result<(Committed, share::Progress), HttpError> {
        persist(|| async {
            let (coordinator, mut committed) = (self.coordinator(name).await?, Committed::new());
            if is_share {
                let request = share::progress_request([text(name).into()]);
                let mut response =
                    repeatable(self.call(coordinator, &request, share::VERSION, WITHIN).await)?;
                let group = response.groups.pop().unwrap_or_default();
                check(group.error_code)?;
                let progress = share::progress(&group);
                for ((topic, number), progress) in &progress {
                    let start = progress.and_then(|it| it.start_offset);
                    committed.entry(topic.clone()).or_default().extend(start.map(|start| (*number, start)));
                }
                return Ok((committed, progress));
            }
            let wanted =
                OffsetFetchRequestGroup::default().with_group_id(text(name).into()).with_topics(None);
            let request = OffsetFetchRequest::default().with_groups(vec![wanted]);
            let mut response = repeatable(self.call(coordinator, &request, OFFSET_FETCH, WITHIN).await)?;
            let group = response.groups.pop().unwrap_or_default();
            check(group.error_code)?;
            Ok((lag::committed(&group), share::Progress::new()))
        })
        .await
    }

    /// Sets the start offsets of a share group in one topic.
    async fn reset_shared(&self, topic: &TopicInfo, name: &str, after: &Positions) -> Result<(), HttpError> {
        let offsets = after.iter().map(|(number, offset)| ((topic.name.to_string(), *number), *offset));
        let request = share::reset_request(text(name).into(), &offsets.collect());
        // It is not repeated after an unknown outcome, because workers may have settled records since.
        persist(|| async {
            let coordinator = self.coordinator(name).await?;
            self.check_same(topic).map_err(Failed::Refused)?;
            match share::reset_error(&self.call(coordinator, &request, share::VERSION, PATIENCE).await?) {
                code if code == ResponseError::NonEmptyGroup.code() => {
                    Err(Failed::Refused(has_members(name)))
                }
                code if code == ResponseError::InvalidRequest.code() => {
                    Err(Failed::Refused(letters_wait(name)))
                }
                code => Failed::from_code(code, None).map_or(Ok(()), Err),
            }
        })
        .await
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
        "records of group '{name}' wait for its dead-letter topic: repair that, or give them up by deleting the config \
         errors.deadletterqueue.topic.name"
    );
    HttpError::new(StatusCode::CONFLICT, why)
}

pub(super) async fn describe(
    State(gateway): State<Arc<Gateway>>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    gateway.check(&principal, Operation::Describe, Resource::Group(&name))?;
    let _turn = gateway.reading.acquire(&principal.client(), 1).await;
    let group = gateway.group_view(&name).await?.ok_or_else(|| absent(&name))?;
    let is_share = group.group_type == GroupType::Share;
    let (committed, progress) = gateway.group_offsets(&name, is_share).await?;
    let configs = gateway.shown_configs(&principal, &group).await?;
    // The members of each partition of the topics that the group reads.
    let mut owners: BTreeMap<&str, BTreeMap<i32, Vec<&str>>> = BTreeMap::new();
    for (topic, offsets) in &committed {
        owners.insert(topic, offsets.keys().map(|number| (*number, Vec::new())).collect());
    }
    for (topic, number) in progress.keys() {
        owners.entry(topic).or_default().entry(*number).or_default();
    }
    for (member, topic, numbers) in group.assignments() {
        // The leader of a classic group can assign partitions that do not exist.
        let count = gateway.backend.topic(topic).map_or(0, |topic| topic.partitions.len() as i32);
        for number in numbers.range(0..count) {
            owners.entry(topic).or_default().entry(*number).or_default().push(member);
        }
    }
    owners.retain(|topic, _| gateway.may(&principal, Operation::Describe, &Resource::Topic(topic)));
    let mut topics: Vec<_> = owners
        .into_iter()
        .filter_map(|(name, owners)| Some((gateway.backend.topic(name)?, owners)))
        .collect();
    for (topic, owners) in topics.iter_mut().filter(|_| !is_share) {
        for number in 0..topic.partitions.len() as i32 {
            owners.entry(number).or_default();
        }
    }
    let (gateway, committed, progress) = (&gateway, &committed, &progress);
    let partitions = gather::each(&topics, BROKERS_AT_ONCE, |(topic, owners)| async move {
        let numbers: Vec<i32> = owners.keys().copied().collect();
        let bounds = gateway.known_bounds(topic, &numbers, Isolation::ReadUncommitted).await;
        let partition = |(number, members): (&i32, &Vec<&str>)| {
            let (offset, bounds) =
                (committed.get(&*topic.name).and_then(|it| it.get(number)), bounds.get(number));
            let records = progress.get(&(topic.name.to_string(), *number)).copied().flatten();
            let (member, lag) = match is_share {
                true => (None, records.map(|it| it.lag as i64)),
                false => (members.last(), bounds.map(|bounds| bounds.lag(offset.copied().unwrap_or(0)))),
            };
            json!({
                "topic": &*topic.name, "partition": number, "member": member, "members": members, "committed": offset,
                "end": bounds.map(|bounds| bounds.end), "lag": lag, "records": records.map(|it| share::counts(&it, '_')),
            })
        };
        owners.iter().map(partition).collect::<Vec<_>>()
    });
    let partitions: Value = partitions.await.into_iter().flatten().collect();
    let described = json!({
        "group": name, "group_type": group.group_type.as_str(), "state": group.state, "assignor": group.assignor,
        "members": group.members, "partitions": partitions, "configs": configs,
    });
    Ok(json(StatusCode::OK, &described))
}

pub(super) async fn delete(
    State(gateway): State<Arc<Gateway>>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    gateway.check(&principal, Operation::Delete, Resource::Group(&name))?;
    let request = DeleteGroupsRequest::default().with_groups_names(vec![text(consumer(Some(&name))?).into()]);
    let attempt = || async {
        let response = gateway.call(gateway.coordinator(&name).await?, &request, 2, PATIENCE).await?;
        let code = response.results.first().map_or(0, |result| result.error_code);
        match ResponseError::try_from_code(code) {
            Some(ResponseError::GroupIdNotFound) => Err(Failed::Refused(absent(&name))),
            Some(ResponseError::NonEmptyGroup) => Err(Failed::Refused(has_members(&name))),
            Some(ResponseError::InvalidRequest) => Err(Failed::Refused(letters_wait(&name))),
            _ => Failed::from_code(code, None).map_or(Ok(()), Err),
        }
    };
    persist(attempt).await?;
    Ok(json(StatusCode::OK, &json!({"group": name})))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reset {
    to: Option<String>,
    shift_by: Option<i64>,
    topic: Option<String>,
    partition: Option<i32>,
    #[serde(default)]
    dry_run: bool,
}

pub(super) async fn reset(
    State(gateway): State<Arc<Gateway>>,
    Extension(principal): Extension<Principal>,
    Path(name): Path<String>,
    uri: Uri,
    request: Request,
) -> Result<Response, HttpError> {
    Query::parse(&uri, &[])?;
    let reset: Reset =
        gateway.receive_json(&principal, request, r#"{"to": "earliest", "topic": "lines"}"#).await?;
    let seek = reset.to.as_deref().map(Seek::parse).transpose()?;
    if seek.is_some() == reset.shift_by.is_some() || reset.partition.is_some() && reset.topic.is_none() {
        return Err(HttpError::invalid("name either to or shift_by, and a partition only with its topic"));
    }
    gateway.check(&principal, Operation::Read, Resource::Group(&name))?;
    let group = gateway.group_view(&name).await?;
    if !reset.dry_run && group.as_ref().is_some_and(|group| !group.members.is_empty()) {
        return Err(has_members(&name));
    }
    let is_share = group.is_some_and(|group| group.group_type == GroupType::Share);
    let (committed, progress) = gateway.group_offsets(&name, is_share).await?;
    let topics: BTreeSet<&String> =
        reset.topic.as_ref().map_or_else(|| committed.keys().collect(), |topic| [topic].into());
    // Nothing is committed until all new offsets are known.
    let mut plans = Vec::new();
    for topic in topics {
        gateway.check(&principal, Operation::Read, Resource::Topic(topic))?;
        let (before, topic) =
            (committed.get(topic).cloned().unwrap_or_default(), gateway.topic(topic).await?);
        let is_chosen = |number: &i32| {
            let needs_offset = reset.topic.is_none() && !is_share || reset.shift_by.is_some();
            reset.partition.is_none_or(|chosen| chosen == *number)
                && (before.contains_key(number) || !needs_offset)
        };
        let numbers: Vec<i32> = (0..topic.partitions.len() as i32).filter(is_chosen).collect();
        let is_silent = |((name, _), found): (&Place, &Option<_>)| **name == *topic.name && found.is_none();
        if reset.shift_by.is_some() && progress.iter().any(is_silent) {
            return Err(unavailable(&format!("a leader of topic '{}' does not answer", topic.name)));
        }
        let bounds =
            persist(|| gateway.bounds(&topic.name, numbers.iter().copied(), Isolation::ReadUncommitted))
                .await?;
        let after: Positions = match seek {
            Some(seek) => gateway.seek(&topic, &bounds, seek).await?,
            None => {
                let shifted = |number| before[number].saturating_add(reset.shift_by.unwrap_or(0));
                bounds.iter().map(|(number, it)| (*number, shifted(number).clamp(it.start, it.end))).collect()
            }
        };
        plans.extend((!after.is_empty()).then_some((topic, before, after)));
    }
    if plans.is_empty() {
        return Err(HttpError::new(
            StatusCode::NOT_FOUND,
            "the group has no offsets there: name a topic, and use to",
        ));
    }
    let mut partitions = Vec::new();
    for (topic, before, after) in plans {
        if !reset.dry_run {
            let made = match is_share {
                true => gateway.reset_shared(&topic, &name, &after).await,
                false => gateway.commit(&topic, &name, &after).await,
            };
            made.map_err(|error| match partitions.len() {
                0 => error,
                _ => HttpError::new(
                    StatusCode::GATEWAY_TIMEOUT,
                    format!(
                        "only the topics before '{}' are reset for certain: {}",
                        topic.name, error.message
                    ),
                ),
            })?;
        }
        partitions.extend(after.iter().map(|(number, offset)| {
            json!({"topic": &*topic.name, "partition": number, "before": before.get(number), "after": offset})
        }));
    }
    Ok(json(StatusCode::OK, &json!({"group": name, "dry_run": reset.dry_run, "partitions": partitions})))
}
