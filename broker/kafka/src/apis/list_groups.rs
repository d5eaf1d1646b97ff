//! ListGroups: the groups that this broker coordinates. Tools ask every broker.

use std::collections::HashSet;
use std::time::Duration;

use broker_core::protocol::extensions::USERS_OF;
use broker_core::service::group::{GroupName, GroupState, GroupType, ListedGroup};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::list_groups_request::ListGroupsRequest;
use kafka_protocol::messages::list_groups_response::{ListGroupsResponse, ListedGroup as WireGroup};
use kafka_protocol::protocol::StrBytes;
use manager_metadata::TopicId;
use manager_metadata::access::{Operation, Resource};
use manager_metadata::groups::ShareGroup;

use super::call::{Call, CallError};
use crate::error_code;
use crate::need::Need;
use crate::response_budget::Response;
use crate::wire::{Api, Field, Shape, text};

pub(super) const API: Api = Api {
    key: ApiKey::ListGroups,
    versions: 0..=5,
    needs: &[Need::cluster(Operation::Describe), Need::group(Operation::Describe)],
    fields: &[
        Field::new("states filter", Shape::Texts).since(4),
        Field::new("types filter", Shape::Texts).since(5),
    ],
};

/// How long to wait for changes that other brokers have just confirmed.
const CATCH_UP: Duration = Duration::from_millis(500);

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let request: ListGroupsRequest = call.decode().await?;
    let (states, types) = (filter(&request.states_filter), filter(&request.types_filter));
    let is_wanted = |it: &ListedGroup| states(it.state.as_str()) && types(it.group_type.as_str());
    let authorizer = call.authorizer();
    let sees_all = authorizer.may(Operation::Describe, Resource::Cluster);
    let may_see =
        |group: &GroupName| sees_all || authorizer.may(Operation::Describe, Resource::Group(group.as_str()));

    let may_describe = |topic: &String| authorizer.may(Operation::Describe, Resource::Topic(topic));
    let topics =
        USERS_OF.request_in(&request.unknown_tagged_fields).filter(|topics| topics.iter().all(may_describe));
    if topics.is_some() {
        let _ = call.backend().catch_up(CATCH_UP).await;
    }

    let has_consumers = types(GroupType::Classic.as_str()) || types(GroupType::Consumer.as_str());
    let mut consumers = if has_consumers { call.backend().list_groups().await } else { Ok(Vec::new()) };
    if let (Ok(consumers), Some(topics)) = (&mut consumers, &topics) {
        keep_readers(&call, consumers, topics).await;
    }

    let groups = consumers.and_then(|consumers| {
        let may_use = topics.as_ref().map(|topics| may_use(&call, topics));
        let is_user = |group: &ShareGroup| may_use.as_ref().is_none_or(|may_use| may_use(group));

        let mut groups = call.backend().listed_share_groups(&is_user)?;
        groups.extend(consumers);
        Ok(groups)
    });

    let response = ListGroupsResponse::default();
    let response = match groups {
        Ok(groups) => {
            let listed = groups.into_iter().filter(|it| is_wanted(it) && may_see(&it.group));
            let listed = listed.map(|group| {
                WireGroup::default()
                    .with_group_id(text(group.group).into())
                    .with_protocol_type(group.protocol_type.map(text).unwrap_or_default())
                    .with_group_state(text(group.state))
                    .with_group_type(text(group.group_type))
            });
            response.with_groups(listed.collect())
        }
        Err(error) => response.with_error_code(error_code::of_group(&error).code()),
    };
    call.answer_of_any_size(&response).await
}

/// Removes the consumer groups that have no members and no offsets in these topics, if the client may know that.
async fn keep_readers(call: &Call<'_>, groups: &mut Vec<ListedGroup>, topics: &[String]) {
    let is_known_idle = |it: &ListedGroup| {
        it.state == GroupState::Empty
            && call.authorizer().may(Operation::Describe, Resource::Group(it.group.as_str()))
    };
    if !groups.iter().any(is_known_idle) {
        return;
    }

    let unrelated = call.backend().groups_without_offsets(&ids_of(call, topics)).await;
    let unrelated: HashSet<_> = unrelated.iter().map(GroupName::as_str).collect();
    groups.retain(|it| !(unrelated.contains(it.group.as_str()) && is_known_idle(it)));
}

fn ids_of(call: &Call<'_>, topics: &[String]) -> Vec<TopicId> {
    topics.iter().filter_map(|topic| call.backend().topic_id(topic)).map(|(id, _)| id).collect()
}

/// The result is false if the metadata shows that a group does not use these topics, and the client may know that.
fn may_use(call: &Call<'_>, topics: &[String]) -> impl Fn(&ShareGroup) -> bool {
    let backend = call.backend();
    let ids = ids_of(call, topics);
    let sources = topics.iter().flat_map(|topic| backend.dead_letter_sources(topic));
    let names: HashSet<_> = sources.chain(topics.iter().cloned()).collect();

    move |group| {
        let name = group.name.as_str();
        let may = |operation| call.authorizer().may(operation, Resource::Group(name));

        names.contains(name)
            || ids.iter().any(|id| group.reads(*id))
            || !may(Operation::Describe)
            || !may(Operation::DescribeConfigs)
    }
}

/// Returns whether a name passes a filter of the request. Letter case does not count, and an empty filter passes all.
fn filter(names: &[StrBytes]) -> impl Fn(&str) -> bool + use<> {
    let wanted: HashSet<String> = names.iter().map(|name| name.trim().to_ascii_lowercase()).collect();
    move |name| wanted.is_empty() || wanted.contains(&name.to_ascii_lowercase())
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(version: i16) -> ListGroupsRequest {
    let states = if version >= 4 { vec![text("Stable"), text("Empty")] } else { vec![] };
    let types = if version >= 5 { vec![text("classic"), text("consumer")] } else { vec![] };
    ListGroupsRequest::default().with_states_filter(states).with_types_filter(types)
}
