//! The receipt of a leased message, such as `1f0c77ab.2.41.7.9b1e0c5d7a3f4e21b6c8d0f2a4e6c8d0`: the start of the topic's id, the
//! partition, the offset, the leader's term and the owner of the lock.

use std::fmt;

use data_encoding::HEXLOWER;
use kafka_protocol::protocol::StrBytes;
use manager_metadata::TopicId;
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use uuid::Uuid;

/// The length of the longest receipt.
const TEXT_BYTES_MAX: usize = 86;

/// Who holds locks at one leader of one partition. A lock that is not stored ends with the leader's term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Holder {
    pub(super) partition: i32,
    pub(super) term: i32,
    pub(super) owner: Uuid,
}

/// What a leader calls the owner of a lock.
pub(super) fn name_of(owner: Uuid) -> StrBytes {
    broker_client::text(owner.simple().encode_lower(&mut Uuid::encode_buffer()))
}

/// Names one lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Receipt {
    topic: u32,
    pub(super) holder: Holder,
    pub(super) offset: i64,
}

impl Receipt {
    pub(super) fn new(topic: TopicId, holder: Holder, offset: i64) -> Self {
        Self { topic: topic.as_uuid().as_fields().0, holder, offset }
    }

    /// Reads a receipt, only in the spelling in which it was written.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(5, '.');
        let topic = u32::from_str_radix(parts.next()?, 16).ok()?;
        let partition: i32 = parts.next()?.parse().ok()?;
        let offset: i64 = parts.next()?.parse().ok()?;
        let term: i32 = parts.next()?.parse().ok()?;
        let owner = Uuid::try_parse(parts.next()?).ok()?;

        let receipt = Self { topic, holder: Holder { partition, term, owner }, offset };
        let is_negative = partition < 0 || offset < 0 || term < 0;
        (!is_negative && receipt.text() == text).then_some(receipt)
    }

    /// What a worker gets.
    pub fn text(&self) -> String {
        let mut text = String::with_capacity(TEXT_BYTES_MAX);
        self.write_to(&mut text);
        text
    }

    /// Appends its text. With `core::fmt`, that took a tenth of the CPU time for a batch of jobs.
    pub(super) fn write_to(&self, text: &mut String) {
        let Self { topic, holder: Holder { partition, term, owner }, offset } = *self;

        HEXLOWER.encode_append(&topic.to_be_bytes(), text);
        for number in [partition.into(), offset, term.into()] {
            text.push('.');
            text.push_str(itoa::Buffer::new().format(number));
        }
        text.push('.');
        text.push_str(owner.simple().encode_lower(&mut Uuid::encode_buffer()));
    }

    /// The same receipt for an acknowledgement that names the record and not its lock. Such receipts of different
    /// leases share a request to the leader.
    #[must_use]
    pub fn without_owner(self) -> Self {
        Self { holder: Holder { owner: Uuid::nil(), ..self.holder }, ..self }
    }

    /// Whether it is of this topic, and not of another one, or of an earlier one with the same name.
    pub(super) fn is_of(&self, topic: TopicId) -> bool {
        *self == Self::new(topic, self.holder, self.offset)
    }
}

impl Serialize for Receipt {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text())
    }
}

impl<'de> Deserialize<'de> for Receipt {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(ReceiptVisitor)
    }
}

struct ReceiptVisitor;

impl Visitor<'_> for ReceiptVisitor {
    type Value = Receipt;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Receipt, E> {
        let invalid =
            || E::custom(format!("invalid receipt '{text:.100}': use the receipt of a leased message"));
        Receipt::parse(text).ok_or_else(invalid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receipt_is_read_only_as_it_was_written_and_only_for_its_topic() {
        let [topic, later] = [1, 2].map(|id: u128| TopicId::new(Uuid::from_u128(id << 96)));
        let receipt = Receipt::new(topic, Holder { partition: 2, term: 7, owner: Uuid::new_v4() }, 41);
        let text = receipt.text();
        assert_eq!(text, format!("00000001.2.41.7.{}", receipt.holder.owner.simple()));
        assert_eq!(Receipt::parse(&text), Some(receipt));
        assert!(receipt.is_of(topic) && !receipt.is_of(later));
        for (old, new) in
            [(".41.", ".-41."), (".41.", ".+41."), (".2.", ".02."), (".7.", "."), (".7.", ".7.7.")]
        {
            assert_eq!(Receipt::parse(&text.replace(old, new)), None, "{new}");
        }
        (0..text.len()).for_each(|length| assert_eq!(Receipt::parse(&text[..length]), None));
    }
}
