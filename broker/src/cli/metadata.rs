//! Metadata requests, for the commands about topics and groups.

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{MetadataRequest, MetadataResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use crate::client::{Client, ClientError};

/// The version of Metadata requests: the first with tagged fields.
pub(super) const METADATA: i16 = 9;

pub(super) fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}

pub(super) fn metadata(
    topics: Option<Vec<&str>>,
    client: &mut Client,
) -> Result<MetadataResponse, ClientError> {
    client.call(&metadata_request(topics), METADATA)
}

pub(super) fn metadata_request(topics: Option<Vec<&str>>) -> MetadataRequest {
    let topics = topics.map(|names| {
        names.iter().map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(name)))).collect()
    });
    MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(false)
}

pub(super) fn name_of(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_ref().map_or("", |name| name.as_str())
}
