//! The versions of the offset requests that have topic ids, which the `kafka-protocol` crate lacks. Each is the version before
//! it, with an id in the place of each topic's name.

use std::ops::Range;

use anyhow::{Result, ensure};
use bytes::{Bytes, BytesMut};
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, Request, VersionRange};
use uuid::Uuid;

use super::errors::ResponseBody;
use super::guard::topic_ranges;
use super::shape::Field;

/// An empty string in the flexible layout.
const NO_NAME: &[u8] = &[1];

/// A message in any version.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct WithTopicIds<T> {
    /// Its names of topics are empty in the version with ids.
    pub(crate) base: T,
    /// The id of each topic, in the order of the message. Earlier versions have none.
    pub(crate) ids: Vec<Uuid>,
}

/// A message whose highest version has topic ids.
pub(crate) trait TopicIds: Encodable + Decodable + HeaderVersion + Message {
    /// That version.
    const SINCE: i16;
    /// The fields of the message, among which is a [`Shape::Topic`](super::Shape::Topic).
    const FIELDS: &[Field];
}

/// Copies `body`, with the next replacement in the place of each range.
fn replace<'a>(body: &[u8], ranges: &[Range<usize>], replacements: impl Iterator<Item = &'a [u8]>) -> Bytes {
    let (mut replaced, mut from) = (BytesMut::with_capacity(body.len()), 0);
    for (range, replacement) in ranges.iter().zip(replacements) {
        replaced.extend_from_slice(&body[from..range.start]);
        replaced.extend_from_slice(replacement);
        from = range.end;
    }
    replaced.extend_from_slice(&body[from..]);
    replaced.freeze()
}

impl<T: TopicIds> WithTopicIds<T> {
    fn encode_with_ids(&self) -> Result<Bytes> {
        let mut named = BytesMut::new();
        self.base.encode(&mut named, T::SINCE - 1)?;
        let named = named.freeze();
        let names = topic_ranges(&named, T::FIELDS, T::SINCE - 1)?;
        ensure!(names.len() == self.ids.len(), "not every topic has an id");
        Ok(replace(&named, &names, self.ids.iter().map(|id| &id.as_bytes()[..])))
    }
}

impl<T: TopicIds> Decodable for WithTopicIds<T> {
    fn decode<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self> {
        if version < T::SINCE {
            return Ok(Self { base: T::decode(buf, version)?, ids: Vec::new() });
        }
        let body = buf.get_bytes(buf.remaining());
        let ranges = topic_ranges(&body, T::FIELDS, version)?;
        let ids = ranges.iter().map(|range| Uuid::from_slice(&body[range.clone()]).unwrap_or_default());
        let mut named = replace(&body, &ranges, std::iter::repeat(NO_NAME));
        Ok(Self { base: T::decode(&mut named, T::SINCE - 1)?, ids: ids.collect() })
    }
}

impl<T: TopicIds> Encodable for WithTopicIds<T> {
    fn encode<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> Result<()> {
        if version < T::SINCE {
            return self.base.encode(buf, version);
        }
        buf.put_slice(&self.encode_with_ids()?);
        Ok(())
    }

    fn compute_size(&self, version: i16) -> Result<usize> {
        if version < T::SINCE { self.base.compute_size(version) } else { Ok(self.encode_with_ids()?.len()) }
    }
}

impl<T: TopicIds> Message for WithTopicIds<T> {
    const VERSIONS: VersionRange = VersionRange { min: T::VERSIONS.min, max: T::SINCE };
    const DEPRECATED_VERSIONS: Option<VersionRange> = None;
}

impl<T: TopicIds> HeaderVersion for WithTopicIds<T> {
    fn header_version(version: i16) -> i16 {
        T::header_version(version)
    }
}

impl<T: ResponseBody> ResponseBody for WithTopicIds<T> {
    fn has_error(&self) -> bool {
        self.base.has_error()
    }
}

/// Names the response to a request with topic ids.
pub(crate) trait TopicIdsRequest: TopicIds + Request {
    /// The response in all versions.
    type AnyResponse: Message + Encodable + Decodable + HeaderVersion;
}

impl<T: TopicIdsRequest> Request for WithTopicIds<T> {
    const KEY: i16 = T::KEY;
    type Response = T::AnyResponse;
}
