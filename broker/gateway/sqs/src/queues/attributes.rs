//! The attributes of a queue: checks those that a client writes, and reads those that a queue has.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use manager_metadata::configs::{ConfigDef, sqs};
use serde_json::{Value, json};

use super::queue::Settings;
use super::redrive_policy::RedrivePolicy;
use crate::error::{Code, SqsError};

pub(super) const FIFO: &str = "FifoQueue";
pub(super) const MAX_SIZE: &str = "MaximumMessageSize";
pub(super) const REDRIVE_ALLOW_POLICY: &str = "RedriveAllowPolicy";
pub(super) const REDRIVE_POLICY: &str = "RedrivePolicy";
pub(super) const RETENTION: &str = "MessageRetentionPeriod";
pub(super) const TIMEOUT: &str = "VisibilityTimeout";
const CONTENT_BASED: &str = "ContentBasedDeduplication";
const MANAGED_ENCRYPTION: &str = "SqsManagedSseEnabled";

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
/// The other attributes that a client can write.
const OTHERS: [&str; 8] = [
    FIFO,
    "KmsDataKeyReusePeriodSeconds",
    "KmsMasterKeyId",
    MANAGED_ENCRYPTION,
    "Policy",
    REDRIVE_ALLOW_POLICY,
    REDRIVE_POLICY,
    RETENTION,
];

/// Attributes by name, in the form in which GetQueueAttributes returns them.
pub(super) type Values = BTreeMap<&'static str, String>;

/// The valid attributes of a request.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Wanted {
    /// An empty value stands for an attribute that is not set.
    pub(super) values: Values,
    /// `Some(None)` removes the policy.
    pub(super) redrive: Option<Option<RedrivePolicy>>,
}

impl Wanted {
    pub(super) fn parse(attributes: &BTreeMap<String, String>) -> Result<Self, SqsError> {
        let mut wanted = Self::default();
        for (name, value) in attributes {
            let name = writable().find(|known| known == name).ok_or_else(|| unknown(name))?;
            if name == REDRIVE_POLICY {
                wanted.redrive = Some(RedrivePolicy::parse(value)?);
            } else if value.len() > MAX_VALUE_BYTES {
                return Err(invalid(name, &format!("Use at most {MAX_VALUE_BYTES} bytes")));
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

    /// The first of these attributes for which a queue has another value.
    pub(super) fn difference(&self, settings: &Settings) -> Option<&'static str> {
        let present = read(settings);
        let differs = |name, value: &str| present.get(name).map_or("", String::as_str) != value;
        let other_policy =
            self.redrive.as_ref().filter(|policy| **policy != RedrivePolicy::applied(settings));

        let other_value = self.values.iter().find(|(name, value)| differs(**name, value));
        other_value.map(|(name, _)| *name).or(other_policy.map(|_| REDRIVE_POLICY))
    }
}

/// The names of the attributes that a client can write.
pub(super) fn writable() -> impl Iterator<Item = &'static str> {
    STORED.into_iter().chain(STORED_FOR_FIFO).map(|(name, _)| name).chain(OTHERS)
}

/// Those of the [`writable`] attributes that a queue has.
pub(super) fn read(settings: &Settings) -> Values {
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
        values.insert(REDRIVE_ALLOW_POLICY, allow_all().to_string());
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
        REDRIVE_ALLOW_POLICY if json() == allow_all() => Ok(Some(allow_all().to_string())),
        REDRIVE_ALLOW_POLICY => {
            Err("Only allowAll is supported. Who may choose a dead-letter queue depends on the \
             right to write to it: see `flotilla acl`"
                .to_owned())
        }
        "Policy" => unless(
            value.is_empty() || json() == json!({}) || json()["Statement"] == json!([]),
            "Queues have no policies: grant rights with `flotilla acl`, and omit the attribute",
        ),
        "KmsDataKeyReusePeriodSeconds" => unless(["", "300"].contains(&value), NO_ENCRYPTION),
        MANAGED_ENCRYPTION => unless(value.is_empty() || value.eq_ignore_ascii_case("false"), NO_ENCRYPTION),
        _ => unless(value.is_empty(), NO_ENCRYPTION),
    }
}

fn allow_all() -> Value {
    json!({"redrivePermission": "allowAll"})
}

pub(super) fn unknown(name: &str) -> SqsError {
    SqsError::new(Code::InvalidAttributeName, format!("Unknown Attribute {name:.100}."))
}

pub(super) fn invalid(name: &str, remedy: &str) -> SqsError {
    SqsError::new(Code::InvalidAttributeValue, format!("Invalid value for the parameter {name}. {remedy}."))
}
