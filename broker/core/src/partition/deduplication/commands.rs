//! The commands that bring a leader's clock and the topic's configs into the log, so that no replica reads its own.
//! The log has their postcard encoding, so never reorder fields or variants.

use manager_metadata::{Metadata, Topic};
use serde::{Deserialize, Serialize};

/// The topic configs that say how long a partition remembers the id of a finished job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeduplicationWindow {
    /// `job.id.window.ms`
    pub window_ms: i64,
    /// `job.id.max.count`
    pub max_count: u64,
}

/// Sets the time of the ids that follow, and forgets the ids whose window has passed. Until the first such command, a
/// partition remembers no ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DateIds {
    /// The leader's clock, in milliseconds since 1970.
    pub time_ms: i64,
    /// The topic's configs.
    pub window: DeduplicationWindow,
}

/// Which jobs the ids follow. From the first `FollowJobs` command on, a partition keeps the ids of unfinished jobs
/// beyond the window, remembers the ids that a link copies, and applies replacements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowJobs {
    /// The share group that decides whether a job is finished.
    pub queue: FollowedQueue,
    /// `job.id.max.unfinished`
    pub max_unfinished: u64,
}

/// The share group that reads the topic, and has its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FollowedQueue {
    /// The topic is no queue, so only the window applies.
    None,
    /// A link or a restore may still bring the group. Until then, every job counts as unfinished.
    Awaited,
    /// The group with this number.
    Group(u64),
}

/// All that a leader takes from its metadata to remember ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeduplicationPolicy {
    /// How long the id of a finished job is remembered.
    pub window: DeduplicationWindow,
    /// Which jobs keep their ids beyond the window.
    pub follow: FollowJobs,
}

impl DeduplicationPolicy {
    /// The policy of a topic.
    pub fn of(metadata: &Metadata, topic: &Topic) -> Self {
        let configs = metadata.topic_configs(topic);
        let window = DeduplicationWindow {
            window_ms: configs.deduplication_window_ms(),
            max_count: configs.deduplication_max_count(),
        };

        let is_copied_queue = configs.link_source().is_some() && configs.delivery_delay().is_some();
        let queue = match metadata.share_groups_of(topic.id).find(|group| *group.name == *topic.name.as_str())
        {
            Some(group) => FollowedQueue::Group(group.number),
            None if is_copied_queue => FollowedQueue::Awaited,
            None => FollowedQueue::None,
        };
        let follow = FollowJobs { queue, max_unfinished: configs.deduplication_max_unfinished() };

        Self { window, follow }
    }
}
