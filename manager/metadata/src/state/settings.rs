//! The seven topic configs of feature level 1, as types. Logs and snapshots hold them in this form, which is closed:
//! [`configs`](super::configs) has all others.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::MAX_REPLICAS;

/// The name of a setting. The order is that of the log: append only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum SettingKey {
    /// `cleanup.policy`
    CleanupPolicy,
    /// `max.message.bytes`
    MaxMessageBytes,
    /// `message.timestamp.type`
    TimestampType,
    /// `min.insync.replicas`
    MinInsyncReplicas,
    /// `retention.bytes`
    RetentionBytes,
    /// `retention.ms`
    RetentionMs,
    /// `segment.bytes`
    SegmentBytes,
}

/// A setting and its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Setting {
    /// What happens to old records.
    CleanupPolicy(CleanupPolicy),
    /// The largest batch that the topic accepts, in bytes.
    MaxMessageBytes(u32),
    /// Who sets the timestamps of records.
    TimestampType(TimestampType),
    /// How many replicas must have a record before it is acknowledged, at least. A majority always has it.
    MinInsyncReplicas(u8),
    /// How much a partition keeps, in bytes. `None`: everything.
    RetentionBytes(Option<u64>),
    /// How long a partition keeps a record, in milliseconds. `None`: for good.
    RetentionMs(Option<u64>),
    /// The size of a segment file, in bytes.
    SegmentBytes(u32),
}

/// What happens to old records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CleanupPolicy {
    /// They are deleted.
    Delete,
    /// The last record of each key is kept.
    Compact,
    /// Both: the last record of each key is kept, until it is too old.
    CompactAndDelete,
}

/// Who sets the timestamps of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TimestampType {
    /// The producer.
    CreateTime,
    /// The broker, when it appends them.
    LogAppendTime,
}

/// Why a setting is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum SettingError {
    /// No setting has this name.
    #[error("unknown setting '{name}': use {}", list(SettingKey::ALL.iter()))]
    UnknownKey {
        /// The name.
        name: String,
    },
    /// The setting does not have such a value.
    #[error("invalid value '{value}' for {key}: use {}", key.values())]
    BadValue {
        /// The setting.
        key: SettingKey,
        /// The value.
        value: String,
    },
    /// No config has this name.
    #[error("unknown config '{}'", name.escape_debug())]
    UnknownConfig {
        /// The name, or its beginning.
        name: String,
    },
    /// The config does not take this value.
    #[error("invalid value '{}' for {name}: use {expected}", value.escape_debug())]
    InvalidValue {
        /// The config.
        name: String,
        /// The value, or its beginning.
        value: String,
        /// The values that it takes, in words.
        expected: String,
    },
    /// APPEND and SUBTRACT need a list.
    #[error("cannot append to {name} or subtract from it, because it is not a list")]
    NotAList {
        /// The config.
        name: String,
    },
}

impl SettingKey {
    /// All settings, in the order of the log.
    pub const ALL: [Self; 7] = [
        Self::CleanupPolicy,
        Self::MaxMessageBytes,
        Self::TimestampType,
        Self::MinInsyncReplicas,
        Self::RetentionBytes,
        Self::RetentionMs,
        Self::SegmentBytes,
    ];

    /// The name that Kafka uses.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::CleanupPolicy => "cleanup.policy",
            Self::MaxMessageBytes => "max.message.bytes",
            Self::TimestampType => "message.timestamp.type",
            Self::MinInsyncReplicas => "min.insync.replicas",
            Self::RetentionBytes => "retention.bytes",
            Self::RetentionMs => "retention.ms",
            Self::SegmentBytes => "segment.bytes",
        }
    }

    /// Reads a value as Kafka writes it.
    ///
    /// # Errors
    /// [`SettingError::BadValue`]
    pub fn parse(self, value: &str) -> Result<Setting, SettingError> {
        let setting = match self {
            Self::CleanupPolicy => cleanup_policy(value).map(Setting::CleanupPolicy),
            Self::MaxMessageBytes => value.parse().ok().map(Setting::MaxMessageBytes),
            Self::TimestampType => match value {
                "CreateTime" => Some(Setting::TimestampType(TimestampType::CreateTime)),
                "LogAppendTime" => Some(Setting::TimestampType(TimestampType::LogAppendTime)),
                _ => None,
            },
            Self::MinInsyncReplicas => value.parse().ok().map(Setting::MinInsyncReplicas),
            Self::RetentionBytes => limit(value).map(Setting::RetentionBytes),
            Self::RetentionMs => limit(value).map(Setting::RetentionMs),
            Self::SegmentBytes => value.parse().ok().map(Setting::SegmentBytes),
        };
        let bad = || SettingError::BadValue { key: self, value: value.chars().take(100).collect() };
        setting.ok_or_else(bad)?.checked()
    }

    /// The values that it takes, for people.
    fn values(self) -> String {
        match self {
            Self::CleanupPolicy => "delete, compact, or both with a comma".into(),
            Self::TimestampType => "CreateTime or LogAppendTime".into(),
            Self::MinInsyncReplicas => {
                format!("1 to {MAX_MIN_INSYNC}, and at most a majority of the replicas")
            }
            Self::RetentionBytes | Self::RetentionMs => "a number, or -1 for no limit".into(),
            Self::MaxMessageBytes => format!("1 to {}", i32::MAX),
            Self::SegmentBytes => format!("{MIN_SEGMENT_BYTES} to {}", i32::MAX),
        }
    }
}

/// A majority of the largest partition.
const MAX_MIN_INSYNC: u8 = MAX_REPLICAS as u8 / 2 + 1;
/// The smallest segment that Kafka accepts.
const MIN_SEGMENT_BYTES: u32 = 14;

fn cleanup_policy(value: &str) -> Option<CleanupPolicy> {
    let mut policies: Vec<&str> = value.split(',').map(str::trim).collect();
    policies.sort_unstable();
    match policies[..] {
        ["delete"] => Some(CleanupPolicy::Delete),
        ["compact"] => Some(CleanupPolicy::Compact),
        ["compact", "delete"] => Some(CleanupPolicy::CompactAndDelete),
        _ => None,
    }
}

/// A limit, which is -1 if there is none.
fn limit(value: &str) -> Option<Option<u64>> {
    if value == "-1" { Some(None) } else { value.parse().ok().map(Some) }
}

impl Setting {
    /// Which setting it is.
    pub const fn key(&self) -> SettingKey {
        match self {
            Self::CleanupPolicy(_) => SettingKey::CleanupPolicy,
            Self::MaxMessageBytes(_) => SettingKey::MaxMessageBytes,
            Self::TimestampType(_) => SettingKey::TimestampType,
            Self::MinInsyncReplicas(_) => SettingKey::MinInsyncReplicas,
            Self::RetentionBytes(_) => SettingKey::RetentionBytes,
            Self::RetentionMs(_) => SettingKey::RetentionMs,
            Self::SegmentBytes(_) => SettingKey::SegmentBytes,
        }
    }

    /// Refuses a value that is out of bounds.
    pub(super) fn checked(self) -> Result<Self, SettingError> {
        let bad = || SettingError::BadValue { key: self.key(), value: self.to_string() };
        if self.is_valid() { Ok(self) } else { Err(bad()) }
    }

    /// Whether the value is within its bounds, those of Kafka's signed numbers included.
    fn is_valid(&self) -> bool {
        match self {
            Self::CleanupPolicy(_) | Self::TimestampType(_) => true,
            Self::MaxMessageBytes(bytes) => (1..=i32::MAX as u32).contains(bytes),
            Self::MinInsyncReplicas(replicas) => (1..=MAX_MIN_INSYNC).contains(replicas),
            Self::RetentionBytes(limit) | Self::RetentionMs(limit) => {
                limit.is_none_or(|limit| limit <= i64::MAX as u64)
            }
            Self::SegmentBytes(bytes) => (MIN_SEGMENT_BYTES..=i32::MAX as u32).contains(bytes),
        }
    }
}

impl FromStr for SettingKey {
    type Err = SettingError;

    fn from_str(name: &str) -> Result<Self, SettingError> {
        let unknown = || SettingError::UnknownKey { name: name.chars().take(100).collect() };
        Self::ALL.into_iter().find(|key| key.as_str() == name).ok_or_else(unknown)
    }
}

impl fmt::Display for SettingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Writes the value, as Kafka does.
impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CleanupPolicy(CleanupPolicy::Delete) => f.write_str("delete"),
            Self::CleanupPolicy(CleanupPolicy::Compact) => f.write_str("compact"),
            Self::CleanupPolicy(CleanupPolicy::CompactAndDelete) => f.write_str("compact,delete"),
            Self::TimestampType(TimestampType::CreateTime) => f.write_str("CreateTime"),
            Self::TimestampType(TimestampType::LogAppendTime) => f.write_str("LogAppendTime"),
            Self::MinInsyncReplicas(replicas) => replicas.fmt(f),
            Self::MaxMessageBytes(bytes) | Self::SegmentBytes(bytes) => bytes.fmt(f),
            Self::RetentionBytes(None) | Self::RetentionMs(None) => f.write_str("-1"),
            Self::RetentionBytes(Some(limit)) | Self::RetentionMs(Some(limit)) => limit.fmt(f),
        }
    }
}

fn list<'a>(keys: impl Iterator<Item = &'a SettingKey>) -> String {
    keys.map(|key| key.as_str()).collect::<Vec<_>>().join(", ")
}

/// A change of one setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SettingChange {
    /// Choose a value.
    Set(Setting),
    /// Go back to the default of the brokers.
    Reset(SettingKey),
}

impl SettingChange {
    /// Which setting it changes.
    pub const fn key(&self) -> SettingKey {
        match self {
            Self::Set(setting) => setting.key(),
            Self::Reset(key) => *key,
        }
    }
}

impl fmt::Display for SettingChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Set(setting) => write!(f, "{}={setting}", setting.key()),
            Self::Reset(key) => write!(f, "{key} is the default"),
        }
    }
}
