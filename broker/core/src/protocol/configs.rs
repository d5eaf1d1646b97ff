//! The numbers in the requests about configs, with the names of Kafka's Java enums.

/// The type of a resource that has configs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigResource {
    /// A topic.
    Topic = 2,
    /// A broker. The empty name stands for the cluster.
    Broker = 4,
    /// A group.
    Group = 32,
}

/// Where the value of a config comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigSource {
    /// It was set for the topic.
    DynamicTopic = 1,
    /// It was set for one broker.
    DynamicBroker = 2,
    /// It was set for the cluster.
    DynamicDefaultBroker = 3,
    /// It is in the broker's config file.
    StaticBroker = 4,
    /// It is the built-in default.
    Default = 5,
    /// It was set for the group.
    DynamicGroup = 8,
}

/// An operation of IncrementalAlterConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum OpType {
    /// Sets the value.
    Set = 0,
    /// Restores the default.
    Delete = 1,
}
