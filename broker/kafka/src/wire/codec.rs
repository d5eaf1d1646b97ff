//! The decoders and encoders that the `kafka-protocol` crate generates from Kafka's definitions.

use kafka_protocol::protocol::{Decodable, Encodable, Message, StrBytes};

use super::cursor::{Layout, Malformed};
use super::errors::ResponseBody;
use super::guard;
use super::header::Request;
use super::reply::{Reply, ReplyWriter};

/// The body of a request that the guard has accepted. Generated decoders run on nothing else.
#[derive(Debug)]
pub(crate) struct CheckedBody<'a> {
    request: &'a Request,
    elements: usize,
    /// Decoders ignore the declared size of a tagged field that they know, and would read on into unchecked bytes.
    end: usize,
}

impl<'a> CheckedBody<'a> {
    /// Checks the body of a request.
    ///
    /// # Errors
    /// See [`Malformed`].
    pub(crate) fn of(request: &'a Request) -> Result<Self, Malformed> {
        let (elements, end) = guard::check(request)?;
        Ok(Self { request, elements, end })
    }

    /// The number of array elements and tagged fields.
    pub(crate) fn elements(&self) -> usize {
        self.elements
    }

    /// Decodes the body. A version that `T` does not know is served only if its request is the same as in the last known one.
    ///
    /// # Errors
    /// [`Malformed::Decode`]
    pub(crate) fn decode<T: Decodable + Message>(self) -> Result<T, Malformed> {
        let mut body = self.request.frame.slice(self.request.body_at..self.end);
        T::decode(&mut body, self.request.version.min(T::VERSIONS.max)).map_err(|_| Malformed::Decode)
    }
}

/// A response could not be encoded. This is a bug of this broker.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("bug: cannot encode a response: {0}")]
pub(crate) struct EncodeError(String);

/// Encodes a response in the version of its request.
///
/// # Errors
/// If the response has a field that the version lacks.
pub(crate) fn encode<T: Encodable + ResponseBody>(
    request: &Request,
    response: &T,
) -> Result<Reply, EncodeError> {
    let (api, version) = (request.api, request.version);
    encode_as(request.correlation_id, api.response_header_layout(version), version, response)
}

/// Encodes a response in any version.
///
/// # Errors
/// If the response has a field that the version lacks.
pub(crate) fn encode_as<T: Encodable + ResponseBody>(
    correlation_id: i32,
    header: Layout,
    version: i16,
    response: &T,
) -> Result<Reply, EncodeError> {
    let mut writer = ReplyWriter::new(correlation_id, header, header);
    response.encode(writer.body(), version).map_err(|error| EncodeError(error.to_string()))?;
    Ok(writer.finish().with_error(response.has_error()))
}

/// Copies a text into a string of the wire format.
pub(crate) fn text(text: impl std::fmt::Display) -> StrBytes {
    StrBytes::from_string(text.to_string())
}
