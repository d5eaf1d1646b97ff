//! The log cleaner and `compression.type`, on a whole cluster in this process.

use broker_core::record::{Batches, CheckedBatch, Compression, MAX_BATCH_BYTES, Offset, contents, now_ms};
use broker_core::service::{CompactionStatus, Partitions, ReadLimit};
use broker_core::testing::sample::{self, Keyed, Sample};
use bytes::Bytes;
use manager_metadata::alerts::Alerts;
use manager_metadata::configs::{ConfigChange, ConfigResource};
use raft_core::NodeId;
use raft_net::Cut;

use crate::support::{Cluster, DEADLINE, Shell, create_with as create, produce, until};

const EAGER: [&str; 3] = ["cleanup.policy=compact", "segment.ms=1", "min.cleanable.dirty.ratio=0"];
const MESSAGE_TOO_LARGE: i16 = 10;
const INVALID_RECORD: i16 = 87;

fn batch(codec: Compression, key: &str, value_bytes: usize) -> Bytes {
    let record =
        Keyed { key: Some(key.into()), value: Some(vec![7; value_bytes]), timestamp: now_ms(), header: None };
    sample::keyed(&Sample { attributes: codec as i16, ..Sample::default() }, &[record])
}

fn status(cluster: &Cluster, broker: i32, topic: &str) -> CompactionStatus {
    let mut status = None;
    cluster.on_broker(broker, async |broker| {
        status = broker.backend().partition(topic.into(), 0).expect("a replica").compaction();
    });
    status.expect("it holds records")
}

fn await_pass(cluster: &Cluster, broker: i32, topic: &str) {
    until("a pass", || (status(cluster, broker, topic).dirty_bytes == 0).then_some(()));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_largest_batch_is_copied_and_an_unreadable_one_stops_only_its_own_partition() {
    let cluster = Cluster::start();
    let (leader, address) =
        create(&cluster, "large", 3, &[&EAGER[..], &["max.message.bytes=15728640"]].concat());
    let largest = batch(Compression::None, "a", MAX_BATCH_BYTES - 75);
    assert_eq!(largest.len(), MAX_BATCH_BYTES);
    for offset in 0..2 {
        assert_eq!(produce(&address, "large", 0, largest.clone()), Ok(offset));
    }

    let (stuck_leader, address) = create(&cluster, "stuck", 3, &EAGER);
    let bomb = batch(Compression::Zstd, "a", 65 << 20);
    assert_eq!(produce(&address, "stuck", 0, bomb.clone()), Err(INVALID_RECORD));
    // The topic had another policy when it took this batch.
    cluster.on_broker(stuck_leader, async |broker| {
        let batch = CheckedBatch::parse(bomb, 1 << 20).expect("a valid batch");
        let pending = broker.backend().start_produce("stuck", 0, batch, DEADLINE).await;
        pending.expect("it is taken").await.expect("it is committed");
    });
    assert_eq!(produce(&address, "stuck", 0, batch(Compression::None, "a", 1)), Ok(1));

    await_pass(&cluster, leader, "large");
    assert_eq!(status(&cluster, leader, "large").clean_bytes, MAX_BATCH_BYTES as u64);
    let manager = cluster.manager();
    let alerts = until("an alert", || {
        Alerts::received(manager.handle())
            .remove(&NodeId::new(stuck_leader as u64))
            .filter(|alerts| !alerts.uncleanable.is_empty())
    });
    let group = manager.view().current().topic("stuck").expect("the topic").partitions[0].group;
    assert_eq!(alerts.uncleanable, [group].into());
    assert_eq!(status(&cluster, stuck_leader, "stuck").written_bytes, 0);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_broker_with_old_metadata_does_not_compact_a_topic_that_keeps_everything_now() {
    let cluster = Cluster::start();
    let (stale, address) = create(&cluster, "changed", 3, &EAGER);
    let elsewhere = ["a", "b", "c"].map(|topic| (topic, create(&cluster, topic, 3, &EAGER)));
    let (other, (other_leader, other_address)) =
        elsewhere.into_iter().find(|(_, (leader, _))| *leader != stale).expect("leaders are spread");
    let manager = cluster.manager();
    cluster.on_broker(stale, async |broker| {
        for id in 101..=103 {
            broker.handle().cut(NodeId::new(id), Some(Cut::Both)).await;
        }
        let topic =
            ConfigResource::Topic(broker.metadata().current().topic("changed").expect("the topic").id);
        let changes = vec![ConfigChange::set("cleanup.policy", "delete")];
        manager.alter_configs(topic, changes).await.expect("the managers are there");
    });
    for offset in 0..2 {
        assert_eq!(produce(&address, "changed", 0, batch(Compression::None, "a", 1)), Ok(offset));
    }
    // Two passes of another broker, one after the other, take longer than it takes for this one to be due.
    for offset in 0..2 {
        assert_eq!(produce(&other_address, other, 0, batch(Compression::None, "a", 1)), Ok(offset));
        await_pass(&cluster, other_leader, other);
    }
    assert_eq!(status(&cluster, stale, "changed").passes, 0);
}

#[test]
fn the_leader_stores_batches_in_the_codec_of_their_topic() {
    use Compression::{Gzip, Lz4, Snappy, Zstd};
    let cluster = Shell::shared().0;
    let codecs = [Compression::None, Gzip, Snappy, Lz4, Zstd];
    let configs = [
        "compression.type=uncompressed",
        "compression.type=gzip",
        "compression.type=snappy",
        "compression.type=lz4",
        "compression.type=zstd",
    ];
    for (wanted, config) in codecs.into_iter().zip(configs) {
        let topic = &config["compression.type=".len()..];
        let (leader, address) = create(&cluster, topic, 1, &[config, "compression.gzip.level=9"]);
        for (offset, sent) in (0..).zip(codecs) {
            assert_eq!(produce(&address, topic, 0, batch(sent, "a", 40_000)), Ok(offset));
        }
        cluster.on_broker(leader, async |broker| {
            let partition = broker.backend().partition(topic.into(), 0).expect("a replica");
            let read = partition.read(Offset::ZERO, ReadLimit::AtMost(1 << 20)).await.expect("a good log");
            let stored = read.into_iter().flat_map(Batches::new).map(|batch| {
                let batch = batch.expect("whole");
                let record = contents(&batch, 1 << 20).expect("valid").next().expect("one").expect("valid");
                (
                    batch.check_crc(),
                    batch.header().compression(),
                    record.value == Some(vec![7; 40_000].into()),
                )
            });
            assert_eq!(stored.collect::<Vec<_>>(), vec![(Ok(()), Ok(wanted), true); 5]);
        });
    }
    let grown = produce(&cluster.kafka(1), "uncompressed", 0, batch(Zstd, "a", 2 << 20));
    assert_eq!(grown, Err(MESSAGE_TOO_LARGE));
}
