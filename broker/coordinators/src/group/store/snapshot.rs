//! The formats of a snapshot. A store writes the oldest format that can hold its state, so that older programs can read
//! the snapshot until the cluster uses a feature that they lack.

use std::collections::BTreeMap;
use std::io;

use broker_core::service::group::GroupName;

use super::{Consumers, GroupStore};

/// The prefix of the snapshot of a store that has seen a transaction. The prefix is too long for a varint, so an older
/// program refuses the snapshot. That program would ignore trailing bytes, and so lose the pending offsets.
const WITH_TRANSACTIONS: &[u8] = b"\x80\x80\x80\x80\x80\x80\x80\x80\x80\x80T";
/// The same for a store that has a group of the consumer protocol.
const WITH_CONSUMERS: &[u8] = b"\x80\x80\x80\x80\x80\x80\x80\x80\x80\x80C";
/// The same for a store that has parts of a command, or uses of share groups.
const WITH_PARTS_AND_USES: &[u8] = b"\x80\x80\x80\x80\x80\x80\x80\x80\x80\x80U";
/// The same for a store that has layouts. One of the other formats follows the layouts.
const WITH_LAYOUTS: &[u8] = b"\x80\x80\x80\x80\x80\x80\x80\x80\x80\x80L";

/// The same for a store with transactional groups. Their names follow, and then any of the other formats.
const WITH_TRANSACTIONAL_GROUPS: &[u8] = b"\x80\x80\x80\x80\x80\x80\x80\x80\x80\x80G";

impl GroupStore {
    /// Writes the whole state.
    pub(super) fn write(&self, mut out: impl io::Write) -> postcard::Result<()> {
        if !self.layouts.is_empty() {
            out.write_all(WITH_LAYOUTS).map_err(|_| postcard::Error::SerializeBufferFull)?;
            postcard::to_io(&self.layouts, &mut out)?;
        }

        let transactional: Vec<&GroupName> = self.transactional_groups().collect();
        if !transactional.is_empty() {
            out.write_all(WITH_TRANSACTIONAL_GROUPS).map_err(|_| postcard::Error::SerializeBufferFull)?;
            postcard::to_io(&transactional, &mut out)?;
        }

        let mut begin = |mark| out.write_all(mark).map_err(|_| postcard::Error::SerializeBufferFull);
        let consumers: BTreeMap<_, _> = self.consumer_groups().map(|(name, _, it)| (name, it)).collect();

        if self.partial.is_some() || !self.share_uses.is_empty() {
            begin(WITH_PARTS_AND_USES)?;
            let rest = (self, &self.rewinds, &self.pending, consumers);
            return postcard::to_io(&(&self.partial, &self.share_uses, rest), out).map(drop);
        }

        if !consumers.is_empty() {
            begin(WITH_CONSUMERS)?;
            return postcard::to_io(&(self, &self.rewinds, &self.pending, consumers), out).map(drop);
        }

        if let Some(pending) = &self.pending {
            begin(WITH_TRANSACTIONS)?;
            return postcard::to_io(&(self, &self.rewinds, pending), out).map(drop);
        }

        let out = postcard::to_io(self, out)?;
        self.rewinds.as_ref().map_or(Ok(()), |rewinds| postcard::to_io(rewinds, out).map(drop))
    }

    /// Reads what [`write`](Self::write) has written.
    pub(super) fn read(bytes: &[u8]) -> postcard::Result<Self> {
        let Some(content) = bytes.strip_prefix(WITH_LAYOUTS) else { return Self::read_groups(bytes) };

        let (layouts, rest) = postcard::take_from_bytes(content)?;
        Ok(Self { layouts, ..Self::read_groups(rest)? })
    }

    fn read_groups(bytes: &[u8]) -> postcard::Result<Self> {
        let (transactional, rest) = match bytes.strip_prefix(WITH_TRANSACTIONAL_GROUPS) {
            Some(content) => postcard::take_from_bytes::<Vec<GroupName>>(content)?,
            None => (Vec::new(), bytes),
        };

        let mut store = Self::read_unmarked(rest)?;
        for name in transactional {
            store.groups.get_mut(&name).ok_or(postcard::Error::DeserializeBadEncoding)?.is_transactional =
                true;
        }
        Ok(store)
    }

    fn read_unmarked(bytes: &[u8]) -> postcard::Result<Self> {
        if let Some(content) = bytes.strip_prefix(WITH_PARTS_AND_USES) {
            let ((partial, share_uses), rest) = postcard::take_from_bytes(content)?;
            return Ok(Self { partial, share_uses, ..Self::read_with_consumers(rest)? });
        }

        if let Some(content) = bytes.strip_prefix(WITH_CONSUMERS) {
            return Self::read_with_consumers(content);
        }

        if let Some(content) = bytes.strip_prefix(WITH_TRANSACTIONS) {
            let (store, rewinds, pending) = postcard::from_bytes(content)?;
            return Ok(Self { rewinds, pending: Some(pending), ..store });
        }

        let (store, rest) = postcard::take_from_bytes(bytes)?;
        let rewinds = if rest.is_empty() { None } else { Some(postcard::from_bytes(rest)?) };
        Ok(Self { rewinds, ..store })
    }

    fn read_with_consumers(content: &[u8]) -> postcard::Result<Self> {
        let (mut store, rewinds, pending, consumers): (Self, _, _, BTreeMap<GroupName, Consumers>) =
            postcard::from_bytes(content)?;

        for (name, members) in consumers {
            let group = store.groups.get_mut(&name).ok_or(postcard::Error::DeserializeBadEncoding)?;
            group.consumers = Some(members);
        }

        Ok(Self { rewinds, pending, ..store })
    }
}
