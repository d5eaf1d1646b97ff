//! Good requests of every API in every version, for tests and fuzz targets.

use std::fmt::Debug;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ResponseHeader;
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, Request as WireRequest};

use crate::wire::{Api, CheckedBody, Layout, Malformed, Request};

/// A request with an element in every array, and how to decode it. The table in `apis` has one for each API.
pub(crate) struct Sample {
    pub(crate) api: &'static Api,
    encode: Box<dyn Fn(i16) -> BytesMut + Send + Sync>,
    decode: fn(&Request) -> Result<(), Malformed>,
    show: fn(Bytes, i16) -> String,
}

impl Sample {
    pub(crate) fn new<T: WireRequest<Response: Debug> + PartialEq + Debug + 'static>(
        api: &'static Api,
        full_request: fn(i16) -> T,
    ) -> Self {
        let encode = move |version: i16| {
            let mut body = BytesMut::new();
            full_request(version)
                .encode(&mut body, version.min(T::VERSIONS.max))
                .expect("the crate encodes it");
            body
        };
        Self { api, encode: Box::new(encode), decode: decode::<T>, show: show::<T> }
    }

    /// The body of the request in this version.
    pub(crate) fn body(&self, version: i16) -> BytesMut {
        (self.encode)(version)
    }

    /// Checks and decodes the body of a request, as [`Call`](super::Call) does.
    ///
    /// # Panics
    /// If it has another meaning once it is encoded again.
    pub(crate) fn decode(&self, request: &Request) -> Result<(), Malformed> {
        (self.decode)(request)
    }

    /// The response to the request as text, from its encoded form with the length in front.
    #[cfg_attr(not(test), expect(dead_code, reason = "only tests read responses"))]
    pub(crate) fn show(&self, response: Bytes, version: i16) -> String {
        (self.show)(response.slice(4..), version)
    }

    #[cfg(test)]
    pub(crate) fn request(&self, version: i16, body: &[u8]) -> Request {
        request(self.api, version, body)
    }
}

/// A request with the correlation id 1, and no client id.
#[cfg(test)]
pub(crate) fn request(api: &Api, version: i16, body: &[u8]) -> Request {
    Request::parse(frame(api, version, body), super::SERVED).expect("a header")
}

fn decode<T: Decodable + Encodable + Message + Debug>(request: &Request) -> Result<(), Malformed> {
    let decoded: T = CheckedBody::of(request)?.decode()?;
    // Texts are compared, because a quota can be NaN, which does not equal itself.
    let text = format!("{decoded:?}");
    // The crate encodes unknown tagged fields wrongly if their numbers have 32 bits. Brokers never encode requests.
    if !text.contains("unknown_tagged_fields: {-") {
        let (mut again, version) = (BytesMut::new(), request.version.min(T::VERSIONS.max));
        decoded.encode(&mut again, version).expect("a decoded request can be encoded");
        let again = T::decode(&mut again.freeze(), version).expect("an encoded request can be decoded");
        assert_eq!(format!("{again:?}"), text);
    }
    Ok(())
}

fn show<T: WireRequest<Response: Debug>>(mut response: Bytes, version: i16) -> String {
    ResponseHeader::decode(&mut response, T::Response::header_version(version)).expect("a header");
    format!("{:?}", T::Response::decode(&mut response, version).expect("a response"))
}

/// A request of a client without a name, and without the length in front.
pub(crate) fn frame(api: &Api, version: i16, body: &[u8]) -> Bytes {
    let mut frame = BytesMut::new();
    frame.put_i16(api.key as i16);
    frame.put_i16(version);
    frame.put_i32(1);
    frame.put_i16(-1);
    if api.layout(version) == Layout::Flexible {
        frame.put_u8(0);
    }
    frame.put_slice(body);
    frame.freeze()
}
