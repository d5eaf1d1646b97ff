//! The table of internal topics. Their partitions hold the log of a coordinator instead of records.
//!
//! An internal topic has a reserved name, takes no records from clients, and keeps its number of partitions. Code that
//! depends on that asks this table. Only code for one particular coordinator names its topic.

use super::Metadata;
use super::model::{Partition, TopicKind};

/// The name of [`InternalTopic::ConsumerOffsets`]. Kafka uses the same one.
pub const CONSUMER_OFFSETS: &str = "__consumer_offsets";

/// A topic that belongs to the cluster itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InternalTopic {
    /// The log of the group coordinators.
    ConsumerOffsets,
}

impl InternalTopic {
    /// Every internal topic, whether or not a cluster has created it.
    pub const ALL: [Self; 1] = [Self::ConsumerOffsets];

    /// The internal topic for which this name is reserved.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|topic| topic.name() == name)
    }

    /// Its reserved name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::ConsumerOffsets => CONSUMER_OFFSETS,
        }
    }

    /// How the metadata stores it.
    pub const fn kind(self) -> TopicKind {
        match self {
            Self::ConsumerOffsets => TopicKind::ConsumerOffsets,
        }
    }
}

impl TopicKind {
    /// The inverse of [`InternalTopic::kind`]. `None` for a topic with records.
    pub const fn internal(&self) -> Option<InternalTopic> {
        match self {
            Self::Records(_) => None,
            Self::ConsumerOffsets => Some(InternalTopic::ConsumerOffsets),
        }
    }

    /// Whether the topic is an [`InternalTopic`].
    pub const fn is_internal(&self) -> bool {
        self.internal().is_some()
    }
}

impl Metadata {
    /// The partitions of all internal topics, each with its number within its topic.
    pub(crate) fn internal_partitions(&self) -> impl Iterator<Item = (usize, &Partition)> {
        let topics = InternalTopic::ALL.into_iter().filter_map(|topic| self.topic(topic.name()));
        topics.flat_map(|topic| topic.partitions.iter().enumerate())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::TopicName;

    #[test]
    fn name_and_kind_each_identify_an_internal_topic() {
        for topic in InternalTopic::ALL {
            assert!(TopicName::new(topic.name()).is_ok());
            assert_eq!(InternalTopic::named(topic.name()), Some(topic));
            assert_eq!(topic.kind().internal(), Some(topic));
        }
        assert_eq!(InternalTopic::named("__consumer_offsets_2"), None);
    }
}
