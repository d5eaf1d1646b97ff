//! The `ack` of an answer, such as `0:5,2:9@1f0c77ab`: the position after its messages, and the start of the topic's id.
//!
//! A topic can be deleted and created again while a consumer holds an `ack`. Its offsets would then skip messages of the new
//! topic.

use manager_metadata::TopicId;

use crate::error::HttpError;
use crate::message::Message;
use crate::offsets::Positions;

/// The `ack` that confirms these messages. Empty if there are none.
pub(crate) fn after(messages: &[Message], topic: TopicId) -> String {
    let after = messages.iter().map(|message| (message.partition, message.content.offset.as_i64() + 1));
    // Messages of one partition are in order, so the last one stays.
    to(&after.collect(), topic)
}

/// The `ack` that moves a consumer to these positions.
pub(crate) fn to(positions: &Positions, topic: TopicId) -> String {
    if positions.is_empty() {
        return String::new();
    }
    let parts: Vec<String> =
        positions.iter().map(|(partition, offset)| format!("{partition}:{offset}")).collect();
    format!("{}@{}", parts.join(","), tag(topic))
}

/// The positions that an `ack` confirms: none, if it is of another topic. A person may leave the topic out.
pub(crate) fn parse(ack: &str, topic: TopicId) -> Result<Positions, HttpError> {
    let invalid = || HttpError::invalid(format!("invalid ack '{ack}': use the ack from the last response"));
    let position = |part: &str| {
        let (partition, offset) = part.split_once(':')?;
        Some((partition.parse().ok()?, offset.parse().ok()?))
    };
    let own = tag(topic);
    let (parts, named) = ack.split_once('@').unwrap_or((ack, &own));
    if named.len() != own.len() {
        return Err(invalid());
    }
    let parts = parts.split(',').filter(|part| !part.is_empty());
    let positions: Positions = parts.map(position).collect::<Option<_>>().ok_or_else(invalid)?;
    Ok(if named == own { positions } else { Positions::new() })
}

/// The first 32 bits of the id, which are random.
fn tag(topic: TopicId) -> String {
    format!("{:08x}", topic.as_uuid().as_fields().0)
}
