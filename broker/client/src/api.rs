//! The requests that the client sends, and their versions.

use std::ops::RangeInclusive;

use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};

/// The client id of a broker's own requests. Quotas can name it.
pub(crate) const CLIENT_ID: &str = "broker";

/// A topic and the number of one of its partitions.
pub type TopicPartition = (String, i32);

/// Text for a field of a request.
pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// A request that the client can send. It takes the highest version that the broker serves too.
pub trait Api: Request + Sync {
    /// Whether it changes nothing, so that it can always be repeated.
    const IS_READ: bool;

    /// The versions that have all fields which our callers set or read.
    fn versions(&self) -> RangeInclusive<i16>;

    /// The size of the records that the request carries.
    fn record_bytes(&self) -> usize {
        0
    }

    /// Whether a quota makes the connection's next request wait (KIP-219).
    fn is_throttled(_response: &Self::Response) -> bool {
        false
    }
}

macro_rules! apis {
    (is_read: $is_read:literal; $($request:ident $versions:expr $(=> $throttle:ident)?,)*) => {$(
        impl Api for $request {
            const IS_READ: bool = $is_read;

            fn versions(&self) -> RangeInclusive<i16> {
                $versions
            }

            $(fn is_throttled(response: &Self::Response) -> bool {
                response.$throttle > 0
            })?
        }
    )*};
}

apis! {
    is_read: true;
    ApiVersionsRequest 3..=3,
    ConsumerGroupDescribeRequest 0..=0,
    DescribeAclsRequest 1..=3,
    DescribeClientQuotasRequest 0..=1,
    DescribeConfigsRequest 3..=4,
    DescribeGroupsRequest 4..=5,
    DescribeLogDirsRequest 1..=4,
    DescribeProducersRequest 0..=0,
    DescribeShareGroupOffsetsRequest 0..=0,
    DescribeTransactionsRequest 0..=0,
    DescribeUserScramCredentialsRequest 0..=0,
    FindCoordinatorRequest 1..=3,
    ListGroupsRequest 4..=5,
    ListTransactionsRequest 0..=0,
    MetadataRequest 9..=12,
    OffsetForLeaderEpochRequest 3..=4,
    ShareGroupDescribeRequest 1..=1,
}

apis! {
    is_read: false;
    AlterClientQuotasRequest 0..=1,
    AlterPartitionReassignmentsRequest 0..=0,
    AlterShareGroupOffsetsRequest 0..=0,
    AlterUserScramCredentialsRequest 0..=0,
    CreateAclsRequest 1..=3,
    CreatePartitionsRequest 0..=3,
    CreateTopicsRequest 5..=7,
    DeleteAclsRequest 1..=3,
    DeleteGroupsRequest 0..=2,
    DeleteRecordsRequest 0..=2,
    DeleteShareGroupOffsetsRequest 0..=0,
    DeleteTopicsRequest 1..=5,
    HeartbeatRequest 0..=3,
    IncrementalAlterConfigsRequest 0..=1,
    InitProducerIdRequest 3..=4,
    JoinGroupRequest 2..=5,
    LeaveGroupRequest 0..=2,
    OffsetDeleteRequest 0..=0,
    ShareAcknowledgeRequest 1..=1,
    ShareFetchRequest 1..=1 => throttle_time_ms,
    ShareGroupHeartbeatRequest 1..=1,
    SyncGroupRequest 0..=3,
}

impl Api for FetchRequest {
    const IS_READ: bool = true;

    /// Version 13 has the ids of topics instead of their names.
    fn versions(&self) -> RangeInclusive<i16> {
        if self.topics.iter().any(|topic| topic.topic_id.is_nil()) { 10..=11 } else { 10..=13 }
    }

    fn is_throttled(response: &FetchResponse) -> bool {
        response.throttle_time_ms > 0
    }
}

impl Api for ProduceRequest {
    const IS_READ: bool = false;

    /// Version 13 has the ids of topics instead of their names.
    fn versions(&self) -> RangeInclusive<i16> {
        if self.topic_data.iter().any(|topic| !topic.topic_id.is_nil()) { 13..=13 } else { 8..=9 }
    }

    fn record_bytes(&self) -> usize {
        let partitions = self.topic_data.iter().flat_map(|topic| &topic.partition_data);
        partitions.flat_map(|partition| &partition.records).map(Bytes::len).sum()
    }

    fn is_throttled(response: &ProduceResponse) -> bool {
        response.throttle_time_ms > 0
    }
}

impl Api for ListOffsetsRequest {
    const IS_READ: bool = true;

    /// From version 4 on, a response has leader epochs, for which a leader reads its log. Tagged fields need version 6,
    /// and the local start (timestamp -4) needs version 8.
    fn versions(&self) -> RangeInclusive<i16> {
        let mut partitions = self.topics.iter().flat_map(|topic| &topic.partitions);
        if partitions.clone().any(|partition| partition.timestamp == -4) {
            return 8..=8;
        }
        if partitions.any(|partition| !partition.unknown_tagged_fields.is_empty()) { 6..=6 } else { 2..=3 }
    }
}

impl Api for OffsetFetchRequest {
    const IS_READ: bool = true;

    /// Version 8 has a list of groups instead of one group.
    fn versions(&self) -> RangeInclusive<i16> {
        if self.groups.is_empty() { 7..=7 } else { 8..=8 }
    }
}

impl Api for OffsetCommitRequest {
    const IS_READ: bool = false;

    /// Version 4 is the last one with a retention.
    fn versions(&self) -> RangeInclusive<i16> {
        if self.retention_time_ms >= 0 { 4..=4 } else { 5..=7 }
    }
}

/// Enough for the length and the header of a request.
const HEAD_BYTES: usize = 64;

/// Any request. With it, the code that sends requests is compiled once.
pub(crate) trait Encode: Sync {
    fn key(&self) -> i16;

    /// The request with its header, after four bytes for its length.
    fn frame(&self, header: RequestHeader) -> Result<BytesMut, String>;
}

impl<R: Request + Sync> Encode for R {
    fn key(&self) -> i16 {
        R::KEY
    }

    fn frame(&self, header: RequestHeader) -> Result<BytesMut, String> {
        let version = header.request_api_version;
        let size = self.compute_size(version).map_err(|why| why.to_string())?;
        let mut frame = BytesMut::with_capacity(HEAD_BYTES + size);

        frame.resize(4, 0);
        header.encode(&mut frame, R::header_version(version)).map_err(|why| why.to_string())?;
        self.encode(&mut frame, version).map_err(|why| why.to_string())?;
        Ok(frame)
    }
}

/// Encodes a request for the broker in which the client runs, without its length. Also returns the request's version.
///
/// # Errors
/// If a field has no encoding in that version.
pub fn encode_for_own_broker<R: Api>(request: &R) -> Result<(Bytes, i16), String> {
    let version = *request.versions().end();
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_client_id(Some(StrBytes::from_static_str(CLIENT_ID)));

    let mut frame = request.frame(header)?;
    frame.advance(4);
    Ok((frame.freeze(), version))
}

/// Decodes the response to a request, without its length.
///
/// # Errors
/// If the response is malformed.
pub fn decode<R: Request>(mut frame: Bytes, version: i16) -> Result<R::Response, String> {
    ResponseHeader::decode(&mut frame, R::Response::header_version(version))
        .map_err(|why| why.to_string())?;
    R::Response::decode(&mut frame, version).map_err(|why| why.to_string())
}
