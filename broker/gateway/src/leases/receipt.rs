//! The receipt of a leased message, such as `1f0c77ab.2.41.7.9b1e0c5d7a3f4e21b6c8d0f2a4e6c8d0`: the start of the topic's id, the
//! partition, the offset, the leader's term and the owner of the lock.

use std::fmt;
use std::str::FromStr;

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
        let (topic, rest) = text.as_bytes().split_first_chunk::<8>()?;
        let (numbers, owner) = rest.split_last_chunk::<32>()?;
        let mut numbers = numbers.strip_prefix(b".")?.strip_suffix(b".")?.splitn(3, |byte| *byte == b'.');

        let partition = decimal(numbers.next()?)?;
        let offset = decimal(numbers.next()?)?;
        let term = decimal(numbers.next()?)?;
        let owner = Uuid::from_bytes(hex(owner)?);

        Some(Self {
            topic: u32::from_be_bytes(hex(topic)?),
            holder: Holder { partition, term, owner },
            offset,
        })
    }

    /// What a worker gets.
    pub fn text(&self) -> String {
        ReceiptWriter::default().text_of(self).to_owned()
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

/// A number without a sign or a leading zero.
fn decimal<T: FromStr>(digits: &[u8]) -> Option<T> {
    let is_plain = matches!(digits, [b'0'] | [b'1'..=b'9', ..]);
    std::str::from_utf8(digits).ok().filter(|_| is_plain)?.parse().ok()
}

/// There must be two digits for each byte.
fn hex<const BYTES: usize>(digits: &[u8]) -> Option<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    HEXLOWER.decode_mut(digits, &mut bytes).ok().map(|_| bytes)
}

/// Writes receipts. Those of one lease differ only in their offsets, so the other parts are formatted once.
#[derive(Default)]
pub(super) struct ReceiptWriter {
    /// The topic and the holder of the last receipt.
    lease: Option<(u32, Holder)>,
    text: String,
    /// Where the offset begins in `text`, and what follows the offset.
    offset_at: usize,
    tail: String,
}

impl ReceiptWriter {
    pub(super) fn text_of(&mut self, receipt: &Receipt) -> &str {
        let Receipt { topic, holder, offset } = *receipt;
        if self.lease.replace((topic, holder)) != Some((topic, holder)) {
            self.begin_lease(topic, holder);
        }

        self.text.truncate(self.offset_at);
        self.text.push_str(itoa::Buffer::new().format(offset));
        self.text.push_str(&self.tail);
        &self.text
    }

    fn begin_lease(&mut self, topic: u32, Holder { partition, term, owner }: Holder) {
        self.text.clear();
        self.text.reserve(TEXT_BYTES_MAX);
        HEXLOWER.encode_append(&topic.to_be_bytes(), &mut self.text);
        self.text.extend([".", itoa::Buffer::new().format(partition), "."]);
        self.offset_at = self.text.len();

        self.tail.clear();
        self.tail.reserve(TEXT_BYTES_MAX);
        self.tail.extend([".", itoa::Buffer::new().format(term), "."]);
        self.tail.push_str(owner.simple().encode_lower(&mut Uuid::encode_buffer()));
    }
}

impl Serialize for Receipt {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(ReceiptWriter::default().text_of(self))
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
        assert_eq!(Receipt::parse("0000000A.2.41.7.9b1e0c5d7a3f4e21b6c8d0f2a4e6c8d0"), None);
    }

    #[test]
    fn a_writer_follows_changes_of_the_offset_and_of_the_lease() {
        let mut writer = ReceiptWriter::default();
        for text in [
            "1f0c77ab.0.1000.0.9b1e0c5d7a3f4e21b6c8d0f2a4e6c8d0",
            "1f0c77ab.0.9.0.9b1e0c5d7a3f4e21b6c8d0f2a4e6c8d0",
            "1f0c77ab.12.9.3.00000000000000000000000000000000",
            "00000001.12.0.3.00000000000000000000000000000000",
        ] {
            assert_eq!(writer.text_of(&Receipt::parse(text).expect("a receipt")), text);
        }
    }
}
