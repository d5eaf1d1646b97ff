//! The content of an entry, and its checksum.

use std::fmt;
use std::ops::Deref;

use bytes::Bytes;

/// Bytes with their CRC-32. It is computed once, and then used for the log and for each message with the entry.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Payload {
    bytes: Bytes,
    crc: u32,
}

impl Payload {
    /// Checks bytes that came with a CRC, from a file or from another node.
    ///
    /// # Errors
    /// The CRC that the bytes have, if it is another one.
    pub fn verify(bytes: Bytes, crc: u32) -> Result<Self, u32> {
        let payload = Self::from(bytes);
        if payload.crc == crc { Ok(payload) } else { Err(payload.crc) }
    }

    /// Bytes whose CRC the caller has just computed.
    pub(crate) fn with_crc(bytes: Bytes, crc: u32) -> Self {
        Self { bytes, crc }
    }

    /// The CRC-32 of the bytes (IEEE 802.3).
    pub fn crc(&self) -> u32 {
        self.crc
    }

    /// The bytes alone.
    pub fn into_bytes(self) -> Bytes {
        self.bytes
    }
}

impl From<Bytes> for Payload {
    fn from(bytes: Bytes) -> Self {
        Self { crc: crc32fast::hash(&bytes), bytes }
    }
}

impl From<Vec<u8>> for Payload {
    fn from(bytes: Vec<u8>) -> Self {
        Bytes::from(bytes).into()
    }
}

impl Deref for Payload {
    type Target = Bytes;

    fn deref(&self) -> &Bytes {
        &self.bytes
    }
}

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.bytes.fmt(f)
    }
}
