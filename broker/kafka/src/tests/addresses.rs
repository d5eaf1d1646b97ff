//! A client gets the addresses of the listener that it used.

use broker_core::service::{Catalog, Leadership};
use broker_core::testing::sample::{self, Sample};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use kafka_protocol::messages::{DescribeClusterRequest, FindCoordinatorRequest, MetadataRequest};
use tokio_util::sync::CancellationToken;

use super::*;
use crate::listener::Addresses;
use crate::testing::broker::{self, Commits};

/// The addresses that a client gets: those of all brokers, and that of a group's coordinator in two versions.
async fn addresses(at: SocketAddr) -> [Vec<(String, i32)>; 3] {
    let mut client = Client { stream: TcpStream::connect(at).await.expect("connects"), next_id: 1 };
    let metadata = client.call(9, &MetadataRequest::default()).await;
    let key = StrBytes::from_static_str("group");
    let old = client.call(3, &FindCoordinatorRequest::default().with_key(key.clone())).await;
    let new = client.call(4, &FindCoordinatorRequest::default().with_coordinator_keys(vec![key])).await;
    let brokers = metadata.brokers.iter().map(|broker| (broker.host.to_string(), broker.port));
    let coordinators = new.coordinators.iter().map(|found| (found.host.to_string(), found.port));
    [brokers.collect(), vec![(old.host.to_string(), old.port)], coordinators.collect()]
}

/// The host of broker 2 in DescribeCluster, and in the hints of Produce and Fetch. These three once sent clients outside to
/// the address inside.
async fn hosts_of_a_new_leader(at: SocketAddr, broker: &FakeBroker) -> [String; 3] {
    broker.lines(0).lead(Leadership::Elsewhere { leader: Some(broker::broker(2)) });
    let mut client = Client { stream: TcpStream::connect(at).await.expect("connects"), next_id: 1 };
    let cluster = client.call(0, &DescribeClusterRequest::default()).await;
    let batch = PartitionProduceData::default().with_records(Some(sample::batch(&Sample::default())));
    let topic = TopicProduceData::default()
        .with_name(StrBytes::from_static_str("lines").into())
        .with_partition_data(vec![batch]);
    let produce =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(20_000).with_topic_data(vec![topic]);
    let produced = client.call(10, &produce).await;
    let id = broker.topic("lines").expect("it is there").id.as_uuid();
    let topic = FetchTopic::default().with_topic_id(id).with_partitions(vec![FetchPartition::default()]);
    let fetched = client.call(16, &FetchRequest::default().with_topics(vec![topic])).await;
    [&cluster.brokers[1].host, &produced.node_endpoints[0].host, &fetched.node_endpoints[0].host]
        .map(ToString::to_string)
}

#[tokio::test]
async fn each_listener_answers_with_the_addresses_that_its_clients_can_reach() {
    let listed = Arc::new("1=one.example:19092,2=two.example:19093".parse().expect("a list"));
    let mut listeners = Vec::new();
    for addresses in [Addresses::Registered, Addresses::Listed(listed), Addresses::Named("public".into())] {
        let socket = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        listeners.push(Listener { addresses, ..Listener::new(socket, None) });
    }
    let at: Vec<_> = listeners.iter().map(|listener| listener.socket.local_addr().expect("bound")).collect();

    let stop = CancellationToken::new();
    let broker = FakeBroker::with_lines(Commits::AtOnce);
    let serving =
        tokio::spawn(Port::new(Limits::default(), broker.clone(), None).serve(listeners, stop.clone()));

    let address = |host: &str, port| (host.to_owned(), port);
    let (one, two) = (address("b1", 9092), address("b2", 9093));
    assert_eq!(addresses(at[0]).await, [vec![one.clone(), two], vec![one.clone()], vec![one]]);
    let (one, two) = (address("one.example", 19092), address("two.example", 19093));
    assert_eq!(addresses(at[1]).await, [vec![one.clone(), two], vec![one.clone()], vec![one]]);

    let (one, two) = (address("p1", 443), address("p2", 443));
    assert_eq!(addresses(at[2]).await, [vec![one.clone(), two], vec![one.clone()], vec![one]]);

    assert_eq!(hosts_of_a_new_leader(at[2], &broker).await, ["p2"; 3]);
    assert_eq!(hosts_of_a_new_leader(at[0], &broker).await, ["b2"; 3]);
    assert_eq!(hosts_of_a_new_leader(at[1], &broker).await, ["two.example"; 3]);

    stop.cancel();
    timeout(DEADLINE, serving).await.expect("it ends in time").expect("no panic");
}
