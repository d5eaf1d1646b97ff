//! The receipt of a leased message, such as `1f0c77ab.2.41.7.9b1e0c5d7a3f4e21b6c8d0f2a4e6c8d0`: the start of the topic's id, the
//! partition, the offset, the leader's term and the owner of the lock.

use std::fmt;

use manager_metadata::TopicId;
use serde::{Serialize, Serializer};
use uuid::Uuid;

/// Who holds locks at one leader of one partition. A lock that is not stored ends with the leader's term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Holder {
    pub(super) partition: i32,
    pub(super) term: i32,
    pub(super) owner: Uuid,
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
        let mut parts = text.split('.');
        let topic = u32::from_str_radix(parts.next()?, 16).ok()?;
        let (partition, offset) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        let (term, owner) = (parts.next()?.parse().ok()?, Uuid::try_parse(parts.next()?).ok()?);
        let receipt = Self { topic, holder: Holder { partition, term, owner }, offset };
        (!text.contains('-') && receipt.to_string() == text).then_some(receipt)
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

impl fmt::Display for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic, holder: Holder { partition, term, owner }, offset } = self;
        write!(f, "{topic:08x}.{partition}.{offset}.{term}.{}", owner.simple())
    }
}

impl Serialize for Receipt {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receipt_is_read_only_as_it_was_written_and_only_for_its_topic() {
        let [topic, later] = [1, 2].map(|id: u128| TopicId::new(Uuid::from_u128(id << 96)));
        let receipt = Receipt::new(topic, Holder { partition: 2, term: 7, owner: Uuid::new_v4() }, 41);
        let text = receipt.to_string();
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
