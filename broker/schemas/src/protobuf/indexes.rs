//! The indexes that lead from a schema's file to the message of a record.
//!
//! They are zigzag varints: the number of indexes, and then each index. A single zero stands for the first message. Confluent's
//! Java serializer counts the messages that the registry's text declares, so a `map<>` field takes no index.

use std::collections::BTreeSet;

use prost_reflect::prost::encoding::{decode_varint, encode_varint};
use prost_reflect::{FileDescriptor, MessageDescriptor};

pub(super) struct Indexes {
    pub(super) file: FileDescriptor,
    /// The full names of the messages that take no index.
    pub(super) undeclared: BTreeSet<String>,
}

impl Indexes {
    /// Consumes the indexes at the start of `bytes`.
    pub(super) fn read(&self, bytes: &mut &[u8]) -> Option<MessageDescriptor> {
        let mut next = || {
            let zigzag = decode_varint(bytes).ok().filter(|zigzag| zigzag % 2 == 0)?;
            usize::try_from(zigzag / 2).ok()
        };

        let count = next()?;
        let mut message = self.file.messages().nth(if count == 0 { 0 } else { next()? })?;

        for _ in 1..count {
            let index = next()?;

            // Only a serializer that counts the entry types of maps writes an index beyond the declared messages.
            let declared = self.declared(&message).nth(index);
            let inner = declared.or_else(|| message.child_messages().nth(index))?;
            message = inner;
        }
        Some(message).filter(|message| !message.is_map_entry())
    }

    pub(super) fn write(&self, message: &MessageDescriptor, out: &mut Vec<u8>) {
        let mut indexes = Vec::new();
        let mut inner = message.clone();

        while let Some(outer) = inner.parent_message() {
            indexes.extend(self.declared(&outer).position(|sibling| sibling == inner));
            inner = outer;
        }
        indexes.extend(self.file.messages().position(|sibling| sibling == inner));

        if indexes != [0] {
            encode_varint(2 * indexes.len() as u64, out);
        }
        indexes.iter().rev().for_each(|index| encode_varint(2 * *index as u64, out));
    }

    /// The messages of the schema's own file that indexes can lead to.
    pub(super) fn all_messages(&self) -> Vec<MessageDescriptor> {
        let mut all: Vec<_> = self.file.messages().collect();
        let mut next = 0;

        while let Some(outer) = all.get(next).cloned() {
            all.extend(self.declared(&outer).filter(|inner| !inner.is_map_entry()));
            next += 1;
        }
        all
    }

    fn declared(&self, outer: &MessageDescriptor) -> impl Iterator<Item = MessageDescriptor> {
        outer.child_messages().filter(|inner| !self.undeclared.contains(inner.full_name()))
    }
}
