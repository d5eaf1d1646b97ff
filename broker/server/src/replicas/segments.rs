//! Tells the node to trim the log of each replica, and the size of its segments.

use std::collections::BTreeMap;

use manager_metadata::{Metadata, TopicKind};
use raft_core::GroupId;
use raft_net::NodeHandle;

use super::registry::Registry;

/// The smallest segment, in bytes: that of Kafka 4 (KIP-1030). Each segment is a file. The logs of the metadata and the
/// coordinators have this size, because their snapshots replace them.
const SEGMENT_BYTES_MIN: u64 = 1 << 20;

/// The sizes that the node knows, in bytes.
#[derive(Default)]
pub(super) struct SegmentSizes {
    known: BTreeMap<GroupId, u64>,
}

impl SegmentSizes {
    /// Tells the node what has changed.
    pub(super) async fn adapt(&mut self, metadata: &Metadata, registry: &Registry, handle: &NodeHandle) {
        let wanted = wanted(metadata, |group| registry.contains(group));
        for (group, bytes) in wanted.iter().filter(|(group, bytes)| self.known.get(group) != Some(bytes)) {
            handle.trim_log(*group, *bytes).await;
        }
        self.known = wanted;
    }
}

fn wanted(metadata: &Metadata, is_open: impl Fn(GroupId) -> bool) -> BTreeMap<GroupId, u64> {
    let mut wanted = BTreeMap::from([(GroupId::ROOT, SEGMENT_BYTES_MIN)]);
    for topic in metadata.topics() {
        let bytes = match topic.kind {
            TopicKind::Records(_) => SEGMENT_BYTES_MIN.max(metadata.topic_configs(topic).segment_bytes()),
            _ => SEGMENT_BYTES_MIN,
        };
        let open = topic.partitions.iter().map(|partition| partition.group).filter(|group| is_open(*group));
        wanted.extend(open.map(|group| (group, bytes)));
    }
    wanted
}
