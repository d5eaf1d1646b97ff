//! Checks a message that a client sends, and makes its record. No I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_core::record::builder::NewRecord;
use broker_core::record::named::DeduplicationId;
use broker_core::record::now_ms;
use broker_gateway::{Naming, NewMessage, Time};
use data_encoding::HEXLOWER;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::attributes::{AttributeValue, Attributes};
use super::headers;
use super::text::{invalid_value, is_allowed, md5_of, seconds};
use crate::error::{Code, SqsError};
use crate::queues::Queue;

const LONGEST_DELAY: Duration = Duration::from_secs(900);
/// The longest message group, and the longest deduplication id.
const TOKEN_BYTES_MAX: usize = 128;
/// The one system attribute that a sender can set. It does not count towards the message's size.
pub(super) const TRACE_ATTRIBUTE: &str = "AWSTraceHeader";
const TRACE_BYTES_MAX: usize = 4096;
const NOT_FOR_THIS_QUEUE: &str = "The request include parameter that is not valid for this queue type.";

/// The request of SendMessage, or an entry of SendMessageBatch.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct SendRequest {
    /// Only in SendMessage.
    pub(super) queue_url: Option<String>,
    /// Only in an entry.
    pub(super) id: Option<String>,
    message_body: Option<String>,
    delay_seconds: Option<i64>,
    message_attributes: Option<BTreeMap<String, AttributeValue>>,
    message_system_attributes: Option<BTreeMap<String, AttributeValue>>,
    message_deduplication_id: Option<String>,
    message_group_id: Option<String>,
}

/// The result of SendMessage, or a successful entry of SendMessageBatch.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct SendResult {
    /// Only in an entry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) id: Option<String>,
    pub(super) message_id: String,
    #[serde(rename = "MD5OfMessageBody")]
    body_md5: String,
    #[serde(rename = "MD5OfMessageAttributes", skip_serializing_if = "Option::is_none")]
    attributes_md5: Option<String>,
    #[serde(rename = "MD5OfMessageSystemAttributes", skip_serializing_if = "Option::is_none")]
    system_attributes_md5: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) sequence_number: Option<String>,
    /// The id by which a FIFO queue recognizes the message.
    #[serde(skip)]
    pub(super) job_id: Option<String>,
}

/// What a queue and a sender add to each message.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Rules<'a> {
    queue: &'a str,
    is_fifo: bool,
    has_content_based_ids: bool,
    has_ids_per_group: bool,
    delay: Duration,
    max_bytes: usize,
    sender: Option<&'a str>,
    /// The AWSTraceHeader of a message that has none of its own.
    trace: Option<&'a str>,
}

impl<'a> Rules<'a> {
    /// A proxy may have added the trace, so an unusable trace is dropped, and fails no send.
    pub(super) fn of(
        Queue { topic, settings }: &'a Queue,
        sender: Option<&'a str>,
        trace: Option<&'a str>,
    ) -> Self {
        let is_fifo = settings.is_fifo();
        Self {
            queue: &topic.name,
            is_fifo,
            has_content_based_ids: is_fifo && settings.has_content_based_ids(),
            has_ids_per_group: is_fifo && settings.has_ids_per_group(),
            delay: settings.delay(),
            max_bytes: settings.max_message_bytes(),
            sender,
            trace: trace.filter(|trace| (1..=TRACE_BYTES_MAX).contains(&trace.len())),
        }
    }
}

impl SendRequest {
    /// The bytes that count towards the size of a batch.
    pub(super) fn size(&self) -> usize {
        let length = |text: &Option<String>| text.as_ref().map_or(0, String::len);
        let attributes = self.message_attributes.iter().flatten().map(|(name, value)| {
            let decoded =
                value.binary_value.as_deref().map_or(0, |it| it.trim_end_matches('=').len() * 3 / 4);
            name.len() + length(&value.data_type) + length(&value.string_value) + decoded
        });
        length(&self.message_body) + attributes.sum::<usize>()
    }

    /// Checks the message group and the deduplication id. A mistake in them fails a whole batch, as in SQS.
    pub(super) fn check_ids(&self, rules: Rules<'_>) -> Result<(), SqsError> {
        let group = self.message_group_id.as_deref();
        let id = self.message_deduplication_id.as_deref();
        check_token("MessageGroupId", group)?;
        check_token("MessageDeduplicationId", id)?;

        match (rules.is_fifo, group, id) {
            (false, _, Some(id)) => Err(invalid_value("MessageDeduplicationId", id, NOT_FOR_THIS_QUEUE)),
            (true, None, _) => Err(SqsError::missing("MessageGroupId")),
            (true, _, None) if !rules.has_content_based_ids => Err(SqsError::invalid(
                "The queue should either have ContentBasedDeduplication enabled or MessageDeduplicationId provided \
                 explicitly",
            )),
            _ => Ok(()),
        }
    }

    /// Checks the rest. Returns the message for the log, and the result that its sender gets once it is stored.
    pub(super) fn into_message(self, rules: Rules<'_>) -> Result<(NewMessage, SendResult), SqsError> {
        let delay = self.delay(rules)?;
        let body = checked_body(self.message_body)?;
        let attributes = Attributes::checked(self.message_attributes.unwrap_or_default())?;
        let system_attributes = Attributes::checked(self.message_system_attributes.unwrap_or_default())?;
        let trace = trace_in(&system_attributes)?.or(rules.trace);
        if body.len() + attributes.size() > rules.max_bytes {
            return Err(SqsError::invalid(format!(
                "One or more parameters are invalid. Reason: Message must be shorter than {} bytes.",
                rules.max_bytes
            )));
        }

        let group = self.message_group_id;
        let own_id = rules.is_fifo.then(|| self.message_deduplication_id.unwrap_or_else(|| sha256_of(&body)));
        let scoped_id = own_id.as_ref().zip(group.as_ref()).filter(|_| rules.has_ids_per_group);
        // Neither part can contain a space.
        let scoped_id = scoped_id.map(|(id, group)| sha256_of(&format!("{group} {id}")));

        let job_id = scoped_id.clone().or(own_id.clone());

        let sent_ms = now_ms();
        // The clock has dropped the fraction of the present millisecond.
        let due_ms = if delay.is_zero() { sent_ms } else { sent_ms + delay.as_millis() as i64 + 1 };
        let result = SendResult {
            id: None,
            message_id: match &job_id {
                Some(job_id) => fifo_message_id(rules.queue, job_id, due_ms),
                None => Uuid::new_v4().to_string(),
            },
            body_md5: md5_of(&body),
            attributes_md5: attributes.md5(),
            system_attributes_md5: system_attributes.md5(),
            sequence_number: None,
            job_id: job_id.clone(),
        };

        let sent = sent_ms.to_string();
        let own_headers = [
            (headers::ID, Some(result.message_id.as_str())),
            (headers::SENT, Some(sent.as_str())),
            (headers::SENDER, rules.sender),
            (headers::TRACE, trace),
            (headers::DEDUPLICATION, own_id.as_deref().filter(|_| scoped_id.is_some())),
        ];
        let own_headers = own_headers
            .into_iter()
            .filter_map(|(name, value)| value.map(|it| (name.to_owned(), Some(it.into()))));
        let mut record = NewRecord {
            key: group.map(Into::into),
            headers: attributes.into_headers(),
            timestamp_ms: job_id.is_some().then_some(due_ms),
            ..NewRecord::of(body)
        };
        record.headers.extend(own_headers);

        let job_id = job_id.map(|id| id.parse::<DeduplicationId>());
        let job_id = job_id.transpose().map_err(SqsError::invalid)?;
        job_id.iter().for_each(|id| id.add_to(&mut record));

        let time = (!delay.is_zero()).then_some(Time::FromNow(delay.as_millis() as i64));
        Ok((NewMessage { record, partition: None, time, naming: job_id.map(Naming::first_wins) }, result))
    }

    /// A FIFO queue has one delay for all messages. Several clients send a delay of 0 to it anyway.
    fn delay(&self, rules: Rules<'_>) -> Result<Duration, SqsError> {
        match (self.delay_seconds, rules.is_fifo) {
            (None, _) | (Some(0), true) => Ok(rules.delay),
            (Some(delay), true) => Err(invalid_value("DelaySeconds", delay, NOT_FOR_THIS_QUEUE)),
            (Some(delay), false) => seconds("DelaySeconds", delay, LONGEST_DELAY),
        }
    }
}

fn checked_body(body: Option<String>) -> Result<String, SqsError> {
    let body = body.filter(|body| !body.is_empty()).ok_or_else(|| SqsError::missing("MessageBody"))?;
    if is_allowed(&body) {
        return Ok(body);
    }

    let why = "Invalid characters found. Valid unicode characters are #x9 | #xA | #xD | #x20 to #xD7FF | #xE000 to \
               #xFFFD | #x10000 to #x10FFFF";
    Err(SqsError::new(Code::InvalidMessageContents, why))
}

fn check_token(parameter: &str, token: Option<&str>) -> Result<(), SqsError> {
    let Some(token) = token else { return Ok(()) };
    if (1..=TOKEN_BYTES_MAX).contains(&token.len()) && token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Ok(());
    }

    let rule = "can only include alphanumeric and punctuation characters. 1 to 128 in length.";
    Err(invalid_value(parameter, token, format_args!("{parameter} {rule}")))
}

fn trace_in(system_attributes: &Attributes) -> Result<Option<&str>, SqsError> {
    let trace = system_attributes.0.get(TRACE_ATTRIBUTE).and_then(|attribute| attribute.as_string());
    let trace = trace.filter(|trace| trace.len() <= TRACE_BYTES_MAX);

    if system_attributes.0.len() > usize::from(trace.is_some()) {
        return Err(SqsError::invalid(format!(
            "The only message system attribute is {TRACE_ATTRIBUTE}, with the type String and at most \
             {TRACE_BYTES_MAX} bytes."
        )));
    }
    Ok(trace)
}

/// The MessageId of a new message in a FIFO queue. Deduplication ids recur, but not within one millisecond. The
/// partition remembers the timestamp with the id, so a duplicate gets this MessageId even if the message is deleted.
pub(super) fn fifo_message_id(queue: &str, job_id: &str, timestamp_ms: i64) -> String {
    let hash = digest(&SHA256, format!("{queue} {job_id} {timestamp_ms}").as_bytes());
    let bytes = hash.as_ref().first_chunk().copied().unwrap_or_default();

    uuid::Builder::from_random_bytes(bytes).into_uuid().to_string()
}

fn sha256_of(text: &str) -> String {
    HEXLOWER.encode(digest(&SHA256, text.as_bytes()).as_ref())
}

#[cfg(test)]
pub(super) mod tests {
    use broker_core::record::named::IDENTITY_HEADER;
    use serde_json::{Value, json};

    use super::*;

    pub(in crate::messages) const STANDARD: Rules<'_> = Rules {
        queue: "mail",
        is_fifo: false,
        has_content_based_ids: false,
        has_ids_per_group: false,
        delay: Duration::from_secs(7),
        max_bytes: 1024,
        sender: Some("ann"),
        trace: None,
    };
    const FIFO: Rules<'_> = Rules { is_fifo: true, has_content_based_ids: true, ..STANDARD };

    pub(in crate::messages) fn sent(
        rules: Rules<'_>,
        request: Value,
    ) -> Result<(NewMessage, SendResult), Code> {
        let request: SendRequest = serde_json::from_value(request).expect("a request");
        request.check_ids(rules).and_then(|()| request.into_message(rules)).map_err(|error| error.code)
    }

    #[test]
    fn a_delay_replaces_that_of_a_standard_queue_and_never_that_of_a_fifo_queue() {
        let time = |rules, delay: Option<i64>| {
            let request = json!({"MessageBody": "a", "MessageGroupId": "g", "DelaySeconds": delay});
            sent(rules, request).map(|(message, _)| message.time)
        };
        let default = Ok(Some(Time::FromNow(7_000)));

        assert_eq!([time(STANDARD, None), time(FIFO, None), time(FIFO, Some(0))], [default; 3]);
        assert_eq!(time(STANDARD, Some(0)), Ok(None));
        assert_eq!(time(STANDARD, Some(900)), Ok(Some(Time::FromNow(900_000))));
        for (rules, delay) in [(STANDARD, -1), (STANDARD, 901), (FIFO, 1)] {
            assert_eq!(time(rules, Some(delay)), Err(Code::InvalidParameterValue), "{delay}");
        }
    }

    #[test]
    fn the_size_counts_the_body_and_the_attributes_but_no_header_of_ours() {
        let attributes = json!({"key": {"DataType": "Binary", "BinaryValue": "AAE="}});
        let request = |length| json!({"MessageBody": "x".repeat(length), "MessageAttributes": attributes});

        assert!(sent(STANDARD, request(1013)).is_ok());
        assert_eq!(sent(STANDARD, request(1014)).err(), Some(Code::InvalidParameterValue));
        assert_eq!(serde_json::from_value::<SendRequest>(request(1013)).expect("a request").size(), 1024);
    }

    #[test]
    fn the_job_id_follows_the_scope() {
        let ids = |rules, group: &str, id: Option<&str>| {
            let request =
                json!({"MessageBody": "abc", "MessageGroupId": group, "MessageDeduplicationId": id});
            let (message, result) = sent(rules, request).expect("valid");
            let job_id = message.record.headers.into_iter().find(|(name, _)| name == IDENTITY_HEADER);
            (String::from_utf8(job_id.and_then(|it| it.1).expect("an id")).expect("text"), result.message_id)
        };
        let per_group = Rules { has_ids_per_group: true, ..FIFO };

        assert_eq!(
            ids(FIFO, "g", None).0,
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
        );
        assert_eq!(ids(FIFO, "g", Some("1")).0, "1");
        assert_eq!(ids(per_group, "g", Some("1")).0, ids(per_group, "g", Some("1")).0);
        assert_ne!(ids(per_group, "g", Some("11")).0, ids(per_group, "g1", Some("1")).0);
    }

    #[test]
    fn a_fifo_message_id_is_new_for_each_queue_job_id_and_timestamp() {
        let request = json!({"MessageBody": "abc", "MessageGroupId": "g", "MessageDeduplicationId": "1"});
        let (message, result) = sent(FIFO, request).expect("valid");
        let timestamp_ms = message.record.timestamp_ms.expect("the sender chooses it");

        assert_eq!(result.message_id, fifo_message_id("mail", "1", timestamp_ms));
        assert_ne!(result.message_id, fifo_message_id("mail", "1", timestamp_ms + 1));
        assert_ne!(result.message_id, fifo_message_id("mail", "2", timestamp_ms));
        assert_ne!(result.message_id, fifo_message_id("post", "1", timestamp_ms));
    }
}
