//! Kafka's configs of topics, brokers and groups: their names, their syntax, and the values that clients have set.
//!
//! A value is stored as text, in the form in which Kafka describes it. The metadata checks each value when it applies a
//! change, so the tables are a part of its format: a new config or a wider range needs a new
//! [`FeatureLevel`](super::FeatureLevel).

mod authored;
mod change;
pub mod cluster;
mod cluster_values;
mod definition;
pub mod deleting;
mod delivery_limits;
mod dynamic;
pub mod group_table;
mod job_retention;
pub mod kafka_keys;
pub(super) mod level_14;
mod offset_reset;
pub mod sqs;
pub mod table;
mod topic;
mod widened;

pub use authored::{Author, ConfigEdit};
pub(super) use change::came_with_timelines;
pub use change::{ConfigChange, ConfigOperation, ConfigResource};
pub use cluster_values::{Assigned, ClusterConfigs, ConfigValues, Origin};
pub use definition::{ConfigDef, MAX_CONFIG_VALUE_BYTES, NO_LIMIT, Syntax};
pub use delivery_limits::{DeliveryLimits, DeliveryRate};
pub use dynamic::{BrokerConfigs, DynamicConfigs};
pub use job_retention::JobRetention;
pub use offset_reset::AutoOffsetReset;
pub use topic::TopicSettings;
pub use widened::needs_wider_configs;
