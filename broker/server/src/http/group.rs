//! One consumer group: its members and its lag, and changes to its offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, Request, State};
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use broker_coordinators::group::subscription;
use broker_core::record::Isolation;
use broker_core::service::group::GroupState;
use broker_kafka::gather;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{DeleteGroupsRequest, DescribeGroupsRequest, OffsetFetchRequest};
use manager_metadata::access::{Operation, Resource};
use serde::Deserialize;
use serde_json::{Value, json};

use super::auth::Principal;
use super::error::{HttpError, json};
use super::gateway::{Failed, Gateway, persist, repeatable};
use super::groups::{DESCRIBE_GROUPS, OFFSET_FETCH};
use super::offsets::{BROKERS_AT_ONCE, Positions, Seek, WITHIN, consumer, text};
use super::query::Query;

/// The committed offsets of a group, by topic.
type Committed = BTreeMap<String, Positions>;

impl Gateway {
    /// The members and the offsets of a group.
    async fn group(&self, name: &str) -> Result<(DescribedGroup, Committed), HttpError> {
        let name = consumer(Some(name))?;
        let attempt = || async {
            let coordinator = self.coordinator(name).await?;
            let check = |code| Failed::from_code(code, None).map_or(Ok(()), Err);
            let request = DescribeGroupsRequest::default().with_groups(vec![text(name).into()]);
            let group =
                repeatable(self.call(coordinator, &request, DESCRIBE_GROUPS, WITHIN).await)?.groups.pop();
            let wanted =
                OffsetFetchRequestGroup::default().with_group_id(text(name).into()).with_topics(None);
            let request = OffsetFetchRequest::default().with_groups(vec![wanted]);
            let offsets =
                repeatable(self.call(coordinator, &request, OFFSET_FETCH, WITHIN).await)?.groups.pop();
            let (group, offsets) = (group.unwrap_or_default(), offsets.unwrap_or_default());
            check(group.error_code).and(check(offsets.error_code))?;
            let committed = offsets.topics.into_iter().map(|topic| {
                let offsets = topic.partitions.iter().map(|it| (it.partition_index, it.committed_offset));
                (topic.name.to_string(), offsets.filter(|(_, offset)| *offset >= 0).collect())
            });
            Ok((group, committed.collect()))
        };
        persist(attempt).await
    }
}

fn absent(name: &str) -> HttpError {
    HttpError::new(StatusCode::NOT_FOUND, format!("group '{name}' does not exist"))
}

fn has_members(name: &str) -> HttpError {
    HttpError::new(StatusCode::CONFLICT, format!("group '{name}' has members: stop its consumers first"))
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
    let (group, committed) = gateway.group(&name).await?;
    if group.group_state.as_str() == GroupState::Dead.as_str() {
        return Err(absent(&name));
    }
    // The member, if there is one, of each partition that has a member or an offset.
    let mut owners: BTreeMap<&str, BTreeMap<i32, Option<&str>>> = BTreeMap::new();
    for (topic, offsets) in &committed {
        owners.insert(topic, offsets.keys().map(|number| (*number, None)).collect());
    }
    for member in group.members.iter().filter(|_| group.protocol_type.as_str() == "consumer") {
        for (topic, numbers) in subscription::assigned(&member.member_assignment).unwrap_or_default() {
            owners
                .entry(topic)
                .or_default()
                .extend(numbers.into_iter().map(|number| (number, Some(&*member.member_id))));
        }
    }
    owners.retain(|topic, _| gateway.may(&principal, Operation::Describe, &Resource::Topic(topic)));
    let topics: Vec<_> = owners
        .into_iter()
        .filter_map(|(name, owners)| Some((gateway.backend.topic(name)?, owners)))
        .collect();
    let (gateway, committed) = (&gateway, &committed);
    let partitions = gather::each(&topics, BROKERS_AT_ONCE, |(topic, owners)| async move {
        let numbers: Vec<i32> = owners.keys().copied().collect();
        let bounds = gateway.known_bounds(topic, &numbers, Isolation::ReadUncommitted).await;
        let partition = |(number, member): (&i32, &Option<&str>)| {
            let (offset, bounds) =
                (committed.get(&*topic.name).and_then(|it| it.get(number)), bounds.get(number));
            json!({
                "topic": &*topic.name, "partition": number, "member": member, "committed": offset,
                "end": bounds.map(|bounds| bounds.end), "lag": bounds.zip(offset).map(|(bounds, offset)| bounds.lag(*offset)),
            })
        };
        owners.iter().map(partition).collect::<Vec<_>>()
    });
    let partitions: Value = partitions.await.into_iter().flatten().collect();
    let members = group.members.iter().map(|member| {
        json!({
            "member": member.member_id.as_str(), "instance": member.group_instance_id.as_deref(),
            "client": member.client_id.as_str(), "host": member.client_host.as_str(),
        })
    });
    let described = json!({
        "group": name, "state": group.group_state.as_str(), "assignor": group.protocol_data.as_str(),
        "members": members.collect::<Value>(), "partitions": partitions,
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
        let response = gateway.call(gateway.coordinator(&name).await?, &request, 2, WITHIN).await?;
        let code = response.results.first().map_or(0, |result| result.error_code);
        match ResponseError::try_from_code(code) {
            Some(ResponseError::GroupIdNotFound) => Err(Failed::Refused(absent(&name))),
            Some(ResponseError::NonEmptyGroup) => Err(Failed::Refused(has_members(&name))),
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
    let (group, committed) = gateway.group(&name).await?;
    if !reset.dry_run && !group.members.is_empty() {
        return Err(has_members(&name));
    }
    let topics: BTreeSet<&String> =
        reset.topic.as_ref().map_or_else(|| committed.keys().collect(), |topic| [topic].into());
    // Nothing is committed until all new offsets are known.
    let mut plans = Vec::new();
    for topic in topics {
        gateway.check(&principal, Operation::Read, Resource::Topic(topic))?;
        let (before, topic) =
            (committed.get(topic).cloned().unwrap_or_default(), gateway.topic(topic).await?);
        let is_chosen = |number: &i32| {
            let needs_offset = reset.topic.is_none() || reset.shift_by.is_some();
            reset.partition.is_none_or(|chosen| chosen == *number)
                && (before.contains_key(number) || !needs_offset)
        };
        let numbers: Vec<i32> = (0..topic.partitions.len() as i32).filter(is_chosen).collect();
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
            gateway.commit(&topic, &name, &after).await.map_err(|error| match partitions.len() {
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
