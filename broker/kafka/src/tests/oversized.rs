//! Requests that are legal, but too large for the broker's memory.

use broker_core::testing::sample::{self, Sample};
use kafka_protocol::ResponseError::{MessageTooLarge, RequestTimedOut};
use kafka_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use manager_metadata::Metadata;

use super::*;
use crate::apis::SERVED;
use crate::connection::{Closed, serve};
use crate::context::ServerContext;
use crate::session::Session;
use crate::testing::broker::Commits;
use broker_core::service::Catalog;

const LIMIT: usize = 64 << 10;

fn connect(broker: &Arc<FakeBroker>) -> (Client<tokio::io::DuplexStream>, JoinHandle<Closed>) {
    let context =
        ServerContext::new(broker.clone(), SERVED, Limits { max_request_bytes: LIMIT, ..Limits::default() });
    context.configs.update(&Metadata::default(), &context.limits);

    let address = ([127, 0, 0, 1], 9092).into();
    let session = Arc::new(Session::new(address, address));
    let (stream, server) = tokio::io::duplex(4096);
    let (read, write) = tokio::io::split(server);

    let served = tokio::spawn(serve(Arc::new(context), session, read, write, CancellationToken::new()));
    (Client { stream, next_id: 1 }, served)
}

#[tokio::test(start_paused = true)]
async fn only_the_batches_that_do_not_fit_are_refused_and_the_connection_continues() {
    let broker = FakeBroker::with_lines(Commits::AtOnce);
    let (mut client, _served) = connect(&broker);
    let valid = || sample::batch(&Sample::default());
    let filler = |bytes| Bytes::from(vec![0; bytes]);

    for version in [3, 8, 9, 13] {
        let batches = [valid(), filler(3 * LIMIT), filler(LIMIT * 3 / 4), filler(LIMIT / 4), valid()];
        let topic = match version {
            13 => TopicProduceData::default().with_topic_id(broker.topic("lines").unwrap().id.as_uuid()),
            _ => TopicProduceData::default().with_name(StrBytes::from_static_str("lines").into()),
        };
        let partitions = batches.map(|batch| PartitionProduceData::default().with_records(Some(batch)));
        let topics = vec![topic.with_partition_data(partitions.to_vec())];
        let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(20_000).with_topic_data(topics);

        let response = client.call(version, &request).await;
        let outcomes = &response.responses[0].partition_responses;
        let codes = [0, 1, 3, 4].map(|position| outcomes[position].error_code);
        assert_eq!(codes, [0, MessageTooLarge.code(), RequestTimedOut.code(), 0], "version {version}");
    }
}

#[tokio::test(start_paused = true)]
async fn any_other_such_request_closes_the_connection_and_the_reason_names_the_setting() {
    // A Metadata request, and a Produce request whose first tagged field is too large to keep.
    for start in [&b"\0\x03"[..], b"\0\0\0\x09\0\0\0\x01\xff\xff\x01\x00\x80\x80\x08"] {
        let (mut client, served) = connect(&FakeBroker::with_lines(Commits::AtOnce));
        client.send_bytes(&[&(4 * LIMIT as i32).to_be_bytes(), start].concat()).await;

        let reason = served.await.unwrap().to_string();
        assert!(reason.contains("`memory` setting limits requests to 65536 bytes"), "{reason}");
    }
}
