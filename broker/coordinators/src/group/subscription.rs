//! The topics that consumers subscribe to, and the partitions that they get.
//!
//! Members tell each other their subscriptions in bytes that the coordinator passes on unread. Only before it deletes
//! offsets, it looks whether the group still reads their topic. All versions of these bytes begin like version 0: a
//! version (`i16`), and an array of topic names (apache/kafka:
//! `clients/src/main/resources/common/message/ConsumerProtocolSubscription.json`).
//!
//! Any member can choose these bytes, so the generated decoders must not read them: those allocate whatever a count says.

use std::collections::BTreeSet;

use broker_core::service::group::ProtocolType;
use bytes::{Buf, Bytes};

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
    take_array(&mut assignment.get(2..)?, |rest| {
        Some((take_name(rest)?, take_array(rest, |rest| rest.try_get_i32().ok())?))
    })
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
