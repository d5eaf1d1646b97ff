//! Tells the log which topics have segments of their own size.

use std::collections::BTreeMap;

use manager_metadata::{Metadata, Setting, TopicKind};
use raft_core::GroupId;
use raft_net::NodeHandle;

use super::registry::Registry;

/// The smallest segment, in bytes: that of Kafka 4 (KIP-1030). Each segment is a file.
const SEGMENT_BYTES_MIN: u64 = 1 << 20;

/// The sizes that the log knows, in bytes, for partitions whose topic has `segment.bytes`.
#[derive(Default)]
pub(super) struct SegmentSizes {
    known: BTreeMap<GroupId, u64>,
}

impl SegmentSizes {
    /// Tells the log what has changed.
    pub(super) async fn adapt(&mut self, metadata: &Metadata, registry: &Registry, handle: &NodeHandle) {
        let wanted = wanted(metadata, |group| registry.contains(group));
        for group in self.known.keys().filter(|group| !wanted.contains_key(group)) {
            handle.set_segment_bytes(*group, None).await;
        }
        for (group, bytes) in wanted.iter().filter(|(group, bytes)| self.known.get(group) != Some(bytes)) {
            handle.set_segment_bytes(*group, Some(*bytes)).await;
        }
        self.known = wanted;
    }
}

fn wanted(metadata: &Metadata, is_open: impl Fn(GroupId) -> bool) -> BTreeMap<GroupId, u64> {
    let mut wanted = BTreeMap::new();
    for topic in metadata.topics() {
        let TopicKind::Records(settings) = &topic.kind else { continue };
        let chosen = settings.iter().find_map(|setting| match setting {
            Setting::SegmentBytes(bytes) => Some(SEGMENT_BYTES_MIN.max(u64::from(*bytes))),
            _ => None,
        });
        let Some(bytes) = chosen else { continue };
        let open = topic.partitions.iter().map(|partition| partition.group).filter(|group| is_open(*group));
        wanted.extend(open.map(|group| (group, bytes)));
    }
    wanted
}
