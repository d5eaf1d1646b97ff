//! The numbers of Kafka's protocol that both the broker and the client use, and Flotilla's own tagged fields.

pub mod acl;
mod configs;
pub mod pattern;
pub mod tags;

pub use configs::{ConfigResource, ConfigSource, OpType};
