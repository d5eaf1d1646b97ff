//! The messages of the handshake as bytes.

use raft_core::{Configuration, DiskId, MAX_VOTERS, NodeId, ReplicaId};
use raft_wal::ClusterId;

use crate::handshake::{HandshakeRefusal, Hello, Purpose, RefusalCode, VERSION};

/// The longest message, inclusive, in bytes.
pub(super) const MAX_BYTES: usize = 256;
/// The first bytes of a message. They tell its length, and their layout is the same in every version.
pub const PREAMBLE_BYTES: usize = 8;
/// The longest text of a refusal, inclusive, in bytes of UTF-8.
pub(super) const MAX_TEXT_BYTES: usize = 220;

pub(super) const MAGIC: &[u8; 4] = b"FLOT";
const KIND_HELLO: u8 = 1;
const KIND_REFUSAL: u8 = 2;
const HELLO_BYTES: usize = 64;
const REPLICA_BYTES: usize = 24;
const CRC_BYTES: usize = 4;
const REFUSAL_BYTES: usize = 20;
const HAS_CLUSTER: u8 = 1;
const HAS_GENESIS: u8 = 2;

/// A message of the handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Greeting {
    /// From a caller, or from a called node that lets the caller in.
    Hello(Hello),
    /// From a called node that does not let the caller in.
    Refusal(HandshakeRefusal),
}

/// Who sends these first bytes.
fn stranger(found: &[u8; 4]) -> &'static str {
    match found {
        [20..=23, 3, ..] => "the other end uses TLS: give this node certificates, too",
        _ => "the other end is not a Flotilla node",
    }
}

/// Why bytes are not a valid message of the handshake.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GreetingError {
    /// The first bytes are wrong, so the other end is not a Flotilla node.
    #[error("expected the bytes \"FLOT\", found {found:02x?}: {}", stranger(.found))]
    Magic {
        /// The first four bytes.
        found: [u8; 4],
    },
    /// The other end speaks another version of the protocol.
    #[error(
        "the other end speaks protocol version {found}, but this node speaks {VERSION}: run the same release on both"
    )]
    Version {
        /// Its version.
        found: u16,
    },
    /// The length does not fit any message.
    #[error("the handshake has an invalid length of {declared} bytes; the longest has {MAX_BYTES}")]
    Length {
        /// The length field.
        declared: usize,
    },
    /// The bytes were changed on the way.
    #[error("expected handshake CRC {expected:#010x}, found {found:#010x}")]
    Crc {
        /// The CRC field.
        expected: u32,
        /// Computed from the bytes.
        found: u32,
    },
    /// A field has an invalid value.
    #[error("the field '{field}' of the handshake is invalid")]
    Field {
        /// The field's name in `docs/internals/formats/frame.md`.
        field: &'static str,
    },
}

impl Greeting {
    /// Encodes the message.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(MAX_BYTES);
        out.extend_from_slice(MAGIC);
        out.extend_from_slice(&VERSION.to_le_bytes());
        out.extend_from_slice(&[0; 2]);
        match self {
            Self::Hello(hello) => hello.encode(&mut out),
            Self::Refusal(refusal) => refusal.encode(&mut out),
        }
        let length = out.len() + CRC_BYTES;
        assert!(length <= MAX_BYTES, "a handshake of {length} bytes is too long");
        out[6..8].copy_from_slice(&(length as u16).to_le_bytes());
        let crc = crc32fast::hash(&out);
        out.extend_from_slice(&crc.to_le_bytes());
        out
    }

    /// The length of the whole message that begins with `preamble`.
    ///
    /// # Errors
    /// When the other end is not a Flotilla node or speaks another version, or when the length is invalid.
    pub fn length(preamble: &[u8; PREAMBLE_BYTES]) -> Result<usize, GreetingError> {
        let [m0, m1, m2, m3, v0, v1, l0, l1] = *preamble;
        let found = [m0, m1, m2, m3];
        if found != *MAGIC {
            return Err(GreetingError::Magic { found });
        }
        let version = u16::from_le_bytes([v0, v1]);
        if version != VERSION {
            return Err(GreetingError::Version { found: version });
        }
        let declared = usize::from(u16::from_le_bytes([l0, l1]));
        if !(REFUSAL_BYTES + CRC_BYTES..=MAX_BYTES).contains(&declared) {
            return Err(GreetingError::Length { declared });
        }
        Ok(declared)
    }

    /// Decodes one whole message.
    ///
    /// # Errors
    /// See [`GreetingError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, GreetingError> {
        let wrong_length = GreetingError::Length { declared: bytes.len() };
        let preamble = bytes.first_chunk().ok_or(wrong_length.clone())?;
        if Self::length(preamble)? != bytes.len() {
            return Err(wrong_length);
        }
        let (body, crc) = bytes.split_last_chunk().ok_or(wrong_length)?;
        let expected = u32::from_le_bytes(*crc);
        let found = crc32fast::hash(body);
        if expected != found {
            return Err(GreetingError::Crc { expected, found });
        }
        match body[PREAMBLE_BYTES] {
            KIND_HELLO => Hello::decode(body).map(Self::Hello),
            KIND_REFUSAL => HandshakeRefusal::decode(body).map(Self::Refusal),
            _ => Err(GreetingError::Field { field: "kind" }),
        }
    }
}

/// Reads little-endian numbers off the front of a slice.
struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    fn take<const N: usize>(&mut self) -> Result<[u8; N], GreetingError> {
        let (front, rest) = self.0.split_first_chunk().ok_or(GreetingError::Field { field: "length" })?;
        self.0 = rest;
        Ok(*front)
    }

    fn replica(&mut self) -> Result<ReplicaId, GreetingError> {
        let node = NodeId::new(u64::from_le_bytes(self.take()?));
        let disk = DiskId::new(u128::from_le_bytes(self.take()?));
        Ok(ReplicaId::new(node, disk))
    }
}

fn put_replica(out: &mut Vec<u8>, replica: ReplicaId) {
    out.extend_from_slice(&replica.node.as_u64().to_le_bytes());
    out.extend_from_slice(&replica.disk.as_u128().to_le_bytes());
}

impl Hello {
    fn encode(&self, out: &mut Vec<u8>) {
        let genesis = self.genesis.as_deref().unwrap_or_default();
        assert!(genesis.len() <= MAX_VOTERS, "a configuration of {} voters", genesis.len());
        let cluster = if self.cluster.is_some() { HAS_CLUSTER } else { 0 };
        let flags = cluster | if genesis.is_empty() { 0 } else { HAS_GENESIS };
        let purpose = match self.purpose {
            Purpose::Connect => 1,
            Purpose::Form => 2,
        };
        out.extend_from_slice(&[KIND_HELLO, purpose, flags, genesis.len() as u8]);
        out.extend_from_slice(&self.founders.to_le_bytes());
        put_replica(out, self.replica);
        out.extend_from_slice(&self.cluster.map_or(0, ClusterId::as_u128).to_le_bytes());
        out.extend_from_slice(&self.marks.to_le_bytes());
        for replica in genesis {
            put_replica(out, *replica);
        }
    }

    fn decode(body: &[u8]) -> Result<Self, GreetingError> {
        let invalid = |field| Err(GreetingError::Field { field });
        let mut fields = Fields(&body[PREAMBLE_BYTES + 1..]);
        let [purpose, flags, count] = fields.take()?;
        if body.len() != HELLO_BYTES + usize::from(count) * REPLICA_BYTES {
            return invalid("length");
        }
        let purpose = match purpose {
            1 => Purpose::Connect,
            2 => Purpose::Form,
            _ => return invalid("purpose"),
        };
        let founders = u32::from_le_bytes(fields.take()?);
        let replica = fields.replica()?;
        let cluster = u128::from_le_bytes(fields.take()?);
        let cluster = match (flags & HAS_CLUSTER != 0, cluster) {
            (true, cluster) => Some(ClusterId::new(cluster)),
            (false, 0) => None,
            (false, _) => return invalid("cluster"),
        };
        let marks = u64::from_le_bytes(fields.take()?);
        let genesis = match (flags & HAS_GENESIS != 0, count) {
            (true, 1..) => Some(Self::decode_genesis(&mut fields, count)?),
            (false, 0) => None,
            _ => return invalid("genesis"),
        };
        if flags & !(HAS_CLUSTER | HAS_GENESIS) != 0 {
            return invalid("flags");
        }
        Ok(Self { replica, cluster, genesis, founders, marks, purpose })
    }

    fn decode_genesis(fields: &mut Fields<'_>, count: u8) -> Result<Vec<ReplicaId>, GreetingError> {
        let invalid = GreetingError::Field { field: "genesis" };
        if usize::from(count) > MAX_VOTERS {
            return Err(invalid);
        }
        let genesis = (0..count).map(|_| fields.replica()).collect::<Result<Vec<_>, _>>()?;
        match Configuration::new(genesis.iter().copied()) {
            Ok(configuration) if configuration.voters() == genesis => Ok(genesis),
            _ => Err(invalid),
        }
    }
}

impl HandshakeRefusal {
    fn encode(&self, out: &mut Vec<u8>) {
        let text = self.fitting_text();
        out.extend_from_slice(&[KIND_REFUSAL, self.code.code(), text.len() as u8, 0]);
        out.extend_from_slice(&self.remembered.to_le_bytes());
        out.extend_from_slice(text.as_bytes());
    }

    /// The first [`MAX_TEXT_BYTES`] of the text, without half a character at the end.
    fn fitting_text(&self) -> &str {
        let mut end = self.text.len().min(MAX_TEXT_BYTES);
        while !self.text.is_char_boundary(end) {
            end -= 1;
        }
        &self.text[..end]
    }

    fn decode(body: &[u8]) -> Result<Self, GreetingError> {
        let mut fields = Fields(&body[PREAMBLE_BYTES + 1..]);
        let [code, length, reserved] = fields.take()?;
        if reserved != 0 {
            return Err(GreetingError::Field { field: "reserved" });
        }
        let remembered = u64::from_le_bytes(fields.take()?);
        if fields.0.len() != usize::from(length) || fields.0.len() > MAX_TEXT_BYTES {
            return Err(GreetingError::Field { field: "length" });
        }
        let text = std::str::from_utf8(fields.0).map_err(|_| GreetingError::Field { field: "text" })?;
        // The text goes to this node's log, where a line break could forge a line.
        let text = text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
        Ok(Self { code: RefusalCode::from_code(code), remembered, text })
    }
}
