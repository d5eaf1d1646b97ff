//! Entry points for the fuzz targets: edits of valid requests.

use std::sync::{Arc, LazyLock};

use broker_core::testing::edits::edited;
use broker_core::testing::sample;
use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use kafka_protocol::protocol::{Decodable, Encodable};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_util::sync::CancellationToken;

use super::broker::{Commits, FakeBroker};
use crate::apis::produce::request;
use crate::apis::sample::{Sample, frame};
use crate::apis::{self, SERVED};
use crate::context::ServerContext;
use crate::session::Session;
use crate::wire::{Request, text};
use crate::{Limits, connection as served};

pub use crate::sasl::fuzz::login;

static SAMPLES: LazyLock<Vec<Sample>> = LazyLock::new(apis::samples);

/// A good request of each API in each version.
static FRAMES: LazyLock<Vec<Bytes>> = LazyLock::new(|| {
    let versions =
        SAMPLES.iter().flat_map(|sample| sample.api.versions.clone().map(move |version| (sample, version)));
    let others = versions.map(|(sample, version)| frame(sample.api, version, &sample.body(version)));
    others.chain((3..=10).map(|version| frame(SERVED[0], version, &produce_body(version)))).collect()
});

fn produce_body(version: i16) -> BytesMut {
    let batch = |index| {
        PartitionProduceData::default()
            .with_index(index)
            .with_records(Some(sample::batch(&sample::Sample::default())))
    };
    let topic = TopicProduceData::default().with_name(text("lines").into()).with_partition_data(vec![
        batch(0),
        batch(1),
        batch(2),
    ]);
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(1000).with_topic_data(vec![topic]);
    let mut body = BytesMut::new();
    request.encode(&mut body, version).expect("the crate encodes it");
    body
}

/// Takes the number of a good request. Returns its frame, and the input after its edits.
fn frame_of(which: u8, edits: &[u8]) -> (Vec<u8>, &[u8]) {
    let mut frame = FRAMES[usize::from(which) % FRAMES.len()].to_vec();
    let rest = edited(&mut frame, edits);
    (frame, rest)
}

/// Decodes a request: the number of a good one, and edits.
///
/// # Panics
/// If the request is accepted, but has another meaning once it is encoded again.
pub fn request(input: &[u8]) {
    let Some((which, edits)) = input.split_first() else { return };
    let (frame, _) = frame_of(*which, edits);
    let Ok(request) = Request::parse(frame.into(), SERVED) else { return };
    match SAMPLES.iter().find(|sample| sample.api.key == request.api.key) {
        // Nothing is known about the body of an ApiVersions request of an unknown version.
        Some(sample) if sample.api.versions.contains(&request.version) => drop(sample.decode(&request)),
        Some(_) => {}
        None => check_produce(&request),
    }
}

/// Compares our decoder with an independent one. That one refuses some requests that ours accepts, such as old versions.
fn check_produce(request: &Request) {
    let Ok(ours) = request::ProduceRequest::parse(request) else { return };
    let mut body = request.frame.slice(request.body_at..);
    let Ok(theirs) = ProduceRequest::decode(&mut body, request.version) else { return };
    let theirs = theirs.topic_data.iter().map(|topic| {
        let partitions = topic.partition_data.iter().map(|data| (data.index, data.records.clone()));
        let id = (request.version >= 13).then(|| manager_metadata::TopicId::new(topic.topic_id));
        request::ProduceTopic { name: (&**topic.name).into(), id, partitions: partitions.collect() }
    });
    assert_eq!(ours.topics, theirs.collect::<Vec<_>>());
}

/// Sends requests to a broker in memory: for each one the number of a good one, and edits.
///
/// # Panics
/// If the broker does not answer in the order of the requests, or neither answers nor closes the connection.
pub fn connection(input: &[u8]) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime without I/O").block_on(async {
        let broker = FakeBroker::with_lines(Commits::AtOnce);
        let context = Arc::new(ServerContext::new(broker, SERVED, Limits::default()));
        let address = ([127, 0, 0, 1], 9092).into();
        let session = Arc::new(Session::new(address, address));
        let (mut client, server) = tokio::io::duplex(1 << 20);
        let (read, write) = tokio::io::split(server);
        let serve =
            async { drop(served::serve(context, session, read, write, CancellationToken::new()).await) };
        let talk = async {
            let (mut rest, mut sent) = (input, 0);
            while let Some((which, edits)) = rest.split_first() {
                let mut frame;
                (frame, rest) = frame_of(*which, edits);
                sent += 1;
                if let Some(correlation_id) = frame.get_mut(4..8) {
                    correlation_id.copy_from_slice(&i32::to_be_bytes(sent));
                }
                let length = (frame.len() as i32).to_be_bytes();
                if client.write_all(&[&length[..], &frame].concat()).await.is_err() {
                    break; // The broker has closed the connection.
                }
            }
            let _ = client.shutdown().await;
            let mut answers = Vec::new();
            client.read_to_end(&mut answers).await.expect("a connection in memory");
            let (mut answers, mut last) = (&answers[..], 0);
            while !answers.is_empty() {
                let length = usize::try_from(answers.get_i32()).expect("a length");
                let (mut answer, rest) = answers.split_at(length);
                let correlation_id = answer.get_i32();
                assert!(last < correlation_id && correlation_id <= sent, "{correlation_id} after {last}");
                (answers, last) = (rest, correlation_id);
            }
        };
        tokio::join!(serve, talk);
    });
}

#[cfg(test)]
mod tests {
    use broker_core::testing::edits::{edits, steps};
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(2_000) })]

        #[test]
        fn a_request_can_hold_anything(which in any::<u8>(), edits in edits()) {
            super::request(&[&[which], &edits[..]].concat());
        }

        #[test]
        fn a_login_can_hold_anything(first in edits(), last in edits()) {
            crate::sasl::fuzz::login(&[&first[..], &[0, 0, 255, 0], &last].concat());
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(500) })]

        #[test]
        fn a_client_can_send_anything(steps in steps()) {
            super::connection(&steps);
        }
    }
}
