//! Which records a group's dead letters can reveal. Kafka's protocol and the HTTP API authorize with the same list.

use std::sync::Arc;

use broker_core::service::Backend;

/// The topics of a share group. For a group without topics, the topic of the same name, because the workers of a queue
/// subscribe again after their idle group was deleted.
pub fn source_topics(backend: &dyn Backend, group: &str) -> Vec<Arc<str>> {
    let stored = backend.share_group(group);
    let ids = stored.iter().flat_map(|stored| stored.topics());
    let mut topics: Vec<_> = ids.filter_map(|id| backend.topic_name(id)).collect();

    if topics.is_empty() && backend.topic_id(group).is_some() {
        topics.push(group.into());
    }
    topics
}
