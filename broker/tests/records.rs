//! Retention, timestamps, large batches and producers, on a whole cluster in this process.

use std::time::{SystemTime, UNIX_EPOCH};

use broker_core::record::CheckedBatch;
use broker_core::service::{PartitionError, Partitions};
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::{DescribeProducersRequest, FindCoordinatorRequest};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::{Compression, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions};
use manager::admin::client::Managers;
use raft_core::NodeId;
use raft_net::Cut;

use crate::support::{
    Cluster, DEADLINE, Producer, Shell, client, create_assigned, create_with as create, delete_records,
    delete_topic, fetch, first_offset, metadata, produce, serving, until,
};

const NOT_LEADER: i16 = 6;
const PLAIN: Producer = Producer { id: -1, epoch: -1 };

fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis() as i64
}

/// A batch with one record for each timestamp.
fn dated(line: &str, timestamps: &[i64]) -> Bytes {
    let mut batch = PLAIN.batch(-1, &vec![line; timestamps.len()]);
    let mut records = RecordBatchDecoder::decode(&mut batch).expect("a batch").records;
    for (at, (record, timestamp)) in (-1..).zip(records.iter_mut().zip(timestamps)) {
        (record.timestamp, record.sequence) = (*timestamp, at);
    }
    let (mut bytes, options) =
        (BytesMut::new(), RecordEncodeOptions { version: 2, compression: Compression::None });
    RecordBatchEncoder::encode(&mut bytes, &records, &options).expect("records are encoded");
    bytes.freeze()
}

/// How many brokers have this text in a segment file.
fn brokers_with(cluster: &Cluster, text: &str) -> usize {
    let list = |dir| std::fs::read_dir(dir).into_iter().flatten().flatten().map(|file| file.path());
    let has_text =
        |file| std::fs::read(file).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text));
    (1..=3).filter(|id| list(cluster.data(*id).join("groups")).flat_map(list).any(has_text)).count()
}

/// The three topics share a cluster, because each waits for several rounds of retention.
#[test]
fn expired_records_leave_the_segments_and_fresh_ones_stay() {
    let mut cluster = Cluster::start();
    let (_, quiet) = create(&cluster, "quiet", 3, &["retention.ms=-1"]);
    let (_, rolled) = create(&cluster, "rolled", 3, &["retention.ms=-1", "segment.ms=1000"]);
    let (old_leader, _) = create(&cluster, "old", 3, &["retention.ms=-1"]);
    let future = now_ms() + 600_000;
    // These are too large for the journal, so they are in segments at once. Each is less than a block.
    assert_eq!(produce(&quiet, "quiet", 0, dated(&"UNDATED".repeat(6_000), &[-1])), Ok(0));
    assert_eq!(produce(&rolled, "rolled", 0, dated(&"ROLLED".repeat(7_000), &[5])), Ok(0));
    until("all replicas have them", || {
        (brokers_with(&cluster, "UNDATED") == 3 && brokers_with(&cluster, "ROLLED") == 3).then_some(())
    });

    // An earlier version stored this header as it came.
    let mut hidden = dated("fresh", &[5, future, 5]).to_vec();
    hidden[35..43].copy_from_slice(&5i64.to_be_bytes());
    let crc = crc32c::crc32c(&hidden[21..]);
    hidden[17..21].copy_from_slice(&crc.to_be_bytes());
    cluster.on_broker(old_leader, async |broker| {
        for batch in [dated("old", &[5]), hidden.into(), dated("old", &[5])] {
            let batch = CheckedBatch::parse(batch, 1 << 20).expect("a valid batch");
            let pending = broker.backend().start_produce("old", 0, batch, DEADLINE).await;
            pending.expect("it is taken").await.expect("it is committed");
        }
    });

    for topic in ["rolled", "quiet", "old"] {
        let alter = ["topic", "alter", topic, "--config", "retention.ms=5000", "--bootstrap", &quiet];
        let altered =
            crate::support::output(std::process::Command::new(env!("CARGO_BIN_EXE_broker")).args(alter));
        assert!(altered.status.success());
    }
    until("all replicas have taken a snapshot after the seal", || {
        let mut sealed = 0;
        for id in 1..=3 {
            cluster.on_broker(id, async |broker| {
                let group =
                    broker.metadata().current().topic("rolled").expect("the topic").partitions[0].group;
                sealed +=
                    usize::from(broker.handle().status(group).is_some_and(|it| it.snapshot.as_u64() > 0));
            });
        }
        (sealed == 3).then_some(())
    });
    assert_eq!(produce(&rolled, "rolled", 0, dated("fresh", &[future])), Ok(1));
    for text in ["UNDATED", "ROLLED"] {
        until(&format!("no segment has {text}"), || (brokers_with(&cluster, text) == 0).then_some(()));
    }
    let start = |cluster: &Cluster, topic| first_offset(&serving(cluster, topic).1, topic, 0);
    until("the old record is deleted", || start(&cluster, "old").ok().filter(|start| *start > 0));

    cluster.restart();
    assert_eq!(["quiet", "rolled", "old"].map(|topic| start(&cluster, topic)), [Ok(1); 3]);
    assert_eq!(fetch(&serving(&cluster, "rolled").1, "rolled", 0, 1), Ok(vec![(1, "fresh".to_owned())]));
    assert_eq!(produce(&serving(&cluster, "quiet").1, "quiet", 0, dated("next", &[future])), Ok(1));
}

#[test]
fn topic_configs_decide_which_records_are_accepted() {
    let cluster = Shell::shared().0;
    let limits = ["message.timestamp.before.max.ms=3600000", "message.timestamp.after.max.ms=86400000"];
    let (_, at) = create(&cluster, "limited", 1, &limits);
    let hours = |hours: i64| now_ms() + hours * 3_600_000;
    for (timestamp, outcome) in [(hours(-2), Err(32)), (hours(25), Err(32)), (hours(23), Ok(0))] {
        assert_eq!(produce(&at, "limited", 0, dated("line", &[hours(0), timestamp])), outcome);
    }
    for (topic, policy, deleted) in
        [("compact", "cleanup.policy=compact", Err(44)), ("both", "cleanup.policy=compact,delete", Ok(0))]
    {
        create(&cluster, topic, 1, &[policy]);
        assert_eq!(produce(&at, topic, 0, dated("no key", &[5])), Err(87));
        assert_eq!(delete_records(&at, topic, 0), deleted);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_batch_of_more_than_ten_mib_reaches_a_replica_that_was_away() {
    let mut cluster = Cluster::start();
    let (id, at) = create(&cluster, "large", 3, &["max.message.bytes=11000000"]);
    let away = if id == 3 { 2 } else { 3 };
    cluster.stop_broker(away);
    let line = format!("{}THE END", "x".repeat(10 << 20));
    assert_eq!(produce(&at, "large", 0, PLAIN.batch(-1, &[&line])), Ok(0));
    assert_eq!(produce(&at, "large", 0, PLAIN.batch(-1, &[&"x".repeat(11_000_000)])), Err(10));
    cluster.restart();
    until("all replicas have it", || (brokers_with(&cluster, "THE END") == 3).then_some(()));

    // Leadership can move between the two requests, because the preferred leader has just restarted.
    let fetched = until("the leader responds", || {
        Some(fetch(&serving(&cluster, "large").1, "large", 0, 0))
            .filter(|fetched| *fetched != Err(NOT_LEADER))
    });
    assert!(fetched.expect("the fetch succeeds") == [(0, line)]);
}

#[test]
fn a_producer_continues_in_a_new_topic_at_once_but_never_overtakes_its_first_batch() {
    let cluster = Cluster::start();
    let (old, mut sequence) = (Producer::new(&cluster.kafka(1)), 0);
    // The new topic's leader has led its predecessor, an earlier topic of that name, or none.
    for leader in [1, 1, 2, 1, 3] {
        let new = Producer::new(&cluster.kafka(2));
        assert_eq!(create_assigned(&cluster.kafka(1), &[&[leader]]), 0);
        let (id, at) = serving(&cluster, "lines");
        assert_eq!(id, leader);
        if sequence > 0 {
            assert_eq!(produce(&at, "lines", 0, old.batch(sequence + 1, &["early"])), Err(NOT_LEADER));
        }
        assert_eq!(produce(&at, "lines", 0, old.batch(sequence, &["old"])), Ok(0));
        sequence += 1;
        let sent = [1, 0, 1].map(|sequence| produce(&at, "lines", 0, new.batch(sequence, &["new"])));
        assert_eq!(sent, [Err(NOT_LEADER), Ok(1), Ok(2)]);
        let foreign = Producer { id: 1_000_000_000, epoch: 0 };
        assert_eq!(produce(&at, "lines", 0, foreign.batch(7 * sequence, &["foreign"])), Ok(3));
        assert_eq!(delete_topic(&cluster.kafka(1), "lines"), 0);
    }
}

#[test]
fn a_leader_that_no_majority_confirms_lists_no_offsets() {
    let cluster = Cluster::start();
    let (id, _) = create(&cluster, "lines", 3, &[]);
    cluster.on_broker(id, async |broker| {
        let confirm = || broker.backend().confirm_leader("lines".into(), 0, DEADLINE);
        assert_eq!(confirm().await, Ok(()));
        for other in (1..=3).filter(|other| *other != id) {
            broker.handle().cut(NodeId::new(other as u64), Some(Cut::Both)).await;
        }
        assert!(matches!(confirm().await, Err(PartitionError::NotLeader { .. })));
    });
}

#[test]
fn the_internal_topic_refuses_fetches() {
    const TOPIC: &str = "__consumer_offsets";
    let cluster = Cluster::start();
    let find = FindCoordinatorRequest::default().with_key("group".into());
    client(&cluster.kafka(1)).call(&find, 3).expect("an answer");
    until("the topic exists", || metadata(&cluster.kafka(1), None, false).topics.pop());
    let (id, at) = serving(&cluster, TOPIC);
    assert_eq!((first_offset(&at, TOPIC, 0), fetch(&at, TOPIC, 0, 0)), (Ok(0), Err(17)));
    assert_eq!(delete_records(&at, TOPIC, 0), Err(17));
    assert_eq!(first_offset(&cluster.kafka(id % 3 + 1), TOPIC, 0), Err(NOT_LEADER));
    let wanted =
        TopicRequest::default().with_name(StrBytes::from(TOPIC).into()).with_partition_indexes(vec![0]);
    let response = client(&at).call(&DescribeProducersRequest::default().with_topics(vec![wanted]), 0);
    let described = response.expect("an answer").topics.remove(0).partitions.remove(0);
    assert_eq!((described.error_code, described.active_producers.len()), (0, 0));

    let status = || Managers::from(cluster.manager_http()).ask("GET /v1/status").ok();
    let notice = format!("broker {id} refuses fetches of __consumer_offsets");
    until("the status names the reader", || status().filter(|status| status.contains(&notice)));
}
