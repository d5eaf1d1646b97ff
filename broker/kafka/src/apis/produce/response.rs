//! Encodes the response to a Produce request. The generated encoders do not know versions 0 to 2.

use std::sync::Arc;
use std::time::Duration;

use broker_core::protocol::extensions::REPEATS;
use broker_core::record::RecordError;
use broker_core::record::named::Repeats;
use broker_core::service::{BrokerAddress, Produced};
use kafka_protocol::ResponseError;

use super::request::ProduceTopic;
use crate::apis::leader_hint::LeaderHint;
use crate::wire::{Reply, ReplyWriter, Request};

/// Why a batch may not be committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refused {
    /// Kafka's error.
    pub(crate) code: ResponseError,
    /// The message, for versions that have one.
    pub(crate) message: Arc<str>,
    /// The leader, if it is another broker. Versions below 10 do not have it.
    pub(crate) leader: Option<LeaderHint>,
    /// The invalid records, with their positions in the batch (KIP-467). Versions below 8 do not have them.
    pub(crate) records: Vec<(u32, RecordError)>,
    /// The jobs that have the ids of a named batch. Versions below 9 have only the message.
    pub(crate) repeats: Option<Repeats>,
}

impl Refused {
    /// Combines Kafka's error with the message of our own.
    pub(crate) fn new(code: ResponseError, error: &impl std::fmt::Display) -> Self {
        Self { code, message: error.to_string().into(), leader: None, records: Vec::new(), repeats: None }
    }
}

/// A committed batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Acknowledged {
    /// Where it is.
    pub(crate) produced: Produced,
    /// The time that this broker gave its records, in milliseconds since 1970. `None` if they have the producer's times.
    /// If the batch was a repeated one, the log has the time of the first.
    pub(crate) append_time: Option<i64>,
    /// The jobs that the batch has replaced. Versions below 9 do not have them.
    pub(crate) replaced: Option<Repeats>,
}

/// The outcome of each batch.
pub(crate) type ProduceResponse = Vec<ProduceTopic<Result<Acknowledged, Refused>>>;

/// Encodes the response in the version of the request. `brokers` has the addresses of the leaders that it names. The
/// client's next request waits for `throttled`.
pub(crate) fn write(
    request: &Request,
    response: &ProduceResponse,
    brokers: &[BrokerAddress],
    throttled: Duration,
) -> Reply {
    let version = request.version;
    let layout = request.layout();
    let mut out = ReplyWriter::new(request.correlation_id, layout, layout);
    out.count(Some(response.len()));
    for topic in response {
        match topic.id {
            Some(id) => out.uuid(id.as_uuid()),
            None => out.text(Some(&topic.name)),
        }
        out.count(Some(topic.partitions.len()));
        for (index, outcome) in &topic.partitions {
            write_partition(&mut out, version, *index, outcome);
        }
        out.no_tags();
    }
    if version >= 1 {
        out.millis(throttled);
    }
    let outcomes = response.iter().flat_map(|topic| &topic.partitions);
    let hints = outcomes.filter_map(|(_, outcome)| outcome.as_ref().err()?.leader);
    LeaderHint::write_addresses(hints, brokers, &mut out);
    out.finish()
}

fn write_partition(out: &mut ReplyWriter, version: i16, index: i32, outcome: &Result<Acknowledged, Refused>) {
    let refused = outcome.as_ref().err();
    let produced = outcome.as_ref().ok().map(|acknowledged| acknowledged.produced);
    let append_time = outcome.as_ref().ok().and_then(|acknowledged| acknowledged.append_time);
    out.i32(index);
    out.i16(refused.map_or(0, |refused| refused.code.code()));
    out.i64(produced.map_or(-1, |produced| produced.base_offset.as_i64()));
    if version >= 2 {
        out.i64(append_time.unwrap_or(-1));
    }
    if version >= 5 {
        out.i64(produced.map_or(-1, |produced| produced.log_start.as_i64()));
    }
    if version >= 8 {
        let records = refused.map_or(&[][..], |refused| &refused.records);
        out.count(Some(records.len()));
        for (position, why) in records {
            out.i32(position.cast_signed());
            // The batch's message has the details. These are short, because there can be many.
            out.text(Some(match why {
                RecordError::NoKey => "no key",
                RecordError::Timestamp { .. } => "timestamp out of range",
                RecordError::Partition { .. } => {
                    "wrong partition for the key: set partitioner=murmur2_random"
                }
            }));
            out.no_tags();
        }
        out.text(refused.map(|refused| &*refused.message));
    }

    let repeats =
        outcome.as_ref().map_or_else(|refused| &refused.repeats, |acknowledged| &acknowledged.replaced);
    match repeats.as_ref().filter(|_| version >= 9).map(|repeats| REPEATS.response(repeats)) {
        Some((tag, json)) => out.one_tag(tag.cast_unsigned(), |out| out.body().extend_from_slice(&json)),
        None => LeaderHint::write(refused.and_then(|refused| refused.leader), out, 0),
    }
}

#[cfg(test)]
mod tests {
    use broker_core::record::{LeaderEpoch, Offset};
    use bytes::Buf;
    use kafka_protocol::messages::produce_response::ProduceResponse as WireResponse;
    use kafka_protocol::protocol::Decodable;
    use raft_core::NodeId;

    use super::*;
    use crate::apis::produce::API;

    fn request(version: i16) -> Request {
        crate::apis::sample::request(&API, version, &[])
    }

    fn response(version: i16) -> ProduceResponse {
        let produced = Produced { base_offset: Offset::new(41), log_start: Offset::new(3) };
        let acknowledged =
            Acknowledged { produced, append_time: (version >= 3).then_some(77), replaced: None };
        let epoch = LeaderEpoch::from_wire(5).expect("not negative");
        let leader = (version >= 10).then_some(LeaderHint { leader: NodeId::new(2), epoch });
        let refused = Refused { leader, ..Refused::new(ResponseError::NotLeaderOrFollower, &"not here") };
        vec![ProduceTopic {
            name: "t".into(),
            id: None,
            partitions: vec![(0, Ok(acknowledged)), (5, Err(refused))],
        }]
    }

    #[test]
    fn an_independent_decoder_reads_every_served_version() {
        let brokers = [BrokerAddress {
            id: NodeId::new(2),
            host: "b2".into(),
            port: 9092,
            rack: None,
            listeners: Default::default(),
        }];
        for version in 3..=10 {
            let mut reply =
                write(&request(version), &response(version), &brokers, Duration::from_millis(1500));
            let mut bytes = reply.copy_to_bytes(reply.remaining());
            assert_eq!(bytes.get_u32() as usize, bytes.len());
            assert_eq!(bytes.get_i32(), 1);
            if version >= 9 {
                assert_eq!(bytes.get_u8(), 0);
            }
            let read = WireResponse::decode(&mut bytes, version).expect("the crate decodes it");
            assert!(bytes.is_empty(), "v{version}");
            assert_eq!(read.throttle_time_ms, 1500);
            assert_eq!(&*read.responses[0].name.0, "t");
            let [ok, err] = &read.responses[0].partition_responses[..] else { panic!("two partitions") };
            assert_eq!((ok.index, ok.error_code, ok.base_offset), (0, 0, 41));
            assert_eq!(ok.log_start_offset, if version >= 5 { 3 } else { -1 });
            assert_eq!((ok.log_append_time_ms, err.log_append_time_ms), (77, -1));
            assert_eq!((err.index, err.error_code, err.base_offset), (5, 6, -1));
            if version >= 8 {
                assert_eq!(ok.error_message, None);
                assert_eq!(err.error_message.as_deref(), Some("not here"));
            }
            let leader = (err.current_leader.leader_id.0, err.current_leader.leader_epoch);
            let endpoints = read.node_endpoints.iter();
            let endpoints: Vec<_> = endpoints.map(|b| (b.node_id.0, b.host.as_str(), b.port)).collect();
            if version >= 10 {
                assert_eq!((leader, endpoints), ((2, 5), vec![(2, "b2", 9092)]));
            } else {
                assert_eq!((leader, endpoints), ((-1, -1), vec![]));
            }
        }
    }

    #[test]
    fn golden_bytes_of_versions_0_to_2() {
        let partition = |time: &[u8]| {
            let ok = [&b"\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x29"[..], time].concat();
            let err = [&b"\x00\x00\x00\x05\x00\x06\xff\xff\xff\xff\xff\xff\xff\xff"[..], time].concat();
            [ok, err].concat()
        };
        let head = b"\x00\x00\x00\x01\x00\x00\x00\x01\x00\x01t\x00\x00\x00\x02";
        let cases: [(&[u8], &[u8]); 3] = [(b"", b""), (b"", b"\0\0\0\0"), (&[0xff; 8], b"\0\0\0\0")];
        for (version, (time, throttle)) in cases.into_iter().enumerate() {
            let mut reply = write(&request(version as i16), &response(0), &[], Duration::ZERO);
            reply.advance(4);
            let bytes = reply.copy_to_bytes(reply.remaining());
            assert_eq!(bytes, [&head[..], &partition(time), throttle].concat());
        }
    }
}
