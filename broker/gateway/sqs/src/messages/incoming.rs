//! Makes a message of a record. A Kafka producer may have written anything into it, so nothing here can fail. No I/O.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use broker_core::record::named::{id_of, identity};
use broker_core::record::{Content, now_ms};
use broker_core::share::LetterOrigin;
use broker_gateway::Message;
use md5::{Digest, Md5};
use serde::Serialize;
use uuid::Uuid;

use super::attributes::{Attribute, Attributes};
use super::headers::{self, text_of};
use super::outgoing::TRACE_ATTRIBUTE;
use super::text::{as_allowed, is_allowed, md5_of};
use crate::call::{ACCOUNT, queue_arn};

/// The attribute that says why a body differs from the record's value: `base64`, `empty` or `null`. A worker gets it
/// without asking.
const ENCODING_ATTRIBUTE: &str = "Flotilla.BodyEncoding";

/// A message in the result of ReceiveMessage.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Received {
    message_id: String,
    receipt_handle: String,
    #[serde(rename = "MD5OfBody")]
    body_md5: String,
    body: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<&'static str, String>,
    #[serde(rename = "MD5OfMessageAttributes", skip_serializing_if = "Option::is_none")]
    attributes_md5: Option<String>,
    #[serde(skip_serializing_if = "Attributes::is_empty")]
    message_attributes: Attributes,
}

/// What a worker wants to know about the messages of a queue.
#[derive(Debug)]
pub(super) struct View<'a> {
    pub(super) queue: &'a str,
    pub(super) is_fifo: bool,
    /// Names of system attributes, or `All`.
    pub(super) system_names: &'a [String],
    /// Names of attributes, patterns such as `order.*`, or `All`.
    pub(super) names: &'a [String],
}

/// What the leader knows about the deliveries of a message from its queue.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deliveries {
    /// Includes the present delivery.
    pub(super) count: i16,
    pub(super) first_ms: Option<i64>,
}

impl View<'_> {
    /// The message as its worker gets it.
    pub(super) fn show(&self, message: &Message, deliveries: Deliveries, receipt_handle: String) -> Received {
        let record = &message.content;
        let (body, encoding) = body_of(record);

        let mut attributes = match self.names {
            [] => Attributes::default(),
            patterns => Attributes::of_record(record, |name| patterns.iter().any(|it| selects(it, name))),
        };
        attributes.0.extend(encoding.map(|it| (ENCODING_ATTRIBUTE.to_owned(), Attribute::string(it))));

        let message_id = message_id(self.queue, message.partition, record);
        Received {
            attributes: self.system_attributes(record, deliveries, &message_id),
            message_id,
            receipt_handle,
            body_md5: md5_of(&body),
            body,
            attributes_md5: attributes.md5(),
            message_attributes: attributes,
        }
    }

    fn system_attributes(
        &self,
        record: &Content,
        deliveries: Deliveries,
        id: &str,
    ) -> BTreeMap<&'static str, String> {
        if self.system_names.is_empty() {
            return BTreeMap::new();
        }

        let now_ms = now_ms();
        let header = |name| text_of(record, name);
        let origin = LetterOrigin::of(record.headers());
        let earlier_deliveries = origin.as_ref().map_or(0, |origin| origin.deliveries);
        // A record without the header has only the time at which it is due.
        let sent_ms = header(headers::SENT).and_then(|sent| sent.parse().ok());
        let sent_ms = sent_ms.unwrap_or(record.timestamp_ms.clamp(0, now_ms));

        let count = earlier_deliveries.saturating_add(deliveries.count.unsigned_abs().into());
        let first_ms = origin.and_then(|origin| origin.first_delivery_ms).or(deliveries.first_ms);
        let source = origin.as_ref().map(|origin| queue_arn(origin.topic)).filter(|arn| is_allowed(arn));

        // Frameworks expect both ids in every message of a FIFO queue, and a Kafka record may lack them.
        let stand_in = self.is_fifo.then_some(id);
        // As in SQS, a dead letter reports its MessageId. Its source would take the original id for a repeat.
        let sent_id = header(headers::DEDUPLICATION).or_else(|| id_of(record)).filter(|_| origin.is_none());
        let deduplication_id = sent_id.filter(|id| self.is_fifo && is_allowed(id)).or(stand_in);
        let key = record.key.as_deref().filter(|key| !key.is_empty());
        let group = key.map(|key| as_allowed(key).map_or_else(|| STANDARD.encode(key), str::to_owned));
        let group = group.or_else(|| stand_in.map(str::to_owned));

        let all = [
            ("ApproximateFirstReceiveTimestamp", Some(first_ms.unwrap_or(now_ms).to_string())),
            ("ApproximateReceiveCount", Some(count.to_string())),
            (TRACE_ATTRIBUTE, header(headers::TRACE).map(str::to_owned)),
            ("DeadLetterQueueSourceArn", source),
            ("MessageDeduplicationId", deduplication_id.map(str::to_owned)),
            ("MessageGroupId", group),
            ("SenderId", Some(header(headers::SENDER).unwrap_or(ACCOUNT).to_owned())),
            ("SentTimestamp", Some(sent_ms.to_string())),
            ("SequenceNumber", self.is_fifo.then(|| sequence_number(record.offset.as_i64()))),
        ];
        let is_wanted = |name| self.system_names.iter().any(|wanted| wanted == name || wanted == "All");
        all.into_iter().filter_map(|(name, value)| Some((name, value.filter(|_| is_wanted(name))?))).collect()
    }
}

/// Whether a name or a pattern of a request selects the attribute with this name.
fn selects(pattern: &str, name: &str) -> bool {
    let by_prefix = pattern.strip_suffix(".*").is_some_and(|prefix| name.starts_with(prefix));
    by_prefix || [name, "All", "*"].contains(&pattern)
}

/// The body, and how it differs from the record's value. SQS allows neither binary nor empty bodies.
fn body_of(record: &Content) -> (String, Option<&'static str>) {
    match record.value.as_deref() {
        None => ("(null)".to_owned(), Some("null")),
        Some([]) => ("(empty)".to_owned(), Some("empty")),
        Some(bytes) => match as_allowed(bytes) {
            Some(text) => (text.to_owned(), None),
            None => (STANDARD.encode(bytes), Some("base64")),
        },
    }
}

/// The offset in 20 digits, so that numbers compare alike as text.
pub(super) fn sequence_number(offset: i64) -> String {
    format!("1{offset:019}")
}

/// The MessageId, which is always a UUID. Workers store it, so never change this function.
///
/// A record that did not come through SQS gets a hash of its position and its identity. The identity alone may be a
/// deduplication id, which recurs. A dead letter gets the id of its original.
pub(super) fn message_id(queue: &str, partition: i32, record: &Content) -> String {
    let header = |name| text_of(record, name);
    if let Some(id) = header(headers::ID).and_then(|id| Uuid::try_parse(id).ok()) {
        return id.to_string();
    }

    let of_letter = || {
        let names =
            ["__dlq.errors.topic", "__dlq.errors.partition", "__dlq.errors.offset", "__dlq.errors.identity"];
        Some(names.into_iter().map(header).collect::<Option<Vec<_>>>()?.join(":"))
    };
    let of_record =
        || format!("{queue}:{partition}:{}:{}", record.offset, identity(queue, partition, record));
    let md5 = Md5::new().chain_update(of_letter().unwrap_or_else(of_record));
    let hash = md5.chain_update(record.value.as_deref().unwrap_or_default()).finalize();

    uuid::Builder::from_md5_bytes(hash.into()).into_uuid().to_string()
}

#[cfg(test)]
mod tests {
    use broker_core::record::builder::{self, NewRecord, Sequence};
    use broker_core::record::{Batches, Offset, contents};
    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;
    use crate::messages::outgoing::tests::{STANDARD as RULES, sent};

    fn stored(record: NewRecord) -> Content {
        let bytes = builder::encode(Sequence { producer: -1, epoch: -1, first: -1 }, &[record]);
        let batch = Batches::new(bytes).next().expect("one").expect("whole");
        contents(&batch, 0).expect("plain").next().expect("one").expect("valid")
    }

    fn received(record: NewRecord, names: &[&str]) -> Value {
        let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
        let view = View { queue: "jobs", is_fifo: true, system_names: &["All".to_owned()], names: &names };
        let deliveries = Deliveries { count: 1, first_ms: None };
        json!(view.show(&Message { partition: 0, content: stored(record) }, deliveries, String::new()))
    }

    fn with_headers(headers: &[(&str, Option<&[u8]>)]) -> NewRecord {
        let headers = headers.iter().map(|(name, value)| ((*name).to_owned(), value.map(<[u8]>::to_vec)));
        NewRecord { headers: headers.collect(), ..NewRecord::of("job") }
    }

    #[test]
    fn a_message_arrives_as_it_was_sent_and_the_checksum_covers_only_the_returned_attributes() {
        let attributes = json!({
            "order.id": {"DataType": "Number.java.lang.Integer", "StringValue": "17"},
            "order.photo": {"DataType": "Binary.\"png\"", "BinaryValue": "dGV4dA=="},
            "other": {"DataType": "String", "StringValue": "größe\r\n"},
        });
        let send = |attributes: &Value| {
            let request = json!({"MessageBody": "a\r\n", "MessageAttributes": attributes});
            let (message, result) = sent(RULES, request).expect("valid");
            (message.record, json!(result))
        };
        let (record, result) = send(&attributes);

        let whole = received(record.clone(), &["All"]);
        assert_eq!((&whole["Body"], &whole["MessageAttributes"]), (&json!("a\r\n"), &attributes));
        assert_eq!(
            (&whole["MessageId"], &whole["MD5OfBody"]),
            (&result["MessageId"], &result["MD5OfMessageBody"])
        );
        assert_eq!(whole["MD5OfMessageAttributes"], result["MD5OfMessageAttributes"]);
        assert_eq!(whole["Attributes"]["SenderId"], "ann");

        let orders = json!({"order.id": attributes["order.id"], "order.photo": attributes["order.photo"]});
        let part = received(record.clone(), &["order.*", "absent"]);
        assert_eq!(part["MessageAttributes"], orders);
        assert_eq!(part["MD5OfMessageAttributes"], send(&orders).1["MD5OfMessageAttributes"]);
        assert_eq!(received(record, &[]).get("MD5OfMessageAttributes"), None);
    }

    #[test]
    fn a_value_that_sqs_cannot_carry_is_replaced_and_marked() {
        let cases: [(Option<&'static [u8]>, _, _); 4] = [
            (None, "(null)", "null"),
            (Some(b""), "(empty)", "empty"),
            (Some(b"\xff"), "/w==", "base64"),
            (Some(b"\0"), "AA==", "base64"),
        ];
        for (value, body, encoding) in cases {
            let message = received(NewRecord { value: value.map(Into::into), ..NewRecord::default() }, &[]);
            assert_eq!(message["Body"], body);
            assert_eq!(message["MessageAttributes"][ENCODING_ATTRIBUTE]["StringValue"], encoding);
        }
    }

    #[test]
    fn the_message_id_replaces_the_ids_that_a_record_of_a_fifo_queue_lacks() {
        let bare = received(NewRecord::of("job"), &[]);
        assert_eq!(bare["Attributes"]["MessageGroupId"], bare["MessageId"]);
        assert_eq!(bare["Attributes"]["MessageDeduplicationId"], bare["MessageId"]);

        let record = NewRecord { key: Some("ann".into()), ..with_headers(&[("__job.id", Some(b"daily"))]) };
        let named = received(record, &[]);
        assert_eq!(named["Attributes"]["MessageGroupId"], "ann");
        assert_eq!(named["Attributes"]["MessageDeduplicationId"], "daily");
    }

    #[test]
    fn the_deduplication_id_of_a_dead_letter_is_its_message_id() {
        for sent_id in ["__job.id", headers::DEDUPLICATION] {
            let letter =
                with_headers(&[(sent_id, Some(b"daily")), ("__dlq.errors.topic", Some(b"orders.fifo"))]);
            let letter = received(letter, &[]);
            assert_eq!(letter["Attributes"]["MessageDeduplicationId"], letter["MessageId"]);
        }
    }

    #[test]
    fn only_headers_that_are_valid_attributes_are_shown() {
        let record = with_headers(&[
            ("twice", Some(b"first")),
            ("twice", Some(b"last")),
            ("raw", Some(b"\xff")),
            ("null", None),
            ("empty", Some(b"")),
            ("a b", Some(b"x")),
            ("__job.id", Some(b"x")),
            (headers::TYPES, Some(br#"{"twice": "Number", "raw": "String"}"#)),
        ]);
        let expected = json!({
            "raw": {"DataType": "Binary", "BinaryValue": "/w=="},
            "twice": {"DataType": "String", "StringValue": "last"},
        });
        assert_eq!(received(record, &[".*"])["MessageAttributes"], expected);
    }

    #[test]
    fn a_kafka_record_keeps_its_id_as_a_dead_letter_and_a_recurring_job_id_gets_another() {
        let job = stored(with_headers(&[("__job.id", Some(b"daily"))]));
        let letter = stored(with_headers(&[
            ("__dlq.errors.topic", Some(b"jobs")),
            ("__dlq.errors.partition", Some(b"2")),
            ("__dlq.errors.offset", Some(b"0")),
            ("__dlq.errors.identity", Some(b"daily")),
        ]));
        let id = message_id("jobs", 2, &job);

        assert_eq!(message_id("failed", 0, &letter), id);
        assert_ne!(message_id("jobs", 2, &Content { offset: Offset::new(9), ..job }), id);
    }

    fn strings(value: &Value) -> Vec<&str> {
        match value {
            Value::Object(fields) => {
                fields.iter().flat_map(|(name, it)| [vec![&**name], strings(it)].concat()).collect()
            }
            other => other.as_str().into_iter().collect(),
        }
    }

    proptest! {
        #[test]
        fn any_record_becomes_a_valid_message(
            key in option::of(vec(any::<u8>(), 0..4)),
            value in option::of(vec(any::<u8>(), 0..4)),
            headers in vec(
                (
                    "[a.]{0,2}|__sqs\\.(id|sent|sender|types|trace)|__job\\.id|__dlq\\.errors\\.topic",
                    option::of("[0-9a\\x00\\x{FFFF}]{0,3}".prop_map(String::into_bytes)),
                ),
                0..8,
            ),
            timestamp_ms in option::of(any::<i64>()),
        ) {
            let record = NewRecord { key: key.map(Into::into), value: value.map(Into::into), headers, timestamp_ms };
            let message = received(record, &["All"]);

            prop_assert!(strings(&message).into_iter().all(is_allowed));
            prop_assert!(message["MessageId"].as_str().is_some_and(|id| Uuid::try_parse(id).is_ok()));
            prop_assert_ne!(&message["Body"], "");
        }
    }
}
