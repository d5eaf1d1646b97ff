//! Encodes the response to a Fetch request. The records go from the log to the socket without a copy.
//!
//! Records are never null, not even with an error, because librdkafka fails on null (KAFKA-18646).

use std::sync::Arc;
use std::time::Duration;

use broker_core::record::{BatchHeader, Batches, Isolation, Offset};
use broker_core::service::{BrokerAddress, Fetched, Part, TopicKey};
use kafka_protocol::ResponseError;
use manager_metadata::TopicId;
use raft_core::NodeId;
use uuid::Uuid;

use crate::apis::leader_hint::LeaderHint;
use crate::broker_id::broker_id;
use crate::traffic::Volume;
use crate::wire::{Reply, ReplyWriter, Request};

/// The first version that names topics by their ids (KIP-516).
pub(super) const TOPIC_IDS_FROM: i16 = 13;

/// The bounds of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Bounds {
    /// Offset of the first record that the partition still holds.
    pub(crate) log_start: Offset,
    /// First offset that consumers do not see yet.
    pub(crate) high_watermark: Offset,
    /// The same for `read_committed` consumers.
    pub(crate) last_stable: Offset,
}

/// The response for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FetchedPartition {
    /// Number of the partition.
    pub(crate) index: i32,
    /// The error, if there is one.
    pub(crate) error: Option<ResponseError>,
    /// The leader, if it is another broker. Versions below 16 do not have it.
    pub(crate) leader: Option<LeaderHint>,
    /// The replica that the client should read from instead. There are no records then. Versions below 11 do not have it.
    pub(crate) preferred: Option<NodeId>,
    /// Whether this broker answers as a follower.
    pub(crate) is_from_follower: bool,
    /// `None` if this broker does not know them.
    pub(crate) bounds: Option<Bounds>,
    /// Whole batches. Empty if there is an error. Only `read_committed` lists aborted transactions.
    pub(crate) records: Fetched,
}

impl FetchedPartition {
    /// The amount of records. The offsets of a log have no gaps, so the first and the last batch tell it.
    pub(crate) fn volume(&self) -> Volume {
        let first = self.records.parts.first().and_then(|part| BatchHeader::parse(part.head()).ok());
        let end = self.records.parts.last().and_then(end_offset);
        let records = first.zip(end).map_or(0, |(first, end)| end.saturating_sub(first.base_offset));

        Volume { bytes: self.records.bytes() as u64, records: u64::try_from(records).unwrap_or(0) }
    }
}

/// The offset after the last record of a part.
fn end_offset(part: &Part) -> Option<i64> {
    match part {
        Part::Bytes(run) => Some(Batches::new(run.clone()).last()?.ok()?.end_offset().as_i64()),
        Part::File(span) => {
            let header = BatchHeader::parse(span.head()).ok()?;
            header.base_offset.checked_add(i64::from(header.last_offset_delta) + 1)
        }
    }
}

/// A topic, as the request names it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum RequestedTopic {
    /// By its name, below version 13.
    Name(Arc<str>),
    /// By its id.
    Id(TopicId),
}

impl RequestedTopic {
    /// A request of this version has only one of `name` and `id`.
    pub(crate) fn new(name: &str, id: Uuid, version: i16) -> Self {
        if version >= TOPIC_IDS_FROM { Self::Id(TopicId::new(id)) } else { Self::Name(name.into()) }
    }

    /// The same, for the broker's services.
    pub(crate) fn key(&self) -> TopicKey<'_> {
        match self {
            Self::Name(name) => TopicKey::Name(name),
            Self::Id(id) => TopicKey::Id(*id),
        }
    }
}

/// The response for one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FetchedTopic {
    /// The topic.
    pub(crate) topic: RequestedTopic,
    /// The partitions, in the order of the request.
    pub(crate) partitions: Vec<FetchedPartition>,
}

/// Encodes the response in the version of the request. `session` is the id of the fetch session, 0 without one, or
/// the error of the whole request. `brokers` has the addresses of the leaders that partitions name. The client's next request waits for
/// `throttled`.
pub(crate) fn write(
    request: &Request,
    session: Result<i32, ResponseError>,
    isolation: Isolation,
    topics: Vec<FetchedTopic>,
    brokers: &[BrokerAddress],
    throttled: Duration,
) -> Reply {
    let version = request.version;
    let layout = request.layout();
    let mut out = ReplyWriter::new(request.correlation_id, layout, layout);
    out.millis(throttled);
    if version >= 7 {
        out.i16(code(session.err()));
        out.i32(session.unwrap_or(0));
    }

    out.count(Some(topics.len()));
    let mut hints = Vec::new();
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let spans_expire_at = partitions.filter_map(|partition| partition.records.spans_expire_at).min();
    for topic in topics {
        match topic.topic {
            RequestedTopic::Name(name) => out.text(Some(&name)),
            RequestedTopic::Id(id) => out.uuid(id.as_uuid()),
        }
        out.count(Some(topic.partitions.len()));
        for partition in topic.partitions {
            hints.extend(partition.leader);
            write_partition(&mut out, version, isolation, partition);
        }
        out.no_tags();
    }

    LeaderHint::write_addresses(hints.into_iter(), brokers, &mut out);
    out.finish().with_spans_until(spans_expire_at)
}

fn write_partition(out: &mut ReplyWriter, version: i16, isolation: Isolation, partition: FetchedPartition) {
    out.i32(partition.index);
    out.i16(code(partition.error));
    out.i64(partition.bounds.map_or(-1, |bounds| bounds.high_watermark.as_i64()));
    out.i64(partition.bounds.map_or(-1, |bounds| bounds.last_stable.as_i64()));
    if version >= 5 {
        out.i64(partition.bounds.map_or(-1, |bounds| bounds.log_start.as_i64()));
    }
    let aborted = (isolation == Isolation::ReadCommitted).then_some(&partition.records.aborted);
    out.count(aborted.map(Vec::len));
    for aborted in aborted.into_iter().flatten() {
        out.i64(aborted.producer);
        out.i64(aborted.first_offset.as_i64());
        out.no_tags();
    }
    if version >= 11 {
        out.i32(partition.preferred.map_or(-1, |replica| broker_id(replica).0));
    }
    out.shared(partition.records.parts);
    LeaderHint::write(partition.leader, out, 1);
}

fn code(error: Option<ResponseError>) -> i16 {
    error.map_or(0, |error| error.code())
}

#[cfg(test)]
mod tests {
    use broker_core::record::LeaderEpoch;
    use broker_core::service::CommittedRead;
    use broker_core::service::transaction::AbortedTxn;
    use bytes::{Buf, Bytes};
    use kafka_protocol::messages::fetch_response::FetchResponse as WireResponse;
    use kafka_protocol::protocol::Decodable;

    use super::*;
    use crate::apis::fetch::API;

    fn request(version: i16) -> Request {
        crate::apis::sample::request(&API, version, &[])
    }

    /// A topic as clients of this version name it.
    fn topic(version: i16, name: &'static str) -> RequestedTopic {
        match version {
            ..13 => RequestedTopic::Name(name.into()),
            _ => RequestedTopic::Id(TopicId::new(Uuid::from_u128(name.len() as u128))),
        }
    }

    fn topics(version: i16) -> Vec<FetchedTopic> {
        let bounds = Some(Bounds {
            log_start: Offset::new(2),
            high_watermark: Offset::new(8),
            last_stable: Offset::new(6),
        });
        let aborted = vec![AbortedTxn { producer: 7, first_offset: Offset::new(3) }];
        let records =
            CommittedRead { batches: vec![Bytes::from_static(b"one"), Bytes::from_static(b"two")], aborted }
                .into();
        let full = FetchedPartition {
            index: 0,
            error: None,
            leader: None,
            preferred: None,
            is_from_follower: false,
            bounds,
            records,
        };
        let empty = FetchedPartition {
            index: 1,
            preferred: Some(NodeId::new(4)),
            records: Fetched::default(),
            ..full.clone()
        };
        let error = Some(ResponseError::NotLeaderOrFollower);
        let epoch = LeaderEpoch::from_wire(5).expect("not negative");
        let leader = (version >= 16).then_some(LeaderHint { leader: NodeId::new(2), epoch });
        let failed =
            FetchedPartition { index: 2, error, leader, bounds: None, records: Fetched::default(), ..full };
        let last =
            FetchedPartition { index: 3, records: vec![Bytes::from_static(b"x")].into(), ..full.clone() };
        vec![
            FetchedTopic { topic: topic(version, "t"), partitions: vec![full, empty, failed] },
            FetchedTopic { topic: topic(version, "uu"), partitions: vec![last] },
        ]
    }

    fn decoded(version: i16, isolation: Isolation) -> WireResponse {
        let broker = |id: u64| BrokerAddress {
            id: NodeId::new(id),
            host: format!("b{id}"),
            port: 9090 + id as u16,
            rack: Some("r".parse().expect("a rack")),
            listeners: Default::default(),
        };
        let brokers = [broker(1), broker(2)];
        let throttled = Duration::from_millis(1500);
        let mut reply = write(&request(version), Ok(0), isolation, topics(version), &brokers, throttled);
        let mut bytes = reply.copy_to_bytes(reply.remaining());
        assert_eq!(bytes.get_u32() as usize, bytes.len());
        assert_eq!(bytes.get_i32(), 1);
        if version >= 12 {
            assert_eq!(bytes.get_u8(), 0);
        }
        let response = WireResponse::decode(&mut bytes, version).expect("the crate decodes it");
        assert!(bytes.is_empty(), "v{version}");
        assert_eq!(response.throttle_time_ms, 1500);
        response
    }

    #[test]
    fn an_independent_decoder_reads_every_served_version() {
        for version in API.versions.clone() {
            let response = decoded(version, Isolation::ReadCommitted);
            assert_eq!((response.error_code, response.session_id), (0, 0));
            let names =
                response.responses.iter().map(|it| RequestedTopic::new(&it.topic, it.topic_id, version));
            assert_eq!(names.collect::<Vec<_>>(), [topic(version, "t"), topic(version, "uu")]);
            let [full, empty, failed] = &response.responses[0].partitions[..] else {
                panic!("three partitions")
            };
            assert_eq!(full.records.as_deref(), Some(&b"onetwo"[..]));
            assert_eq!((full.high_watermark, full.last_stable_offset), (8, 6));
            assert_eq!(full.log_start_offset, if version >= 5 { 2 } else { -1 });
            let aborted =
                full.aborted_transactions.iter().flatten().map(|it| (it.producer_id.0, it.first_offset));
            assert_eq!(
                (aborted.collect::<Vec<_>>(), &empty.aborted_transactions),
                (vec![(7, 3)], &Some(vec![]))
            );
            assert_eq!(full.preferred_read_replica, -1);
            assert_eq!(empty.preferred_read_replica, if version >= 11 { 4 } else { -1 });
            assert_eq!((empty.partition_index, empty.records.as_deref()), (1, Some(&b""[..])));
            assert_eq!((failed.error_code, failed.high_watermark), (6, -1));
            assert_eq!(failed.records.as_deref(), Some(&b""[..]), "never null");
            let last = &response.responses[1].partitions[0];
            assert_eq!((last.partition_index, last.records.as_deref()), (3, Some(&b"x"[..])));
        }
    }

    #[test]
    fn version_16_says_who_leads_and_where() {
        for version in API.versions.clone() {
            let response = decoded(version, Isolation::ReadCommitted);
            let leaders = response.responses[0].partitions.iter().map(|partition| &partition.current_leader);
            let leaders: Vec<_> = leaders.map(|leader| (leader.leader_id.0, leader.leader_epoch)).collect();
            let endpoints = response.node_endpoints.iter();
            let endpoints: Vec<_> =
                endpoints.map(|b| (b.node_id.0, b.host.as_str(), b.port, b.rack.as_deref())).collect();
            if version >= 16 {
                assert_eq!(leaders, [(-1, -1), (-1, -1), (2, 5)]);
                assert_eq!(endpoints, [(2, "b2", 9092, Some("r"))], "only the broker that a partition names");
            } else {
                assert_eq!((leaders, endpoints), (vec![(-1, -1); 3], vec![]));
            }
        }
    }

    #[test]
    fn a_reader_of_uncommitted_gets_no_list_of_aborted_transactions() {
        for version in API.versions.clone() {
            let response = decoded(version, Isolation::ReadUncommitted);
            assert_eq!(response.responses[0].partitions[0].aborted_transactions, None);
        }
    }
}
