//! The client against brokers that are old, broken or not Flotilla. `broker-kafka` tests its logins.

mod mock;
mod slow_links;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use broker_core::record::builder::{NewRecord, Sequence, encode};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::{
    ApiKey, CreateTopicsRequest, CreateTopicsResponse, FetchResponse, InitProducerIdResponse,
};

use self::mock::{Mock, Seen, cluster};
use crate::ErrorKind;
use crate::consumer::{Consumer, Fetched};
use crate::offsets::OffsetSpec;
use crate::producer::{Outcome, Producer};
use crate::retry::{Retriable, Retry, RetryPolicy};

/// A cluster of one broker. `answer` gets all requests but Metadata.
async fn single(answer: impl Fn(Seen) -> Option<bytes::Bytes> + Send + Sync + 'static) -> Mock {
    let mut mock = Mock::bind().await;
    let metadata = cluster(&[mock.port]);
    mock.serve(move |request| match request.api {
        ApiKey::Metadata => request.respond(&metadata),
        _ => answer(request),
    });
    mock
}

#[tokio::test]
async fn it_sends_the_highest_version_that_both_sides_know() {
    for (served, expected) in [(0..=99, 12), (0..=10, 10), (11..=11, 11)] {
        let mut mock = Mock::bind().await;
        mock.metadata_versions = served;
        mock.serve(|request| request.respond(&cluster(&[1])));
        mock.client().metadata(None).await.unwrap();
        assert_eq!(mock.seen(), [Seen { connection: 0, api: ApiKey::Metadata, version: expected }]);
    }
}

#[tokio::test]
async fn it_names_the_api_of_which_a_broker_has_no_common_version() {
    let mut mock = Mock::bind().await;
    mock.metadata_versions = 0..=8;
    mock.serve(|_| None);
    let error = mock.client().metadata(None).await.unwrap_err();
    assert!(error.to_string().contains("does not support Metadata"), "{error}");
    assert_eq!((error.retry(), mock.seen()), (Retry::Useless, Vec::new()));
}

#[tokio::test]
async fn requests_in_a_row_and_clones_share_one_connection() {
    let mock = single(|_| None).await;
    let client = mock.client();
    for _ in 0..5 {
        client.clone().metadata(None).await.unwrap();
    }
    assert_eq!(mock.seen().iter().map(|it| it.connection).collect::<Vec<_>>(), [0; 5]);
}

#[tokio::test]
async fn a_read_is_repeated_if_a_used_connection_closes() {
    let (mut mock, count) = (Mock::bind().await, AtomicUsize::new(0));
    mock.serve(move |request| {
        request.respond(&cluster(&[1])).filter(|_| count.fetch_add(1, Ordering::Relaxed) != 1)
    });
    let client = mock.client();
    client.metadata(None).await.unwrap();
    client.metadata(None).await.unwrap();
    assert_eq!(mock.seen().iter().map(|it| it.connection).collect::<Vec<_>>(), [0, 0, 1]);
}

#[tokio::test]
async fn a_change_is_not_repeated_and_its_outcome_is_unknown() {
    let mock = single(|it| it.respond(&CreateTopicsResponse::default()).filter(|_| it.connection > 0)).await;
    let client = mock.client();
    client.metadata(None).await.unwrap();
    let error = client.call_any(&CreateTopicsRequest::default()).await.unwrap_err();
    assert!(matches!(error.kind, ErrorKind::Broken { is_closed: true, .. }), "{error}");
    assert_eq!(error.retry(), Retry::OutcomeUnknown);
    assert_eq!(mock.seen().iter().filter(|it| it.api == ApiKey::CreateTopics).count(), 1);
}

#[tokio::test]
async fn a_consumer_stops_before_a_last_batch_that_is_cut() {
    let batch = encode(Sequence { producer: -1, epoch: -1, first: -1 }, &[NewRecord::of("whole")]);
    for kept in 1..batch.len() {
        let records = [&batch[..], &batch[..kept]].concat();
        let partition = PartitionData::default().with_records(Some(records.into()));
        let topic = FetchableTopicResponse::default().with_partitions(vec![partition]);
        let response = FetchResponse::default().with_responses(vec![topic]);
        let mock = single(move |request| request.respond(&response)).await;
        let mut consumer = Consumer::new(mock.topic().await, BTreeMap::from([(0, 0)]));
        let fetched = consumer.poll().await.unwrap();
        let [Fetched::Batch(whole)] = &fetched[..] else { panic!("{kept} bytes: {fetched:?}") };
        assert_eq!((whole.records().unwrap().count(), consumer.positions()[&0]), (1, 1));
    }
}

#[tokio::test]
async fn an_error_names_the_advertised_address_that_it_cannot_reach() {
    let mut mock = Mock::bind().await;
    // No server can have port 0.
    let metadata = cluster(&[mock.port, 0]);
    mock.serve(move |request| request.respond(&metadata));
    let topic = mock.topic().await.with_retry(RetryPolicy::ONCE);
    let error = topic.offsets(OffsetSpec::End).await.unwrap_err().to_string();
    assert!(
        error.contains("cannot reach a broker at 127.0.0.1:0: ") && error.contains("--advertise"),
        "{error}"
    );
}

#[tokio::test]
async fn a_producer_asks_another_broker_for_its_id_if_the_first_one_has_none() {
    let mut mocks = [Mock::bind().await, Mock::bind().await];
    let ports = mocks.each_ref().map(|mock| mock.port);
    let errors = [ResponseError::CoordinatorNotAvailable, ResponseError::ClusterAuthorizationFailed];
    for (mock, error) in mocks.iter_mut().zip(errors) {
        mock.serve(move |request| match request.api {
            ApiKey::Metadata => request.respond(&cluster(&ports)),
            _ => request.respond(&InitProducerIdResponse::default().with_error_code(error.code())),
        });
    }
    let mut producer = Producer::new(mocks[0].topic().await);
    let deliveries = producer.send(BTreeMap::from([(0, vec![NewRecord::of("line")])])).await;
    assert_eq!(deliveries[0].outcome, Outcome::Refused(ResponseError::ClusterAuthorizationFailed));
}
