//! The attribute RedrivePolicy: a dead-letter queue, and the number of receives before a message is moved to it.

use manager_metadata::TopicSettings;
use manager_metadata::configs::sqs;
use serde_json::{Value, json};

use super::queue::Settings;
use crate::call::{name_in, queue_arn};
use crate::error::SqsError;

pub(super) const TARGET: &str = "deadLetterTargetArn";
pub(super) const COUNT: &str = "maxReceiveCount";
const MAX_COUNT: u16 = 1000;
const MAX_TEXT_BYTES: usize = 1024;

/// Two policies are equal if they have the same effect.
#[derive(Clone, Debug)]
pub(super) struct RedrivePolicy {
    /// The name of the dead-letter queue.
    pub(super) target: String,
    pub(super) max_receives: u16,
    /// What GetQueueAttributes returns: the client's own text, unless that has the count in quotes.
    pub(super) text: String,
}

impl PartialEq for RedrivePolicy {
    fn eq(&self, other: &Self) -> bool {
        self.target == other.target && self.max_receives == other.max_receives
    }
}

impl RedrivePolicy {
    /// Reads the attribute's value. `None` for an empty value, which removes the policy.
    pub(super) fn parse(text: &str) -> Result<Option<Self>, SqsError> {
        let text = text.trim();
        let invalid = |why: &str| refusal(text, why);
        if text.is_empty() {
            return Ok(None);
        }
        if text.len() > MAX_TEXT_BYTES {
            return Err(invalid(&format!("Redrive policy is longer than {MAX_TEXT_BYTES} bytes")));
        }

        let Ok(Value::Object(fields)) = serde_json::from_str(text) else {
            return Err(invalid("Redrive policy is not a valid JSON map"));
        };
        if fields.is_empty() {
            return Ok(None);
        }
        let field = |name| {
            let missing = || invalid(&format!("Redrive policy does not contain mandatory attribute: {name}"));
            fields.get(name).ok_or_else(missing)
        };
        let count = field(COUNT)?;
        let arn = field(TARGET)?.as_str().filter(|arn| arn.starts_with("arn:"));
        if fields.len() > 2 {
            return Err(invalid(&format!("Only following attributes are supported: [{TARGET}, {COUNT}]")));
        }

        let target = arn.and_then(name_in).ok_or_else(|| invalid(&format!("Invalid value for {TARGET}")))?;
        let digits = count.as_str().map_or_else(|| count.to_string(), str::to_owned);
        let max_receives = digits.parse().ok().filter(|count| (1..=MAX_COUNT).contains(count));
        let max_receives = max_receives.ok_or_else(|| {
            invalid(&format!(
                "Invalid value for {COUNT}: {digits:.20}, valid values are from 1 to {MAX_COUNT} both inclusive"
            ))
        })?;

        let text = match count {
            Value::String(_) => json!({TARGET: arn, COUNT: max_receives}).to_string(),
            _ => text.to_owned(),
        };
        Ok(Some(Self { target: target.to_owned(), max_receives, text }))
    }

    /// The policy that a client has last written, which the group's configs may contradict.
    pub(super) fn stored(settings: &TopicSettings) -> Option<Self> {
        Self::parse(settings.own(&sqs::REDRIVE_POLICY)?).ok()?
    }

    /// The policy that a queue's group applies. A group with unlimited attempts still sends rejected jobs to its
    /// dead-letter topic, so it has a policy too, whose count of 65,535 is never reached.
    pub(super) fn applied(settings: &Settings) -> Option<Self> {
        let target = settings.group.dead_letter_topic.as_ref()?.to_string();
        let max_receives = settings.group.delivery_count_limit;
        let text = json!({TARGET: queue_arn(&target), COUNT: max_receives}).to_string();

        let applied = Self { target, max_receives, text };
        Some(Self::stored(&settings.topic).filter(|stored| *stored == applied).unwrap_or(applied))
    }

    /// The error for a policy whose dead-letter queue is unsuitable.
    pub(super) fn refusal(&self, why: &str) -> SqsError {
        refusal(&self.text, why)
    }
}

fn refusal(text: &str, why: &str) -> SqsError {
    SqsError::invalid(format!("Value {text:.300} for parameter RedrivePolicy is invalid. Reason: {why}."))
}
