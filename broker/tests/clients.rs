//! What producers and tools rely on over time: idle producers, elections on request, and brokers that are of no use.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use broker::client::batch::NewRecord;
use broker::client::producer::{self, Outcome};
use broker::client::retry::RetryPolicy;
use broker::client::security::Security;
use broker::client::topic::{IfAbsent, OffsetSpec, Topic};
use bytes::{BufMut, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Encodable;
use manager_metadata::Replicas;
use raft_core::NodeId;

use crate::support::{Cluster, Producer, client, create_assigned, produce, serving, until};

const NOT_LEADER: i16 = 6;
const BROKER: i8 = 4;
const AT_ONCE: RetryPolicy = RetryPolicy::For(Duration::ZERO);

fn producers(address: &str) -> usize {
    let wanted = describe_producers_request::TopicRequest::default()
        .with_name(TopicName("lines".into()))
        .with_partition_indexes(vec![0]);
    let response = client(address).call(&DescribeProducersRequest::default().with_topics(vec![wanted]), 0);
    let partition = response.expect("a response").topics.remove(0).partitions.remove(0);
    assert_eq!(partition.error_code, 0);
    partition.active_producers.len()
}

#[test]
fn all_replicas_forget_an_idle_producer_which_then_goes_on_but_leaves_no_gap() {
    let cluster = Cluster::start();
    assert_eq!(create_assigned(&cluster.kafka(1), &[&[1, 2, 3]]), 0);
    let (_, at) = serving(&cluster, "lines");
    let producer = Producer::new(&at);
    assert_eq!(produce(&at, "lines", 0, producer.batch(0, &["a", "b"])), Ok(0));
    until("all replicas know it", || (1..=3).all(|id| producers(&cluster.kafka(id)) == 1).then_some(()));

    let config = AlterableConfig::default().with_name("producer.id.expiration.ms".into());
    let resource = AlterConfigsResource::default()
        .with_resource_type(BROKER)
        .with_configs(vec![config.with_value(Some("1".into()))]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    until("the config is set", || {
        (client(&at).call(&request, 1).expect("a response").responses[0].error_code == 0).then_some(())
    });
    until("all replicas forget it", || (1..=3).all(|id| producers(&cluster.kafka(id)) == 0).then_some(()));
    let (_, at) = serving(&cluster, "lines");
    assert_eq!(produce(&at, "lines", 0, producer.batch(3, &["d"])), Err(NOT_LEADER));
    assert_eq!(produce(&at, "lines", 0, producer.batch(2, &["c"])), Ok(2));
}

/// The request ends before the leader would hand over by itself.
#[test]
fn a_third_broker_makes_the_leader_hand_over_on_request() {
    let cluster = Cluster::start();
    assert_eq!(create_assigned(&cluster.kafka(1), &[&[1, 2, 3]]), 0);
    until("broker 1 leads", || (serving(&cluster, "lines").0 == 1).then_some(()));
    cluster.on_broker(1, async |broker| {
        let group = broker.metadata().current().topic("lines").expect("the topic").partitions[0].group;
        let replicas = Replicas::new([2, 1, 3].map(NodeId::new).into()).expect("different brokers");
        cluster.manager().set_replicas(group, 0, replicas).await.expect("the managers choose another leader");
    });
    let wanted = elect_leaders_request::TopicPartitions::default()
        .with_topic(TopicName("lines".into()))
        .with_partitions(vec![0]);
    let request =
        ElectLeadersRequest::default().with_topic_partitions(Some(vec![wanted])).with_timeout_ms(9_000);
    let response = client(&cluster.kafka(3)).call(&request, 2).expect("a response");
    assert_eq!(response.replica_election_results[0].partition_result[0].error_code, 0);
    until("broker 2 leads", || (serving(&cluster, "lines").0 == 2).then_some(()));
}

/// A broker that advertises these ports for brokers 1 and 2. Broker 2 leads the only partition. InitProducerId gets `error`.
fn serve_mock(listener: TcpListener, ports: [u16; 2], error: ResponseError) {
    let brokers = (1..).zip(ports).map(|(id, port)| {
        MetadataResponseBroker::default()
            .with_node_id(BrokerId(id))
            .with_host("127.0.0.1".into())
            .with_port(port.into())
    });
    let partition = MetadataResponsePartition::default().with_leader_id(BrokerId(2));
    let metadata = MetadataResponse::default()
        .with_brokers(brokers.collect())
        .with_topics(vec![MetadataResponseTopic::default().with_partitions(vec![partition])]);
    let answer = move |mut stream: &TcpStream| {
        let mut length = [0; 4];
        stream.read_exact(&mut length).ok()?;
        let mut request = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut request).ok()?;
        let mut response = BytesMut::from(&request[4..8]);
        response.put_u8(0);
        let encoded = match i16::from(request[1]) == ApiKey::Metadata as i16 {
            true => metadata.encode(&mut response, 9),
            false => InitProducerIdResponse::default().with_error_code(error.code()).encode(&mut response, 4),
        };
        encoded.expect("a valid response");
        stream.write_all(&[&(response.len() as u32).to_be_bytes(), &response[..]].concat()).ok()
    };
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let answer = answer.clone();
            std::thread::spawn(move || while answer(&stream).is_some() {});
        }
    });
}

fn listen() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("it is bound").port();
    (listener, port)
}

fn find_topic(port: u16) -> Topic {
    Topic::find(&[format!("127.0.0.1:{port}")], Security::default(), "lines", IfAbsent::Fail, &AT_ONCE)
        .expect("the mock describes it")
}

#[test]
fn a_command_names_the_advertised_address_that_it_cannot_reach() {
    let (listener, port) = listen();
    // No server can have port 0.
    serve_mock(listener, [port, 0], ResponseError::CoordinatorNotAvailable);
    let error =
        find_topic(port).offsets(OffsetSpec::End, &AT_ONCE).expect_err("the leader is not there").to_string();
    assert!(
        error.contains("cannot reach a broker at 127.0.0.1:0: ") && error.contains("--advertise"),
        "{error}"
    );
}

#[test]
fn a_producer_asks_another_broker_for_its_id_if_the_first_one_has_none() {
    let ((first, one), (second, two)) = (listen(), listen());
    serve_mock(first, [one, two], ResponseError::CoordinatorNotAvailable);
    serve_mock(second, [one, two], ResponseError::ClusterAuthorizationFailed);
    let mut producer = producer::Producer::new(find_topic(one), RetryPolicy::For(Duration::from_secs(60)));
    let deliveries = producer.send(BTreeMap::from([(0, vec![NewRecord::of("line")])]));
    assert_eq!(deliveries[0].outcome, Outcome::Refused(ResponseError::ClusterAuthorizationFailed));
}
