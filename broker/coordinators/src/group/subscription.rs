//! The topics that consumers subscribe to, and the partitions that they get.
//!
//! Classic members tell each other their subscriptions in bytes that the coordinator passes on unread. It reads them only
//! before it deletes offsets, and in a group of the consumer protocol. All versions of these bytes begin like version 0: a
//! version (`i16`), and an array of topic names (apache/kafka:
//! `clients/src/main/resources/common/message/ConsumerProtocolSubscription.json`).
//!
//! Any member can choose these bytes, so the generated decoders must not read them: those allocate whatever a count says.

use std::collections::BTreeSet;

use broker_core::service::group::{ProtocolType, TopicPartitions};
use bytes::{Buf, BufMut, Bytes};

/// The topics in the metadata of all members. `None` if the members are not consumers, or if the metadata of one cannot
/// be read.
pub(super) fn topics<'a>(
    protocol_type: Option<&ProtocolType>,
    metadata: impl Iterator<Item = &'a Bytes>,
) -> Option<BTreeSet<&'a str>> {
    if protocol_type?.as_str() != ProtocolType::CONSUMER {
        return None;
    }

    let mut topics = BTreeSet::new();
    for bytes in metadata {
        topics.extend(names(bytes)?);
    }
    Some(topics)
}

/// The topics in a member's metadata. `None` if it cannot be read.
pub fn names(metadata: &[u8]) -> Option<Vec<&str>> {
    take_array(&mut metadata.get(2..)?, take_name)
}

/// The topics in a member's assignment, each with its partitions. `None` if it cannot be read.
pub fn assigned(assignment: &[u8]) -> Option<Vec<(&str, Vec<i32>)>> {
    take_partitions(&mut assignment.get(2..)?)
}

/// The newest version of subscriptions and assignments. Later ones are read like it.
const VERSION_MAX: i16 = 3;

/// All that the coordinator uses of a member's metadata.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Subscribed<'a> {
    pub(super) version: i16,
    pub(super) topics: Vec<&'a str>,
    /// The partitions that it goes on using while it joins.
    pub(super) owned: Vec<(&'a str, Vec<i32>)>,
    pub(super) rack: Option<&'a str>,
}

/// Reads a member's metadata. `None` if it is not that of a consumer.
pub(super) fn subscribed(mut metadata: &[u8]) -> Option<Subscribed<'_>> {
    let rest = &mut metadata;
    let version = rest.try_get_i16().ok().filter(|version| *version >= 0)?.min(VERSION_MAX);
    let topics = take_array(rest, take_name)?;
    take_user_data(rest)?;
    let owned = if version >= 1 { take_partitions(rest)? } else { Vec::new() };

    // Skip the generation, which precedes the rack. A null rack has the length -1, which is not read as a name.
    let rack = rest.get(4..).filter(|_| version >= 3).and_then(|mut rest| take_name(&mut rest));
    Some(Subscribed { version, topics, owned, rack: rack.filter(|rack| !rack.is_empty()) })
}

/// What the leader's assignor has added to a member's assignment. `None` if it cannot be read.
pub(super) fn user_data(assignment: &[u8]) -> Option<&[u8]> {
    let rest = &mut assignment.get(2..)?;
    take_partitions(rest)?;
    take_user_data(rest)
}

/// Encodes an assignment without user data, as the leader of a classic group would.
pub(super) fn assignment(version: i16, topics: &[TopicPartitions]) -> Bytes {
    // Names have at most 249 bytes, and a cluster has far fewer partitions than a count can hold.
    let mut bytes = Vec::new();
    bytes.put_i16(version);
    bytes.put_i32(topics.len() as i32);

    for TopicPartitions { topic, partitions } in topics {
        bytes.put_i16(topic.name.as_str().len() as i16);
        bytes.put_slice(topic.name.as_str().as_bytes());
        bytes.put_i32(partitions.len() as i32);
        partitions.iter().for_each(|partition| bytes.put_i32(partition.to_kafka()));
    }

    bytes.put_i32(-1);
    bytes.into()
}

fn take_partitions<'a>(rest: &mut &'a [u8]) -> Option<Vec<(&'a str, Vec<i32>)>> {
    take_array(rest, |rest| Some((take_name(rest)?, take_array(rest, |rest| rest.try_get_i32().ok())?)))
}

/// Null counts as empty.
fn take_user_data<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(rest.try_get_i32().ok()?).unwrap_or(0);
    rest.split_off(..length)
}

fn take_array<'a, T>(rest: &mut &'a [u8], take: impl Fn(&mut &'a [u8]) -> Option<T>) -> Option<Vec<T>> {
    let mut items = Vec::new();
    for _ in 0..rest.try_get_i32().ok()? {
        items.push(take(rest)?);
    }
    Some(items)
}

fn take_name<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    let length = usize::from(rest.try_get_u16().ok()?);
    std::str::from_utf8(rest.split_off(..length)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn consumer() -> Option<ProtocolType> {
        Some(ProtocolType::new(ProtocolType::CONSUMER))
    }

    #[test]
    fn the_topics_of_all_members_are_found_in_any_version() {
        let first = Bytes::from_static(b"\0\0\0\0\0\x02\0\x01a\0\x02bc\xff\xff\xff\xff");
        let later = Bytes::from_static(b"\0\x03\0\0\0\x01\0\x01d, and what later versions add");
        let found = topics(consumer().as_ref(), [&first, &later].into_iter());
        assert_eq!(found, Some(BTreeSet::from(["a", "bc", "d"])));
        assert_eq!(topics(consumer().as_ref(), [].into_iter()), Some(BTreeSet::new()));
    }

    #[test]
    fn owned_partitions_and_the_rack_are_read_from_the_versions_that_have_them() {
        let fields = b"\0\0\0\x01\0\x01a\0\0\0\x02ud\0\0\0\x01\0\x01a\0\0\0\x01\0\0\0\x07\0\0\0\x05\0\x02r1";
        for version in 0..=4 {
            let metadata = [&[0, version][..], fields].concat();
            let expected = Subscribed {
                version: version.min(3).into(),
                topics: vec!["a"],
                owned: if version >= 1 { vec![("a", vec![7])] } else { vec![] },
                rack: (version >= 3).then_some("r1"),
            };
            assert_eq!(subscribed(&metadata), Some(expected));
        }
        assert_eq!(subscribed(&[&[0, 1][..], &fields[..20]].concat()), None);
    }

    #[test]
    fn what_cannot_be_read_is_unknown_and_not_empty() {
        for bytes in [
            &b""[..],
            b"\0\0",
            b"\0\0\x7f\xff\xff\xff",
            b"\0\0\0\0\0\x01\0\x02a",
            b"\0\0\0\0\0\x01\0\x01\xff",
        ] {
            let metadata = Bytes::copy_from_slice(bytes);
            assert_eq!(topics(consumer().as_ref(), [&metadata].into_iter()), None, "{bytes:?}");
        }
        assert_eq!(topics(Some(&ProtocolType::new("connect")), [].into_iter()), None);
        assert_eq!(topics(None, [].into_iter()), None);
    }
}
