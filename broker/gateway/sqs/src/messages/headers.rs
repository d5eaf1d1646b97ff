//! The headers in which a record keeps what SQS knows about a message. They are stored, so never rename one.
//!
//! Each attribute is a header with the attribute's name. A dead letter copies all headers, so it keeps all of this.

use broker_core::record::Content;

/// The MessageId, as a UUID with hyphens.
pub(super) const ID: &str = "__sqs.id";
/// When the message was sent, in milliseconds since 1970, as text. The record's timestamp says when it is due.
pub(super) const SENT: &str = "__sqs.sent";
/// The user who has sent the message. Absent without access control.
pub(super) const SENDER: &str = "__sqs.sender";
/// A JSON object with the type of each attribute whose type is not `String`. Absent if there is none.
pub(super) const TYPES: &str = "__sqs.types";
/// The system attribute AWSTraceHeader.
pub(super) const TRACE: &str = "__sqs.trace";
/// The sender's deduplication id, if the job's id is a hash of that id and the message group.
pub(super) const DEDUPLICATION: &str = "__sqs.deduplication";

/// Headers with these prefixes belong to Flotilla, and are no attributes.
pub(super) const RESERVED_PREFIXES: [&str; 3] = ["__job.", "__dlq.", "__sqs."];

/// The value of the last header with this name, if it is text that a message can contain.
pub(super) fn text_of<'a>(record: &'a Content, name: &str) -> Option<&'a str> {
    let (_, value) = record.headers().filter(|(known, _)| *known == name.as_bytes()).last()?;
    super::text::as_allowed(value?)
}
