//! The ids of brokers, and the names and ids of topics and partitions.

use std::borrow::Borrow;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The id of a broker: its node id, which is also its number for Kafka clients.
pub type BrokerId = raft_core::NodeId;

/// The id of a topic. A topic that is created again under the same name gets another id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TopicId(Uuid);

impl TopicId {
    /// Wraps a UUID. The managers refuse to create a topic with the nil UUID.
    pub const fn new(id: Uuid) -> Self {
        Self(id)
    }

    /// Draws a random id (UUID version 4). Only a proposer may do so, because all replicas must use the same id.
    pub fn random() -> Self {
        Self(Uuid::new_v4())
    }

    /// The UUID, which Kafka's protocol uses.
    pub const fn as_uuid(self) -> Uuid {
        self.0
    }
}

impl fmt::Display for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "topic {}", self.0)
    }
}

/// The name of a topic. By Kafka's rule it has 1 to 249 characters of `a-z A-Z 0-9 . _ -`, and is neither `.` nor `..`.
/// Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TopicName(Arc<str>);

/// The longest topic name.
pub const MAX_TOPIC_NAME_BYTES: usize = 249;

/// Why a topic name is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TopicNameError {
    /// The name is empty.
    #[error("a topic name must not be empty")]
    Empty,
    /// The name is longer than [`MAX_TOPIC_NAME_BYTES`].
    #[error("the topic name has {bytes} bytes, but at most {MAX_TOPIC_NAME_BYTES} are allowed")]
    TooLong {
        /// Its length.
        bytes: usize,
    },
    /// The name is `.` or `..`.
    #[error("a topic must not be named '.' or '..'")]
    Dots,
    /// The name has a character that is not allowed.
    #[error("a topic name must not contain {character:?}: use letters, digits, '.', '_' and '-'")]
    BadCharacter {
        /// The first such character.
        character: char,
    },
}

impl TopicName {
    /// Checks a name.
    ///
    /// # Errors
    /// The part of Kafka's rule that the name breaks.
    pub fn new(name: impl Into<String>) -> Result<Self, TopicNameError> {
        let name = name.into();
        if name.is_empty() {
            return Err(TopicNameError::Empty);
        }
        if name.len() > MAX_TOPIC_NAME_BYTES {
            return Err(TopicNameError::TooLong { bytes: name.len() });
        }
        if name == "." || name == ".." {
            return Err(TopicNameError::Dots);
        }
        let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
        match name.chars().find(|c| !legal(*c)) {
            Some(character) => Err(TopicNameError::BadCharacter { character }),
            None => Ok(Self(name.into())),
        }
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for TopicName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for TopicName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }
}

impl Borrow<str> for TopicName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl FromStr for TopicName {
    type Err = TopicNameError;

    fn from_str(name: &str) -> Result<Self, TopicNameError> {
        Self::new(name)
    }
}

impl TryFrom<String> for TopicName {
    type Error = TopicNameError;

    fn try_from(name: String) -> Result<Self, TopicNameError> {
        Self::new(name)
    }
}

impl From<TopicName> for String {
    fn from(name: TopicName) -> String {
        name.0.as_ref().to_owned()
    }
}

/// The place where a broker runs, such as `eu-west-1a`: 1 to [`MAX_RACK_BYTES`] bytes without control characters.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Rack(String);

/// The longest name of a rack.
pub const MAX_RACK_BYTES: usize = 255;

/// The name of a rack is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid rack: use 1 to {MAX_RACK_BYTES} bytes without control characters")]
pub struct RackError;

impl Rack {
    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for Rack {
    type Error = RackError;

    fn try_from(name: String) -> Result<Self, RackError> {
        let is_valid = (1..=MAX_RACK_BYTES).contains(&name.len()) && !name.contains(char::is_control);
        if is_valid { Ok(Self(name)) } else { Err(RackError) }
    }
}

impl FromStr for Rack {
    type Err = RackError;

    fn from_str(name: &str) -> Result<Self, RackError> {
        Self::try_from(name.to_owned())
    }
}

impl From<Rack> for String {
    fn from(rack: Rack) -> String {
        rack.0
    }
}

impl fmt::Display for Rack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The number of a partition within its topic, from 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PartitionId(u32);

impl PartitionId {
    /// The partition with this number.
    pub const fn new(number: u32) -> Self {
        Self(number)
    }

    /// The number.
    pub const fn as_u32(self) -> u32 {
        self.0
    }

    /// The position in [`super::Topic::partitions`].
    pub const fn as_usize(self) -> usize {
        self.0 as usize
    }

    /// Converts a number from Kafka's wire. `None` for a negative one.
    pub const fn from_kafka(number: i32) -> Option<Self> {
        if number < 0 { None } else { Some(Self(number as u32)) }
    }

    /// The number for Kafka's wire. It is `i32::MAX` for numbers that are too high, which no existing partition has.
    pub const fn to_kafka(self) -> i32 {
        if self.0 > i32::MAX as u32 { i32::MAX } else { self.0 as i32 }
    }
}

impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "p{}", self.0)
    }
}

/// The name or the id of a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TopicRef {
    /// The topic that has this name when the command is applied.
    Name(TopicName),
    /// The topic with this id.
    Id(TopicId),
}

impl std::fmt::Display for TopicRef {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Name(name) => write!(f, "topic '{name}'"),
            Self::Id(id) => write!(f, "topic with id {id}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_names_follow_the_rule_of_kafka() {
        let longest = "x".repeat(249);
        for good in ["a", "lines", "A.b_c-9", "...", "__consumer_offsets", longest.as_str()] {
            assert!(TopicName::new(good).is_ok(), "{good}");
        }
        assert_eq!(TopicName::new(""), Err(TopicNameError::Empty));
        assert_eq!(TopicName::new("."), Err(TopicNameError::Dots));
        assert_eq!(TopicName::new(".."), Err(TopicNameError::Dots));
        assert_eq!(TopicName::new("x".repeat(250)), Err(TopicNameError::TooLong { bytes: 250 }));
        for (bad, character) in [("a b", ' '), ("a/b", '/'), ("größe", 'ö'), ("a\0", '\0')] {
            assert_eq!(TopicName::new(bad), Err(TopicNameError::BadCharacter { character }));
        }
    }

    #[test]
    fn a_name_that_breaks_the_rule_cannot_be_read_from_the_wire() {
        let wire = postcard::to_allocvec("a/b").unwrap();
        assert!(postcard::from_bytes::<TopicName>(&wire).is_err());
    }

    #[test]
    fn partition_numbers_pass_to_and_from_the_wire_of_kafka() {
        assert_eq!(PartitionId::from_kafka(-1), None);
        assert_eq!(PartitionId::from_kafka(7).map(PartitionId::to_kafka), Some(7));
        assert_eq!(PartitionId::new(u32::MAX).to_kafka(), i32::MAX);
    }
}
