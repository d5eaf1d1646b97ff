//! Transactions on a whole cluster in this process. The tests with real clients are in `system/transactions`.

use broker_core::record::{Offset, now_ms};
use broker_core::service::{Partitions, ReadLimit};
use broker_core::testing::sample::{self, Sample};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Request, StrBytes};
use raft_core::NodeId;
use raft_net::Cut;

use crate::support::{
    Cluster, Producer, client, create_assigned, create_with, delete_topic, leader, metadata, until,
};

const ID: StrBytes = StrBytes::from_static_str("payments");
/// The errors after which clients try again.
const RETRIABLE: [i16; 8] = [3, 6, 7, 14, 15, 16, 19, 51];

/// Asks the coordinator, whichever broker that is, until the answer is final.
fn ask<R: Request + Sync>(
    bootstrap: &str,
    request: &R,
    version: i16,
    code: fn(&R::Response) -> i16,
) -> R::Response {
    until("an answer of the coordinator", || {
        let find = FindCoordinatorRequest::default().with_key(ID).with_key_type(1);
        let found = client(bootstrap).call(&find, 3).ok().filter(|found| found.error_code == 0)?;
        let mut coordinator =
            crate::support::Client::connect(&format!("{}:{}", found.host, found.port)).ok()?;
        coordinator.call(request, version).ok().filter(|response| !RETRIABLE.contains(&code(response)))
    })
}

fn init(bootstrap: &str, timeout_ms: i32) -> Producer {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(ID.into()))
        .with_transaction_timeout_ms(timeout_ms);
    let response = ask(bootstrap, &request, 5, |it| it.error_code);
    assert_eq!(response.error_code, 0);
    Producer { id: response.producer_id.0, epoch: response.producer_epoch }
}

fn end(bootstrap: &str, producer: Producer, commit: bool) -> Result<Producer, i16> {
    let request = EndTxnRequest::default().with_transactional_id(ID.into()).with_committed(commit);
    let request = request.with_producer_id(producer.id.into()).with_producer_epoch(producer.epoch);
    let response = ask(bootstrap, &request, 5, |it| it.error_code);
    if response.error_code == 0 {
        Ok(Producer { id: response.producer_id.0, epoch: response.producer_epoch })
    } else {
        Err(response.error_code)
    }
}

/// Writes the first record of a transaction in protocol V2.
fn write(cluster: &Cluster, bootstrap: &str, topic: &'static str, producer: Producer) -> Result<i64, i16> {
    let sample = Sample {
        attributes: 1 << 4,
        producer: (producer.id, producer.epoch, 0),
        timestamps: vec![now_ms()],
        ..Sample::default()
    };
    let partition = PartitionProduceData::default().with_records(Some(sample::batch(&sample)));
    let data =
        TopicProduceData::default().with_name(TopicName(topic.into())).with_partition_data(vec![partition]);
    let request = ProduceRequest::default()
        .with_transactional_id(Some(ID.into()))
        .with_acks(-1)
        .with_timeout_ms(5_000)
        .with_topic_data(vec![data]);
    until("an answer of the leader", || {
        let response = client(&cluster.kafka(leader(bootstrap, topic, 0))).call(&request, 12).ok()?;
        let answer = &response.responses[0].partition_responses[0];
        (!RETRIABLE.contains(&answer.error_code)).then_some(if answer.error_code == 0 {
            Ok(answer.base_offset)
        } else {
            Err(answer.error_code)
        })
    })
}

/// Waits until the last stable offset is `end`. Returns the first offsets of the aborted transactions.
fn aborted_before(cluster: &Cluster, bootstrap: &str, topic: &str, end: i64) -> Vec<i64> {
    until("the last stable offset", || {
        let mut aborted = None;
        cluster.on_broker(leader(bootstrap, topic, 0), async |broker| {
            let partition = broker.backend().partition(topic.into(), 0).expect("a replica");
            if partition.watch().borrow().last_stable == Offset::new(end) {
                aborted = partition.read_committed(Offset::ZERO, ReadLimit::AtMost(1 << 20)).await.ok();
            }
        });
        Some(aborted?.aborted.iter().map(|it| it.first_offset.as_i64()).collect())
    })
}

#[test]
fn an_open_transaction_survives_a_restart_and_a_deleted_participant_and_a_silent_one_is_aborted() {
    let mut cluster = Cluster::start();
    let topics = ["kept", "deleted"];
    topics.iter().for_each(|topic| drop(create_with(&cluster, topic, 3, &[])));
    let producer = init(&cluster.kafka(1), 600_000);
    for topic in topics {
        assert_eq!(write(&cluster, &cluster.kafka(1), topic, producer), Ok(0));
    }
    cluster.restart();
    let bootstrap = cluster.kafka(1);
    assert_eq!(delete_topic(&bootstrap, "deleted"), 0);
    let next = end(&bootstrap, producer, true).expect("it is still open");
    assert_eq!(write(&cluster, &bootstrap, "kept", next), Ok(2));
    assert_eq!(write(&cluster, &bootstrap, "kept", producer), Err(47));

    let hasty = init(&bootstrap, 2_000);
    assert_eq!(end(&bootstrap, next, true), Err(90));
    assert_eq!(write(&cluster, &bootstrap, "kept", hasty), Ok(4));
    assert_eq!(aborted_before(&cluster, &bootstrap, "kept", 6), [2, 4]);
}

#[test]
fn a_transaction_whose_coordinator_has_lost_it_is_found_and_aborted_beside_a_users_topic_of_the_internal_name()
 {
    let cluster = Cluster::start_with_one_broker();
    let (topic, internal) = ("__transaction_state", "__flotilla_transaction_state");
    let (_, address) = create_with(&cluster, topic, 1, &[]);
    let producer = init(&address, 600_000);
    assert_eq!(write(&cluster, &address, topic, producer), Ok(0));
    let topics = metadata(&address, None, false).topics;
    assert_eq!(
        topics.iter().map(|it| (it.name.as_ref().unwrap().as_str(), it.is_internal)).collect::<Vec<_>>(),
        [(internal, true), (topic, false)]
    );
    assert_eq!(delete_topic(&address, internal), 0);

    let wanted = describe_producers_request::TopicRequest::default()
        .with_name(TopicName(topic.into()))
        .with_partition_indexes(vec![0]);
    let described = client(&address)
        .call(&DescribeProducersRequest::default().with_topics(vec![wanted]), 0)
        .expect("an answer");
    let hanging = &described.topics[0].partitions[0].active_producers[0];
    assert_eq!((hanging.producer_id.0, hanging.current_txn_start_offset), (producer.id, 0));
    for (commit, code) in [(true, 42), (false, 0)] {
        let place = WritableTxnMarkerTopic::default()
            .with_name(TopicName(topic.into()))
            .with_partition_indexes(vec![0]);
        let marker = WritableTxnMarker::default()
            .with_producer_id(hanging.producer_id)
            .with_transaction_result(commit)
            .with_topics(vec![place]);
        let response = client(&address)
            .call(&WriteTxnMarkersRequest::default().with_markers(vec![marker]), 1)
            .expect("an answer");
        assert_eq!(response.markers[0].topics[0].partitions[0].error_code, code);
    }
    assert_eq!(aborted_before(&cluster, &address, topic, 2), [0]);
}

/// The coordinator has no replica of the partition, so the cut changes nothing for the partition's Raft group.
#[test]
fn a_transaction_begins_and_ends_across_a_link_that_is_down_or_silent() {
    let cluster = Cluster::start();
    let mut producer = init(&cluster.kafka(1), 600_000);
    let find = FindCoordinatorRequest::default().with_key(ID).with_key_type(1);
    let coordinator = until("a coordinator", || {
        Some(client(&cluster.kafka(1)).call(&find, 3).ok()?.node_id.0).filter(|id| *id > 0)
    });
    let (leader, third) = (coordinator % 3 + 1, (coordinator + 1) % 3 + 1);
    let bootstrap = cluster.kafka(third);
    assert_eq!(create_assigned(&bootstrap, &[&[leader]]), 0);
    for (cut, first) in [(Cut::Both, 0), (Cut::Outgoing, 2)] {
        cluster
            .on_broker(coordinator, async |it| it.handle().cut(NodeId::new(leader as u64), Some(cut)).await);
        assert_eq!(write(&cluster, &bootstrap, "lines", producer), Ok(first));
        producer = end(&bootstrap, producer, true).expect("it is open");
        assert_eq!(aborted_before(&cluster, &bootstrap, "lines", first + 2), [0; 0]);
    }
}

#[test]
fn the_cluster_configs_bound_the_timeout_and_let_an_idle_id_expire() {
    use kafka_protocol::messages::incremental_alter_configs_request::{
        AlterConfigsResource, AlterableConfig,
    };

    let cluster = Cluster::start_with_one_broker();
    let address = cluster.kafka(1);
    let set = |name: &'static str, value: &'static str| {
        let config = AlterableConfig::default().with_name(name.into()).with_value(Some(value.into()));
        let all = AlterConfigsResource::default().with_resource_type(4).with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![all]);
        assert_eq!(client(&address).call(&request, 1).expect("an answer").responses[0].error_code, 0);
    };
    let two_hours = InitProducerIdRequest::default()
        .with_transactional_id(Some(ID.into()))
        .with_transaction_timeout_ms(7_200_000);
    let init = || ask(&address, &two_hours, 5, |it| it.error_code).error_code;
    assert_eq!(init(), 50);
    set("transaction.max.timeout.ms", "7200000");
    until("the longer timeout is taken", || (init() == 0).then_some(()));

    let listed =
        || ask(&address, &ListTransactionsRequest::default(), 0, |it| it.error_code).transaction_states.len();
    assert_eq!(listed(), 1);
    set("transactional.id.expiration.ms", "1");
    until("the id is forgotten", || (listed() == 0).then_some(()));
}
