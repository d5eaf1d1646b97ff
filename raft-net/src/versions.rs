//! Values in postcard, with the version of the program's types that wrote them.
//!
//! Version 0 is plain postcard. Any other version begins with [`MAGIC`] and its number.

use std::any::type_name;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::outcome::UnknownReason;

/// Begins with a varint that is too long for a `u64`, so that a program without versions fails to decode what follows.
const MAGIC: &[u8; 12] = b"\x80\x80\x80\x80\x80\x80\x80\x80\x80\x80FV";

/// How many bytes of a value tell its version.
pub(crate) const HEADER_BYTES: usize = MAGIC.len() + size_of::<u32>();
/// In place of the version of an answer: it could not be encoded, and the cause follows as text.
const NOT_ENCODED: u32 = u32::MAX;

/// Why a value is refused that postcard has written.
pub(crate) const UNREADABLE: &str = "postcard cannot read it back; avoid serde_json::Value, and serde's tag, untagged, flatten and skip_serializing_if";

/// A command or a state as an older version of your program wrote it. See [versions](crate::StateMachine#versions).
#[derive(Clone, Copy, Debug)]
pub struct Stored<'a> {
    version: u32,
    bytes: &'a [u8],
}

impl<'a> Stored<'a> {
    /// The [`VERSION`](crate::StateMachine::VERSION) that wrote it.
    pub fn version(&self) -> u32 {
        self.version
    }

    /// Decodes it as the type that this version had. `None` if the bytes do not fit.
    pub fn decode<T: DeserializeOwned>(&self) -> Option<T> {
        match postcard::take_from_bytes(self.bytes) {
            Ok((value, [])) => Some(value),
            _ => None,
        }
    }

    #[cfg(feature = "testing")]
    pub(crate) fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// The same value, marked with another version.
    pub(crate) fn with_version(&self, version: u32) -> Bytes {
        [&MAGIC[..], &version.to_le_bytes(), self.bytes].concat().into()
    }

    pub(crate) fn open(bytes: &'a [u8]) -> Self {
        match bytes.strip_prefix(MAGIC).and_then(<[u8]>::split_first_chunk) {
            Some((version, bytes)) => Self { version: u32::from_le_bytes(*version), bytes },
            None => Self { version: 0, bytes },
        }
    }
}

/// A command or a state in the format of an older version. See [`downgrade_command`](crate::StateMachine::downgrade_command)
/// and [`downgrade_state`](crate::StateMachine::downgrade_state).
#[derive(Clone, Debug)]
pub struct Downgraded(pub(crate) Bytes);

impl Downgraded {
    /// Encodes `command`, which has the command or state type of `version`. `None` if postcard cannot.
    pub fn new<T: Serialize>(version: u32, command: &T) -> Option<Self> {
        encode(version, command).ok().map(Self)
    }
}

/// Encodes and decodes one type of a state machine.
pub(crate) struct Codec<T> {
    pub(crate) version: u32,
    pub(crate) upgrade: fn(Stored<'_>) -> Option<T>,
}

impl<T> Clone for Codec<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Codec<T> {}

impl<T: Serialize + DeserializeOwned> Codec<T> {
    pub(crate) fn encode(self, value: &T) -> Result<Bytes, postcard::Error> {
        encode(self.version, value)
    }

    /// Like [`Codec::encode`], and makes sure that the bytes can be decoded.
    pub(crate) fn encode_checked(self, value: &T) -> Result<Bytes, String> {
        let bytes = self.encode(value).map_err(|error| error.to_string())?;
        self.decode(&bytes).map(|_| bytes).map_err(|_| UNREADABLE.to_owned())
    }

    pub(crate) fn decode(self, bytes: &[u8]) -> Result<T, Undecodable> {
        let stored = Stored::open(bytes);
        let value = match stored.version.cmp(&self.version) {
            std::cmp::Ordering::Equal => stored.decode(),
            std::cmp::Ordering::Less => (self.upgrade)(stored),
            std::cmp::Ordering::Greater => None,
        };
        value.ok_or(Undecodable { name: type_name::<T>(), found: stored.version, own: self.version })
    }
}

/// Encodes an answer, or why that fails. The command has had its effect in both cases.
pub(crate) fn encode_answer<A: Serialize>(version: u32, answer: &A) -> Bytes {
    encode(version, answer).unwrap_or_else(|error| {
        let why = format!("{error}; {UNREADABLE}");
        [&MAGIC[..], &NOT_ENCODED.to_le_bytes(), why.as_bytes()].concat().into()
    })
}

/// Decodes an answer. One of another version is unreadable, unless the node has [relabelled](crate::schema::Relabel) it.
pub(crate) fn decode_answer<A: DeserializeOwned>(version: u32, bytes: &[u8]) -> Result<A, UnknownReason> {
    let unfit = |why: &str| UnknownReason::AnswerType(format!("`{}`: {why}", type_name::<A>()));
    match Stored::open(bytes) {
        stored if stored.version == version => stored.decode().ok_or_else(|| unfit(UNREADABLE)),
        Stored { version: NOT_ENCODED, bytes } => Err(unfit(&String::from_utf8_lossy(bytes))),
        _ => Err(UnknownReason::UnreadableAnswer),
    }
}

/// Stored bytes are no value of a type.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Undecodable {
    name: &'static str,
    found: u32,
    own: u32,
}

impl std::fmt::Display for Undecodable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { name, found, own } = self;
        match found.cmp(own) {
            std::cmp::Ordering::Greater => {
                write!(f, "version {found} of `{name}` is newer than this program's {own}: upgrade this node")
            }
            std::cmp::Ordering::Less => {
                write!(f, "the upgrade function for `{name}` does not convert version {found} to {own}")
            }
            std::cmp::Ordering::Equal => write!(
                f,
                "it was written with another definition of `{name}`. If a newer program wrote it, upgrade this node; if \
                 an older one did, undo the change of the type"
            ),
        }
    }
}

fn encode<T: Serialize>(version: u32, value: &T) -> Result<Bytes, postcard::Error> {
    if version == 0 {
        let plain = postcard::to_allocvec(value)?;
        // A client may choose the first bytes of a command.
        if !plain.starts_with(MAGIC) {
            return Ok(plain.into());
        }
    }
    postcard::to_extend(value, [&MAGIC[..], &version.to_le_bytes()].concat()).map(Bytes::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_0_is_plain_postcard_and_later_ones_have_a_header() {
        assert_eq!(encode(0, &300_u32).unwrap(), [0xac, 2][..]);
        let third = encode(3, &300_u32).unwrap();
        assert_eq!(third, b"\x80\x80\x80\x80\x80\x80\x80\x80\x80\x80FV\x03\0\0\0\xac\x02"[..]);
        assert!(postcard::take_from_bytes::<u64>(&third).is_err());
    }

    #[test]
    fn a_value_that_looks_like_a_header_is_read_as_itself() {
        let value: [u8; 16] = [&MAGIC[..], &[7, 0, 0, 0]].concat().try_into().unwrap();
        let codec = Codec { version: 0, upgrade: |_| None };
        assert_eq!(codec.decode(&codec.encode(&value).unwrap()).unwrap(), value);
    }

    #[test]
    fn only_older_versions_reach_the_upgrade_function() {
        let codec = Codec::<u32> { version: 2, upgrade: |old| Some(old.decode::<u32>()? + old.version()) };
        let read = |version| codec.decode(&encode(version, &10_u32).unwrap()).ok();
        assert_eq!([1, 2, 3].map(read), [Some(11), Some(10), None]);
    }
}
