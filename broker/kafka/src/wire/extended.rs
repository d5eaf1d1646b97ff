//! Version 2 of ShareFetch and ShareAcknowledge, which the `kafka-protocol` crate lacks. It is version 1 with a few bytes more in
//! front of the first array.

use anyhow::{Context, Result};
use kafka_protocol::messages::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
};
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, Request, VersionRange};

use super::cursor::{Cursor, Layout, Malformed};
use super::errors::ResponseBody;
use super::shape::Shape;

/// A message of version 1 or 2.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Extended<T> {
    /// The fields of version 1.
    pub(crate) base: T,
    /// Begins with the bytes that version 2 adds. Zeros in version 1.
    pub(crate) added: [u8; 4],
}

/// Where version 2 of a message adds how many bytes.
pub(crate) trait Extension: Encodable + Decodable + HeaderVersion {
    /// The fields before them.
    const AFTER: &[Shape];
    const BYTES: usize;
}

/// ShareAcquireMode and IsRenewAck.
impl Extension for ShareFetchRequest {
    const AFTER: &[Shape] = &[Shape::Text, Shape::Text, Shape::Fixed(24)];
    const BYTES: usize = 2;
}

impl Extension for ShareFetchResponse {
    const AFTER: &[Shape] = &[];
    const BYTES: usize = 0;
}

/// IsRenewAck.
impl Extension for ShareAcknowledgeRequest {
    const AFTER: &[Shape] = &[Shape::Text, Shape::Text, Shape::Fixed(4)];
    const BYTES: usize = 1;
}

/// AcquisitionLockTimeoutMs.
impl Extension for ShareAcknowledgeResponse {
    const AFTER: &[Shape] = &[Shape::Fixed(6), Shape::Text];
    const BYTES: usize = 4;
}

impl<T: Extension> Extended<T> {
    fn added_bytes(version: i16) -> usize {
        if version >= 2 { T::BYTES } else { 0 }
    }

    fn position(body: &bytes::Bytes) -> Result<usize, Malformed> {
        let mut cursor = Cursor::new(body, 0);
        for shape in T::AFTER {
            match shape {
                Shape::Fixed(size) => cursor.skip(*size, "number")?,
                _ => cursor.skip_text(Layout::Flexible, "string")?,
            }
        }
        Ok(cursor.position())
    }
}

impl<T: Extension> Decodable for Extended<T> {
    fn decode<B: ByteBuf>(buf: &mut B, version: i16) -> Result<Self> {
        let (mut body, mut added) = (buf.get_bytes(buf.remaining()), [0; 4]);
        if let count @ 1.. = Self::added_bytes(version) {
            let (before, rest) = body.split_at(Self::position(&body)?);
            let (found, after) = rest.split_at_checked(count).context("the message is truncated")?;
            added[..count].copy_from_slice(found);
            body = [before, after].concat().into();
        }
        Ok(Self { base: T::decode(&mut body, 1)?, added })
    }
}

impl<T: Extension> Encodable for Extended<T> {
    fn encode<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> Result<()> {
        let count @ 1.. = Self::added_bytes(version) else { return self.base.encode(buf, 1) };
        let mut body = bytes::BytesMut::new();
        self.base.encode(&mut body, 1)?;
        let body = body.freeze();
        let (before, after) = body.split_at(Self::position(&body)?);
        [before, &self.added[..count], after].into_iter().for_each(|part| buf.put_slice(part));
        Ok(())
    }

    fn compute_size(&self, version: i16) -> Result<usize> {
        Ok(self.base.compute_size(1)? + Self::added_bytes(version))
    }
}

impl<T> Message for Extended<T> {
    const VERSIONS: VersionRange = VersionRange { min: 1, max: 2 };
    const DEPRECATED_VERSIONS: Option<VersionRange> = None;
}

impl<T: Extension> HeaderVersion for Extended<T> {
    fn header_version(_: i16) -> i16 {
        T::header_version(1)
    }
}

impl<T: Extension + Request<Response: Extension>> Request for Extended<T> {
    const KEY: i16 = T::KEY;
    type Response = Extended<T::Response>;
}

impl ResponseBody for Extended<ShareFetchResponse> {
    fn has_error(&self) -> bool {
        let mut partitions = self.base.responses.iter().flat_map(|topic| &topic.partitions);
        self.base.error_code != 0 || partitions.any(|it| it.error_code != 0 || it.acknowledge_error_code != 0)
    }
}

impl ResponseBody for Extended<ShareAcknowledgeResponse> {
    fn has_error(&self) -> bool {
        let mut partitions = self.base.responses.iter().flat_map(|topic| &topic.partitions);
        self.base.error_code != 0 || partitions.any(|it| it.error_code != 0)
    }
}
