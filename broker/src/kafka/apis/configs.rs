//! Settings as clients name them, for the requests that create, change and describe them.

use manager::TopicName;
use manager::metadata::access::Operation;
use manager::metadata::{Setting, SettingChange, SettingKey};

use super::call::ADMIN_TIMEOUT;
use crate::kafka::rights::Rights;
use crate::record::MAX_BATCH_BYTES;
use crate::service::{Intent, TopicAdmin, TopicError};

/// Kafka's number for settings of a topic.
pub(super) const TOPIC: i8 = 2;
/// Kafka's number for settings of a broker.
pub(super) const BROKER: i8 = 4;

/// Settings of Kafka that have the same value for every topic here. Clients may choose that value.
pub(super) const FIXED: [(&str, &str); 2] =
    [("compression.type", "producer"), ("unclean.leader.election.enable", "false")];

/// Settings that slow moves of partitions down, of brokers and topics. None is ever set here, but the tools of Kafka reset them
/// after a move.
pub(super) const THROTTLES: [&str; 5] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

/// Reads a setting of a topic. `None` if every topic has this value.
///
/// # Errors
/// [`TopicError::Setting`], [`TopicError::FixedSetting`], [`TopicError::BatchLimit`].
pub(super) fn parse(name: &str, value: Option<&str>) -> Result<Option<Setting>, TopicError> {
    let value = value.unwrap_or_default();
    if let Some(&(name, fixed)) = FIXED.iter().find(|(fixed, _)| *fixed == name) {
        return if value == fixed { Ok(None) } else { Err(TopicError::FixedSetting { name, value: fixed }) };
    }
    match name.parse::<SettingKey>()?.parse(value)? {
        Setting::MaxMessageBytes(requested) if requested as usize > MAX_BATCH_BYTES => {
            Err(TopicError::BatchLimit { requested, limit: MAX_BATCH_BYTES as u32 })
        }
        setting => Ok(Some(setting)),
    }
}

/// A request to change the settings of one resource.
pub(super) struct Alteration<'a> {
    /// Kafka's number for the kind of the resource.
    pub(super) kind: i8,
    pub(super) name: &'a str,
    /// Whether the request names the resource twice.
    pub(super) is_repeated: bool,
    /// The changes, or why one of them is invalid.
    pub(super) changes: Result<Vec<SettingChange>, TopicError>,
}

impl Alteration<'_> {
    /// Changes the settings, or only checks that they could be changed.
    pub(super) async fn run<B: TopicAdmin>(
        self,
        backend: &B,
        rights: &Rights<'_>,
        validate_only: bool,
    ) -> Result<(), TopicError> {
        match self.kind {
            TOPIC => rights.topic(Operation::AlterConfigs, self.name)?,
            _ => rights.cluster(Operation::AlterConfigs)?,
        }
        if self.kind == BROKER && self.changes.as_ref().is_ok_and(Vec::is_empty) {
            return Ok(());
        }
        if self.kind != TOPIC {
            return Err(TopicError::Unsupported { feature: "changing the settings of anything but topics" });
        }
        if self.is_repeated {
            return Err(TopicError::Unsupported { feature: "the same topic twice in one request" });
        }
        // No topic has an invalid name.
        let name =
            TopicName::new(self.name).map_err(|_| TopicError::Absent { name: self.name.to_owned() })?;
        let intent = if validate_only { Intent::Validate } else { Intent::Do };
        backend.alter_settings(name, self.changes?, intent, ADMIN_TIMEOUT).await
    }
}
