//! Decodes a Produce request without copying its record batches.
//!
//! It reads versions 0 to 13. The first three are then refused, but the response must name their partitions. The decoded
//! request takes no more memory than the frame, and only the batches keep the frame in memory.

use std::sync::Arc;

use broker_core::protocol::extensions::ON_TIME;
use broker_core::record::HEADER_BYTES;
use bytes::Bytes;
use manager_metadata::TopicId;
use uuid::Uuid;

use crate::wire::{Cursor, ELEMENTS_MAX, Layout, Malformed, Request};

/// How many replicas the producer wants to wait for, as it was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Acks(pub(crate) i16);

impl Acks {
    /// The producer wants no response.
    pub(crate) const NONE: Acks = Acks(0);

    /// The producer waits for the replication.
    pub(crate) const ALL: Acks = Acks(-1);

    /// Whether Kafka knows this number. Here a batch is committed for 1 as well as for -1, so 1 promises more than in
    /// Kafka.
    pub(crate) fn is_known(self) -> bool {
        matches!(self.0, -1..=1)
    }
}

/// A Produce request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProduceRequest {
    /// The producer's transactional id, if it has one.
    pub(crate) transactional_id: Option<Box<str>>,
    /// How many replicas the producer wants to wait for.
    pub(crate) acks: Acks,
    /// The timeout in milliseconds, unchecked.
    pub(crate) timeout_ms: i32,
    /// The batches, in the order of the request.
    pub(crate) topics: Vec<ProduceTopic<Option<Bytes>>>,
    /// Whether the request has [`ON_TIME`].
    pub(crate) refuses_late_jobs: bool,
}

/// A topic of a request or a response, with a value for each partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProduceTopic<T> {
    /// Name of the topic. With an id, it is empty until the topic is found.
    pub(crate) name: Arc<str>,
    /// Its id, from version 13 on.
    pub(crate) id: Option<TopicId>,
    /// Partition numbers and their values, in the order of the request.
    pub(crate) partitions: Vec<(i32, T)>,
}

/// The first version with the ids of topics instead of their names (KIP-516).
const IDS_FROM: i16 = 13;
/// The smallest size of a topic: the length of its name, and the number of its partitions.
const TOPIC_MIN: usize = 2;
/// This many topics and partitions are always accepted.
const FEW: usize = 1000;
/// The smallest size of a partition: its number, and the length of its records.
const PARTITION_MIN: usize = 5;

impl ProduceRequest {
    /// Decodes the body of a Produce request.
    ///
    /// # Errors
    /// See [`Malformed`].
    pub(crate) fn parse(request: &Request) -> Result<Self, Malformed> {
        let layout = request.layout();
        // Limits the memory for partitions without a batch, which no client sends.
        let most = FEW.saturating_add(request.frame.len() / HEADER_BYTES * 2).min(ELEMENTS_MAX);
        let mut walk =
            Walk { cursor: request.body(), layout, has_ids: request.version >= IDS_FROM, elements: 0, most };
        let transactional_id = match request.version {
            3.. => walk.cursor.text(layout, "transactional id")?.map(Into::into),
            _ => None,
        };
        let acks = Acks(walk.cursor.i16("acks")?);
        let timeout_ms = walk.cursor.i32("timeout")?;
        let topics = walk.array(TOPIC_MIN, "topics", Walk::topic)?;

        let mut refuses_late_jobs = false;
        walk.cursor.visit_tags(layout, |tag, _| refuses_late_jobs |= tag == ON_TIME.tag as u32)?;
        Ok(Self { transactional_id, acks, timeout_ms, topics, refuses_late_jobs })
    }
}

struct Walk<'a> {
    cursor: Cursor<'a>,
    layout: Layout,
    has_ids: bool,
    elements: usize,
    /// The largest number of elements.
    most: usize,
}

impl Walk<'_> {
    fn array<T>(
        &mut self,
        element_min: usize,
        field: &'static str,
        element: impl Fn(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Vec<T>, Malformed> {
        let count = self.cursor.count(self.layout, element_min, field)?.unwrap_or(0);
        self.elements = self.elements.saturating_add(count);
        if self.elements > self.most {
            return Err(Malformed::TooMany { limit: self.most });
        }
        let mut elements = Vec::with_capacity(count);
        for _ in 0..count {
            elements.push(element(self)?);
        }
        Ok(elements)
    }

    fn topic(&mut self) -> Result<ProduceTopic<Option<Bytes>>, Malformed> {
        let (name, id) = match self.has_ids {
            true => (Arc::default(), Some(TopicId::new(Uuid::from_bytes(self.cursor.fixed("topic id")?)))),
            false => (self.cursor.text(self.layout, "topic name")?.unwrap_or_default().into(), None),
        };
        let partitions = self.array(PARTITION_MIN, "partitions", Self::partition)?;
        self.cursor.skip_tags(self.layout)?;
        Ok(ProduceTopic { name, id, partitions })
    }

    fn partition(&mut self) -> Result<(i32, Option<Bytes>), Malformed> {
        let index = self.cursor.i32("partition")?;
        let records = self.cursor.bytes(self.layout, "records")?;
        self.cursor.skip_tags(self.layout)?;
        Ok((index, records))
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use kafka_protocol::messages::TopicName;
    use kafka_protocol::messages::produce_request::{
        PartitionProduceData, ProduceRequest as WireRequest, TopicProduceData,
    };
    use kafka_protocol::protocol::{Encodable, StrBytes};
    use proptest::prelude::*;

    use super::*;
    use crate::apis::produce::API;

    fn request(version: i16, body: &[u8]) -> Request {
        crate::apis::sample::request(&API, version, body)
    }

    fn encoded(version: i16, transactional: bool) -> BytesMut {
        let partition = |index: i32, records: Option<&'static [u8]>| {
            PartitionProduceData::default().with_index(index).with_records(records.map(Bytes::from_static))
        };
        let topic = |name: &'static str, partitions| {
            TopicProduceData::default()
                .with_name(TopicName(StrBytes::from_static_str(name)))
                .with_partition_data(partitions)
        };
        let id = transactional.then(|| StrBytes::from_static_str("tx").into());
        let wire = WireRequest::default()
            .with_transactional_id(id)
            .with_acks(-1)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![
                topic("a", vec![partition(0, Some(b"first")), partition(7, None)]),
                topic("b", vec![partition(1, Some(b""))]),
                topic("c", vec![]),
            ]);
        let mut body = BytesMut::new();
        wire.encode(&mut body, version).expect("the crate encodes it");
        body
    }

    #[test]
    fn the_decoder_reads_every_served_version_of_an_independent_encoder() {
        for version in 3..=10 {
            let request = request(version, &encoded(version, false));
            let found = ProduceRequest::parse(&request).expect("well formed");
            assert_eq!((found.acks, found.timeout_ms), (Acks(-1), 30_000));
            let topics: Vec<_> =
                found.topics.iter().map(|topic| (&*topic.name, &*topic.partitions)).collect();
            let first = (0, Some(Bytes::from_static(b"first")));
            assert_eq!(topics[0], ("a", &[first, (7, None)][..]));
            assert_eq!(topics[1], ("b", &[(1, Some(Bytes::new()))][..]));
            assert_eq!(topics[2], ("c", &[][..]));
            assert_eq!(topics.len(), 3);
        }
    }

    #[test]
    fn a_transactional_id_is_skipped() {
        for version in 3..=10 {
            let request = request(version, &encoded(version, true));
            assert_eq!(ProduceRequest::parse(&request).expect("well formed").timeout_ms, 30_000);
        }
    }

    #[test]
    fn records_are_slices_of_the_frame() {
        let request = request(9, &encoded(9, false));
        let found = ProduceRequest::parse(&request).expect("well formed");
        let records = found.topics[0].partitions[0].1.as_ref().expect("records");
        assert!(request.frame.as_ptr_range().contains(&records.as_ptr()));
    }

    #[test]
    fn golden_bytes_of_version_0_are_read() {
        let body = b"\x00\x01\x00\x00\x00\x05\x00\x00\x00\x01\x00\x01t\x00\x00\x00\x01\x00\x00\x00\x02\x00\x00\x00\x01x";
        let found = ProduceRequest::parse(&request(0, body)).expect("well formed");
        assert_eq!((found.acks, found.timeout_ms), (Acks(1), 5));
        assert_eq!(found.topics[0].partitions, [(2, Some(Bytes::from_static(b"x")))]);
    }

    #[test]
    fn a_request_that_is_cut_off_is_refused() {
        for version in 3..=10 {
            let whole = encoded(version, false);
            for cut in 0..whole.len() {
                assert!(
                    ProduceRequest::parse(&request(version, &whole[..cut])).is_err(),
                    "v{version}, cut at {cut}"
                );
            }
        }
    }

    proptest! {
        #[test]
        fn no_bytes_cause_a_panic(
            version in 0..=13i16,
            body in proptest::collection::vec(any::<u8>(), 0..200),
        ) {
            let _ = ProduceRequest::parse(&request(version, &body));
        }

        #[test]
        fn no_change_of_a_good_request_causes_a_panic(
            version in 3..=13i16,
            at in any::<proptest::sample::Index>(),
            byte in any::<u8>(),
        ) {
            let mut body = encoded(version, true);
            let at = at.index(body.len());
            body[at] = byte;
            let _ = ProduceRequest::parse(&request(version, &body));
        }
    }
}
