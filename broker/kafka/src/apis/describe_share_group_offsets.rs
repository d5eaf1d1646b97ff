//! DescribeShareGroupOffsets: how far share groups have come in their partitions (KIP-932).
//!
//! Version 1 adds the lag to the response (KIP-1226). The crate knows only version 0, so the response is written here.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

use broker_core::protocol::extensions::{READ_STATE, SHARE_PROGRESS, STATE_PAGES};
use broker_core::service::PartitionError;
use broker_core::service::group::GroupError;
use broker_core::service::share::ShareProgress;
use broker_core::share::QueueState;
use bytes::{Buf, BufMut, Bytes};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use manager_metadata::access::{Operation, Resource};
use manager_metadata::{PartitionId, TopicId};

use super::call::{Call, CallError};
use super::group_names::{GROUPS_AT_ONCE, check_named, group};
use crate::need::Need;
use crate::response_budget::{Reserved, Response};
use crate::wire::{Api, Field, Layout, Reply, ReplyWriter, Request, Shape};
use crate::{error_code, gather};

pub(super) const API: Api = Api {
    key: ApiKey::DescribeShareGroupOffsets,
    versions: 0..=1,
    needs: &[Need::group(Operation::Describe), Need::topic(Operation::Describe)],
    fields: &[Field::new("groups", Shape::Structs(GROUP))],
};
const GROUP: &[Field] = &[Field::new("group id", Shape::Text), Field::new("topics", Shape::Structs(TOPIC))];
const TOPIC: &[Field] = &[Field::new("topic name", Shape::Text), Field::new("partitions", Shape::Numbers(4))];

/// From this version on, the response has the lag.
const LAG_SINCE: i16 = 1;
/// How long to wait for changes that other brokers have just confirmed.
const CATCH_UP: Duration = Duration::from_millis(500);
/// The memory for one partition, until the response is encoded.
const PARTITION_BYTES: usize = 300;
/// The largest state that a client gets in JSON. That JSON has about 10 MB.
const WHOLE_STATE_BYTES_MAX: usize = 2 << 20;

struct DescribedTopic {
    name: String,
    /// `None` if it does not exist, or if the client may not see it.
    id: Option<TopicId>,
    partitions: Vec<(i32, Result<ShareProgress, PartitionError>)>,
}

type Described = Result<(Vec<DescribedTopic>, Reserved), GroupError>;

pub(super) async fn answer(mut call: Call<'_>) -> Result<Response, CallError> {
    let mut request: DescribeShareGroupOffsetsRequest = call.decode().await?;
    // Each group is described once. Otherwise a small request could cause a huge response.
    let mut seen = HashSet::new();
    request.groups.retain(|wanted| seen.insert(wanted.group_id.clone()));
    let _ = call.backend().catch_up(CATCH_UP).await;
    let reply = if READ_STATE.is_in(&request.unknown_tagged_fields) {
        answer_with_state(&call, &request).await
    } else {
        let is_alone = request.groups.len() == 1;
        let groups = gather::each(&request.groups, GROUPS_AT_ONCE, |it| describe(&call, it, is_alone)).await;
        encode(call.request, &request, groups)
    };
    let memory = call.context.responses.groups(reply.remaining()).await.ok_or(CallError::NoMemory)?;
    Ok(call.answer_encoded(reply, memory))
}

/// Answers with pages if the client asks for them, and otherwise with JSON.
async fn answer_with_state(call: &Call<'_>, request: &DescribeShareGroupOffsetsRequest) -> Reply {
    let as_json = |found: Result<Option<QueueState>, ResponseError>| {
        let code = found.as_ref().err().map_or(0, |error| error.code());

        with_only_tag(call.request, READ_STATE.response(&(code, found.ok().flatten()))).with_error(code != 0)
    };
    let state = match queue_state(call, request).await {
        Ok(Some(state)) => state,
        other => return as_json(other),
    };

    match STATE_PAGES.request_in(&request.unknown_tagged_fields) {
        Some(wanted) => match state.answer(&wanted) {
            Some(pages) => with_only_tag(call.request, STATE_PAGES.response(&pages.into())),
            None => as_json(Err(ResponseError::InvalidRequest)),
        },
        None if state.bytes() > WHOLE_STATE_BYTES_MAX => as_json(Err(ResponseError::MessageTooLarge)),
        None => as_json(Ok(Some(state))),
    }
}

/// The state of the request's only group in its only partition, which this broker must lead.
async fn queue_state(
    call: &Call<'_>,
    request: &DescribeShareGroupOffsetsRequest,
) -> Result<Option<QueueState>, ResponseError> {
    let [wanted] = &request.groups[..] else { return Err(ResponseError::InvalidRequest) };
    let Some([topic]) = wanted.topics.as_deref() else { return Err(ResponseError::InvalidRequest) };
    let [index] = topic.partitions[..] else { return Err(ResponseError::InvalidRequest) };

    call.authorizer().group(Operation::Describe, &wanted.group_id).map_err(error_code::of_denied)?;
    call.authorizer().topic(Operation::Describe, &topic.topic_name).map_err(error_code::of_denied)?;

    let (id, _) = call.backend().topic_id(&topic.topic_name).ok_or(ResponseError::UnknownTopicOrPartition)?;
    let found = call.backend().queue_state(&wanted.group_id, id, index);
    let Some(captured) = found.map_err(|error| error_code::of_partition(&error))? else { return Ok(None) };
    captured.encode().await.map(Some).map_err(|_| ResponseError::NotLeaderOrFollower)
}

/// A response without groups.
fn with_only_tag(header: &Request, (tag, value): (i32, Bytes)) -> Reply {
    let mut writer = ReplyWriter::new(header.correlation_id, Layout::Flexible, Layout::Flexible);
    writer.millis(Duration::ZERO);
    writer.count(Some(0));
    writer.one_tag(tag as u32, |tag| tag.body().put_slice(&value));
    writer.finish()
}

async fn describe(
    call: &Call<'_>,
    wanted: &DescribeShareGroupOffsetsRequestGroup,
    is_alone: bool,
) -> Described {
    let backend = call.backend();
    check_named(call.authorizer(), Operation::Describe, &wanted.group_id)?;

    let mut topics = Vec::new();
    for (name, partitions) in wanted_partitions(call, wanted) {
        let allowed = call.authorizer().topic(Operation::Describe, &name);
        let id = backend.topic_id(&name).filter(|_| allowed.is_ok()).map(|(id, _)| id);
        let unread = allowed.map(|()| ShareProgress::default()).map_err(PartitionError::from);
        let partitions = partitions.into_iter().map(|index| (index, unread.clone())).collect();
        topics.push(DescribedTopic { name, id, partitions });
    }

    // These offsets wait for those of the other groups. Without room, the client asks again.
    let count: usize = topics.iter().map(|topic| topic.partitions.len()).filter(|_| !is_alone).sum();
    let memory = call.context.responses.hold(count * PARTITION_BYTES).ok_or(GroupError::Loading)?;

    let mut asked = Vec::new();
    let mut places = Vec::new();
    for topic in &mut topics {
        for (index, place) in &mut topic.partitions {
            if let Some(partition) = topic.id.zip(PartitionId::from_kafka(*index)) {
                asked.push(partition);
                places.push(place);
            }
        }
    }

    let found = backend.share_offsets(group(&wanted.group_id), asked).await?;
    places.into_iter().zip(found).for_each(|(place, progress)| *place = progress);
    Ok((topics, memory))
}

/// The partitions that the request names, each once. Without a list, those of all topics of the group that the client may see.
fn wanted_partitions(
    call: &Call<'_>,
    wanted: &DescribeShareGroupOffsetsRequestGroup,
) -> BTreeMap<String, BTreeSet<i32>> {
    let (backend, mut all) = (call.backend(), BTreeMap::<String, BTreeSet<i32>>::new());
    if let Some(topics) = &wanted.topics {
        topics.iter().for_each(|it| all.entry(it.topic_name.to_string()).or_default().extend(&it.partitions));
    } else if let Some(stored) = backend.share_group(&wanted.group_id) {
        for name in stored.topics().filter_map(|id| backend.topic_name(id)) {
            if call.authorizer().may(Operation::Describe, Resource::Topic(&name)) {
                all.insert(name.to_string(), (0..).take(backend.partition_count(Some(&name))).collect());
            }
        }
    }
    all
}

fn encode(header: &Request, request: &DescribeShareGroupOffsetsRequest, groups: Vec<Described>) -> Reply {
    let mut encoder = Encoder {
        writer: ReplyWriter::new(header.correlation_id, Layout::Flexible, Layout::Flexible),
        has_lag: header.version >= LAG_SINCE,
        has_progress: SHARE_PROGRESS.is_in(&request.unknown_tagged_fields),
        has_error: false,
    };
    encoder.writer.millis(Duration::ZERO);
    encoder.writer.count(Some(groups.len()));
    request.groups.iter().zip(groups).for_each(|(wanted, found)| encoder.group(&wanted.group_id, &found));
    encoder.writer.no_tags();
    encoder.writer.finish().with_error(encoder.has_error)
}

struct Encoder {
    writer: ReplyWriter,
    has_lag: bool,
    has_progress: bool,
    has_error: bool,
}

impl Encoder {
    fn group(&mut self, name: &str, found: &Described) {
        let topics = found.as_ref().map_or(&[][..], |(topics, _)| topics);
        self.writer.text(Some(name));
        self.writer.count(Some(topics.len()));
        for topic in topics {
            self.writer.text(Some(&topic.name));
            self.writer.uuid(topic.id.map(TopicId::as_uuid).unwrap_or_default());
            self.writer.count(Some(topic.partitions.len()));
            topic.partitions.iter().for_each(|(index, found)| self.partition(*index, found));
            self.writer.no_tags();
        }
        self.error(found.as_ref().err().map(|error| (error_code::of_group(error), error.to_string())));
        self.writer.no_tags();
    }

    fn partition(&mut self, index: i32, found: &Result<ShareProgress, PartitionError>) {
        let started = found.as_ref().ok().and_then(|progress| Some((progress.start_offset?, progress.lag)));
        self.writer.i32(index);
        self.writer.i64(started.map_or(-1, |(start, _)| start));
        // The leader epoch, which Kafka does not track for a start offset either.
        self.writer.i32(0);
        if self.has_lag {
            self.writer.i64(started.map_or(-1, |(_, lag)| lag.try_into().unwrap_or(i64::MAX)));
        }
        self.error(found.as_ref().err().map(|error| (error_code::of_partition(error), error.to_string())));
        let progress = found.as_ref().ok().filter(|_| self.has_progress);
        match progress.map(|progress| SHARE_PROGRESS.response(progress)) {
            Some((tag, json)) => self.writer.one_tag(tag as u32, |out| out.body().put_slice(&json)),
            None => self.writer.no_tags(),
        }
    }

    fn error(&mut self, error: Option<(ResponseError, String)>) {
        self.has_error |= error.is_some();
        self.writer.i16(error.as_ref().map_or(0, |(code, _)| code.code()));
        self.writer.text(error.as_ref().map(|(_, message)| message.as_str()));
    }
}

#[cfg(any(test, feature = "testing"))]
pub(super) fn full_request(_version: i16) -> DescribeShareGroupOffsetsRequest {
    use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestTopic;

    use crate::wire::text;

    let topic = DescribeShareGroupOffsetsRequestTopic::default()
        .with_topic_name(text("lines").into())
        .with_partitions(vec![0, 1]);
    let group = |name, topics| {
        DescribeShareGroupOffsetsRequestGroup::default().with_group_id(text(name).into()).with_topics(topics)
    };
    DescribeShareGroupOffsetsRequest::default()
        .with_groups(vec![group("a", None), group("b", Some(vec![topic]))])
}
