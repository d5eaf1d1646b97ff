//! The client's side of the wire format: encodes requests and decodes responses.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};

/// Encodes a request, with its length in front.
///
/// # Errors
/// What is wrong with the request: this version has no place for a field, or the request is too large.
pub fn encode<R: Request>(
    request: &R,
    version: i16,
    correlation: i32,
    client_id: &'static str,
) -> Result<BytesMut, String> {
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_correlation_id(correlation)
        .with_client_id(Some(StrBytes::from_static_str(client_id)));
    let mut frame = BytesMut::zeroed(4);
    header.encode(&mut frame, R::header_version(version)).map_err(|why| why.to_string())?;
    request.encode(&mut frame, version).map_err(|why| why.to_string())?;
    let length = u32::try_from(frame.len() - 4).map_err(|why| why.to_string())?;
    frame[..4].copy_from_slice(&length.to_be_bytes());
    Ok(frame)
}

/// Decodes the response to a request, without its length.
///
/// # Errors
/// What is wrong with the response.
pub fn decode<R: Request>(mut answer: Bytes, version: i16, correlation: i32) -> Result<R::Response, String> {
    let header = ResponseHeader::decode(&mut answer, R::Response::header_version(version))
        .map_err(|why| why.to_string())?;
    if header.correlation_id != correlation {
        return Err("the response belongs to another request".to_owned());
    }
    R::Response::decode(&mut answer, version).map_err(|why| why.to_string())
}
