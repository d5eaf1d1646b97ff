//! The attributes of a queue: checks those that a client writes, and reads those that a queue has.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Once;

use manager_metadata::configs::{ConfigDef, sqs};
use serde_json::{Value, json};

use super::queue::Settings;
use super::redrive_policy::RedrivePolicy;
use crate::error::{Code, SqsError};

pub(super) const FIFO: &str = "FifoQueue";
pub(super) const MAX_SIZE: &str = "MaximumMessageSize";
pub(super) const POLICY: &str = "Policy";
pub(super) const REDRIVE_ALLOW_POLICY: &str = "RedriveAllowPolicy";
pub(super) const REDRIVE_POLICY: &str = "RedrivePolicy";
pub(super) const RETENTION: &str = "MessageRetentionPeriod";
pub(super) const TIMEOUT: &str = "VisibilityTimeout";
const CONTENT_BASED: &str = "ContentBasedDeduplication";
const KEY_ID: &str = "KmsMasterKeyId";
const KEY_REUSE: &str = "KmsDataKeyReusePeriodSeconds";
const MANAGED_ENCRYPTION: &str = "SqsManagedSseEnabled";

/// The only RedriveAllowPolicy that restricts nothing.
pub(super) const ALLOW_ALL: &str = r#"{"redrivePermission":"allowAll"}"#;

const RETENTION_SECONDS: RangeInclusive<u64> = 60..=14 * 86_400;
/// The limit of SQS for a policy, which is the longest attribute. Parsed JSON takes up to 100 times its length.
const MAX_VALUE_BYTES: usize = 8192;

/// The attributes whose values a topic config stores unchanged. The config's syntax is that of the attribute.
pub(super) const STORED: [(&str, &ConfigDef); 4] = [
    ("DelaySeconds", &sqs::DELAY_SECONDS),
    (MAX_SIZE, &sqs::MAX_MESSAGE_BYTES),
    ("ReceiveMessageWaitTimeSeconds", &sqs::RECEIVE_WAIT_SECONDS),
    (TIMEOUT, &sqs::VISIBILITY_TIMEOUT_SECONDS),
];
/// The same for the attributes that only FIFO queues have.
pub(super) const STORED_FOR_FIFO: [(&str, &ConfigDef); 3] = [
    (CONTENT_BASED, &sqs::CONTENT_DEDUPLICATION),
    ("DeduplicationScope", &sqs::DEDUPLICATION_SCOPE),
    ("FifoThroughputLimit", &sqs::THROUGHPUT_LIMIT),
];
/// The attributes that promise a protection, which Flotilla does not give. Only an emulator stores them.
pub(super) const PROTECTIONS: [(&str, &ConfigDef); 5] = [
    (KEY_ID, &sqs::KMS_KEY_ID),
    (KEY_REUSE, &sqs::KMS_REUSE_SECONDS),
    (MANAGED_ENCRYPTION, &sqs::MANAGED_ENCRYPTION),
    (POLICY, &sqs::POLICY),
    (REDRIVE_ALLOW_POLICY, &sqs::REDRIVE_ALLOW_POLICY),
];
/// The other attributes that a client can write.
const OTHERS: [&str; 3] = [FIFO, REDRIVE_POLICY, RETENTION];

/// Attributes by name, in the form in which GetQueueAttributes returns them.
pub(super) type Values = BTreeMap<&'static str, String>;

/// The valid attributes of a request.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Wanted {
    /// An empty value stands for an attribute that is not set.
    pub(super) values: Values,
    /// `Some(None)` removes the policy.
    pub(super) redrive: Option<Option<RedrivePolicy>>,
}

impl Wanted {
    pub(super) fn parse(attributes: &BTreeMap<String, String>, is_emulator: bool) -> Result<Self, SqsError> {
        let mut wanted = Self::default();
        for (name, value) in attributes {
            let name = writable().find(|known| known == name).ok_or_else(|| unknown(name))?;
            if name == REDRIVE_POLICY {
                wanted.redrive = Some(RedrivePolicy::parse(value)?);
            } else if value.len() > MAX_VALUE_BYTES {
                return Err(invalid(name, &format!("Use at most {MAX_VALUE_BYTES} bytes")));
            } else if let Some(config) = protection(name).filter(|_| is_emulator) {
                let value =
                    normalize_protection(name, config, value.trim()).map_err(|why| invalid(name, &why))?;
                wanted.values.insert(name, value);
            } else if let Some(value) = normalize(name, value.trim()).map_err(|why| invalid(name, &why))? {
                wanted.values.insert(name, value);
            }
        }
        Ok(wanted)
    }

    /// The value of the attribute FifoQueue.
    pub(super) fn is_fifo(&self) -> Option<bool> {
        self.values.get(FIFO).map(|value| value == "true")
    }

    pub(super) fn number(&self, name: &str) -> Option<u64> {
        self.values.get(name)?.parse().ok()
    }

    /// Refuses the attributes of FIFO queues for a standard queue, but drops those that only turn something off.
    pub(super) fn fit_to_type(&mut self, is_fifo: bool) -> Result<(), SqsError> {
        if is_fifo {
            return Ok(());
        }

        self.values.retain(|name, value| ![FIFO, CONTENT_BASED].contains(name) || value != "false");
        let misplaced = STORED_FOR_FIFO.iter().find(|(name, _)| self.values.contains_key(name));
        match misplaced {
            None => Ok(()),
            Some((CONTENT_BASED, _)) => Err(unknown(CONTENT_BASED)),
            Some((name, _)) => {
                let why = format!("You can specify the {name} only when FifoQueue is set to true.");
                Err(SqsError::new(Code::InvalidAttributeName, why))
            }
        }
    }

    /// Logs once in the life of the process that an emulator stores a protection without giving it.
    pub(super) fn warn_of_protections(&self) {
        static WARNING: Once = Once::new();

        let is_stored = |(name, config): &(&str, &ConfigDef)| {
            self.values.get(*name).is_some_and(|value| promises_protection(config, value))
        };
        if PROTECTIONS.iter().any(is_stored) {
            WARNING.call_once(|| {
                tracing::warn!(
                    "SQS: this node for tests stores policies and encryption attributes without effect. A production \
                     node refuses them"
                );
            });
        }
    }

    /// The first of these attributes for which a queue has another value.
    pub(super) fn difference(&self, settings: &Settings) -> Option<&'static str> {
        // Only an emulator's attributes contain protections.
        let mut present = read(settings, true);
        present.entry(KEY_REUSE).or_insert(sqs::KMS_REUSE_SECONDS.default_value());
        let differs = |name, value: &str| present.get(name).map_or("", String::as_str) != value;
        let other_policy =
            self.redrive.as_ref().filter(|policy| **policy != RedrivePolicy::applied(settings));

        let other_value = self.values.iter().find(|(name, value)| differs(**name, value));
        other_value.map(|(name, _)| *name).or(other_policy.map(|_| REDRIVE_POLICY))
    }
}

/// The names of the attributes that a client can write.
pub(super) fn writable() -> impl Iterator<Item = &'static str> {
    STORED.into_iter().chain(STORED_FOR_FIFO).chain(PROTECTIONS).map(|(name, _)| name).chain(OTHERS)
}

fn protection(name: &str) -> Option<&'static ConfigDef> {
    PROTECTIONS.into_iter().find(|(known, _)| *known == name).map(|(_, config)| config)
}

/// Whether a normalized value needs its config among the [`PROTECTIONS`].
pub(super) fn promises_protection(config: &ConfigDef, value: &str) -> bool {
    value != config.default_value() && value != ALLOW_ALL
}

/// Those of the [`writable`] attributes that a queue has. A production node reports no protection, not even of a queue
/// that was copied from an emulator.
pub(super) fn read(settings: &Settings, is_emulator: bool) -> Values {
    let topic = &settings.topic;
    let of_fifo = STORED_FOR_FIFO.into_iter().filter(|_| settings.is_fifo());
    let mut values: Values = (STORED.into_iter().chain(of_fifo))
        .map(|(name, config)| (name, topic.own(config).map_or_else(|| config.default_value(), str::to_owned)))
        .collect();

    // Other configs take part in these two.
    values.insert(MAX_SIZE, settings.max_message_bytes().to_string());
    values.insert(TIMEOUT, settings.visibility_timeout().as_secs().to_string());

    // SQS has no value for a queue whose messages never expire.
    let period = topic.job_retention().expiry_ms.map_or(*RETENTION_SECONDS.end(), |millis| millis / 1000);
    values.insert(RETENTION, period.to_string());

    values.insert(MANAGED_ENCRYPTION, "false".to_owned());
    values.extend(settings.is_fifo().then(|| (FIFO, "true".to_owned())));
    values.extend(RedrivePolicy::applied(settings).map(|policy| (REDRIVE_POLICY, policy.text)));
    if topic.own(&sqs::REDRIVE_ALLOW_ALL) == Some("true") {
        values.insert(REDRIVE_ALLOW_POLICY, ALLOW_ALL.to_owned());
    }

    if is_emulator {
        values
            .extend(topic.own(&sqs::KMS_KEY_ID).map(|_| (KEY_REUSE, sqs::KMS_REUSE_SECONDS.default_value())));
        values.extend(
            PROTECTIONS.iter().filter_map(|(name, config)| Some((*name, topic.own(config)?.to_owned()))),
        );
    }
    values
}

/// The value as it reads back. `None` if it only confirms that a protection is off. An error is the remedy.
fn normalize(name: &str, value: &str) -> Result<Option<String>, String> {
    const NO_ENCRYPTION: &str =
        "Flotilla does not encrypt stored messages: encrypt the brokers' disks, and omit the attribute";
    let unless = |is_off: bool, remedy: &str| if is_off { Ok(None) } else { Err(remedy.to_owned()) };
    let json = || serde_json::from_str::<Value>(value).unwrap_or_default();

    if let Some((_, config)) = STORED.into_iter().chain(STORED_FOR_FIFO).find(|(known, _)| *known == name) {
        return config.normalize(value).map(Some).map_err(|_| format!("Use {}", config.syntax.expected()));
    }
    match name {
        FIFO => {
            let is_fifo: bool = value.to_ascii_lowercase().parse().map_err(|_| "Use true or false")?;
            Ok(Some(is_fifo.to_string()))
        }
        RETENTION => match value.parse() {
            Ok(seconds) if RETENTION_SECONDS.contains(&seconds) => Ok(Some(seconds.to_string())),
            _ => Err(format!("Use {} to {}", RETENTION_SECONDS.start(), RETENTION_SECONDS.end())),
        },
        REDRIVE_ALLOW_POLICY if value.is_empty() || json() == json!({}) => Ok(Some(String::new())),
        REDRIVE_ALLOW_POLICY if json() == json!({"redrivePermission": "allowAll"}) => {
            Ok(Some(ALLOW_ALL.to_owned()))
        }
        REDRIVE_ALLOW_POLICY => {
            Err("Only allowAll is supported. Who may choose a dead-letter queue depends on the \
             right to write to it: see `flotilla acl`"
                .to_owned())
        }
        POLICY => unless(
            value.is_empty() || json() == json!({}) || json()["Statement"] == json!([]),
            "Queues have no policies: grant rights with `flotilla acl`, and omit the attribute",
        ),
        KEY_REUSE => unless(["", "300"].contains(&value), NO_ENCRYPTION),
        MANAGED_ENCRYPTION => unless(value.is_empty() || value.eq_ignore_ascii_case("false"), NO_ENCRYPTION),
        _ => unless(value.is_empty(), NO_ENCRYPTION),
    }
}

/// The value of a protection as an emulator reads it back. An error is the remedy.
fn normalize_protection(name: &str, config: &ConfigDef, value: &str) -> Result<String, String> {
    if let Ok(harmless) = normalize(name, value) {
        return Ok(harmless.unwrap_or_else(|| config.default_value()));
    }

    let json = serde_json::from_str::<Value>(value).unwrap_or_default();
    let permission = json["redrivePermission"].as_str();
    match name {
        POLICY if !json.is_object() => Err("Use a JSON object".to_owned()),
        REDRIVE_ALLOW_POLICY if !matches!(permission, Some("allowAll" | "byQueue" | "denyAll")) => {
            Err("Use a JSON object whose redrivePermission is allowAll, byQueue or denyAll".to_owned())
        }
        _ => config.normalize(value).map_err(|_| format!("Use {}", config.syntax.expected())),
    }
}

pub(super) fn unknown(name: &str) -> SqsError {
    SqsError::new(Code::InvalidAttributeName, format!("Unknown Attribute {name:.100}."))
}

pub(super) fn invalid(name: &str, remedy: &str) -> SqsError {
    // Terraform's provider takes "Invalid value for the parameter Policy" for a delay in IAM, and retries for minutes.
    let opening =
        if name == POLICY { "Cannot accept the attribute" } else { "Invalid value for the parameter" };
    SqsError::new(Code::InvalidAttributeValue, format!("{opening} {name}. {remedy}."))
}
