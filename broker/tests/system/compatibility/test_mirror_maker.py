"""MirrorMaker 2 moves topics, configs and group offsets from Apache Kafka into Flotilla.

It runs at its default settings, except that it is told to write the offsets of groups, which it otherwise only
translates. It copies configs at its start and then every ten minutes, so the test restarts it after a change.
"""

import signal
import struct
from contextlib import closing

import pytest
from confluent_kafka import OFFSET_BEGINNING, ConsumerGroupTopicPartitions, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from clients import consumer
from cluster import Cluster
from jars import classpath
from kafka_nodes import KafkaNodes
from until import until

WITHIN = 300
SETTINGS = """\
clusters=kafka,flotilla
kafka.bootstrap.servers={source}
flotilla.bootstrap.servers={target}
kafka->flotilla.enabled=true
kafka->flotilla.sync.group.offsets.enabled=true
"""
# The partitions and the configs of each topic.
TOPICS = {
    "plain": (3, {}),
    "changelog": (1, {"cleanup.policy": "compact", "delete.retention.ms": "1000", "min.cleanable.dirty.ratio": "0.1"}),
    "windows": (2, {"cleanup.policy": "delete,compact", "min.compaction.lag.ms": "60000", "segment.ms": "3600000"}),
    "archive": (2, {"retention.ms": "-1", "compression.type": "lz4", "max.message.bytes": "10485760"}),
}
RECORDS = 1000
GROUP = "billing"
# A busy MirrorMaker may keep only a partition's last sample, and it cannot translate an offset before its first sample.
COMMITTED = RECORDS
SET_FOR_TOPIC = 1


@pytest.mark.long
@pytest.mark.needs("java", "mvn")
@pytest.mark.timeout(1500)
def test_mirror_maker_moves_topics_configs_and_offsets(stage, report):
    libraries = classpath("mirror")
    cluster, kafka = Cluster(stage).start().wait_ready(), KafkaNodes(stage)
    source, target = (AdminClient({"bootstrap.servers": it.bootstrap, "log_level": 0}) for it in (kafka, cluster))
    until("Kafka has started", lambda: len(source.list_topics(timeout=5).brokers) == 3, WITHIN, ignoring=KafkaException)
    _done(source.create_topics([NewTopic(name, count, 3, config=configs) for name, (count, configs) in TOPICS.items()]))
    _produce(kafka.bootstrap, range(RECORDS))
    positions = [TopicPartition("plain", partition, COMMITTED) for partition in range(3)]

    # librdkafka's admin client can abort the process while the group has no coordinator, so a consumer commits.
    with closing(consumer(kafka.bootstrap, {"group.id": GROUP})) as member:

        def committed():
            return not any(it.error for it in member.commit(offsets=positions, asynchronous=False))

        until("Kafka has a coordinator for the group", committed, WITHIN, every=1, ignoring=KafkaException)

    settings = stage.dir / "mirror.properties"
    settings.write_text(SETTINGS.format(source=kafka.bootstrap, target=cluster.bootstrap))
    java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
    mirror = stage.process("mirror", [*java, "-cp", libraries, "org.apache.kafka.connect.mirror.MirrorMaker", settings])
    mirror.start()

    def compare(when):
        for name in TOPICS:
            copy, expected = f"kafka.{name}", _records(kafka.bootstrap, name)

            def arrived(copy=copy, expected=expected):
                found = _records(cluster.bootstrap, copy)
                return found if sum(map(len, found)) >= sum(map(len, expected)) else None

            found = until(f"the records of {name} arrive", arrived, WITHIN, every=1, ignoring=KafkaException)
            report.check(f"{when}, {name} has the same {len(expected)} partitions and records", found == expected)

    compare("at first")
    for name, (_, configs) in TOPICS.items():
        copied = _configs(target, f"kafka.{name}")
        report.check(f"{name} has the same configs", copied == configs, str(copied))

    def synced():
        (listed,) = _done(target.list_consumer_group_offsets([ConsumerGroupTopicPartitions(GROUP)]))
        found = {it.partition: it.offset for it in listed.topic_partitions if it.topic == "kafka.plain"}
        return found if len(found) == len(positions) and found == _checkpoints(cluster.bootstrap) else None

    # MirrorMaker translates offsets from samples, and errs on the early side.
    found = until("the group has the offsets that MirrorMaker has translated", synced, WITHIN, 1, KafkaException)
    report.check("the group resumes without a gap", all(0 < it <= COMMITTED for it in found.values()), str(found))

    mirror.signal(signal.SIGTERM)
    mirror.child.wait(WITHIN)
    _change(source, "plain", ConfigEntry("retention.ms", "-1", incremental_operation=AlterConfigOpType.SET))
    _change(source, "windows", ConfigEntry("segment.ms", None, incremental_operation=AlterConfigOpType.DELETE))
    _produce(kafka.bootstrap, range(RECORDS, RECORDS + 10))
    mirror.start()
    compare("after a restart")
    for name in ("plain", "windows"):

        def is_same(name=name):
            return _configs(target, f"kafka.{name}") == _configs(source, name) != TOPICS[name][1]

        until(f"the changed configs of {name} arrive", is_same, WITHIN, every=1)
    report.note("seen", "a config that is set later, or deleted, is copied too")
    failed = ("Could not create topic", "Could not alter configuration")
    lines = mirror.log_since().splitlines()
    report.check_none("MirrorMaker met no refusal", [line for line in lines if any(it in line for it in failed)])


def _done(futures):
    return [future.result(WITHIN) for future in futures.values()]


def _checkpoints(bootstrap):
    """The latest translated offset of each partition. A key ends with the partition, and a value has a version, the
    offset in Kafka, and the one in Flotilla."""
    records = [record for partition in _records(bootstrap, "kafka.checkpoints.internal") for record in partition]
    return {int.from_bytes(key[-4:]): struct.unpack_from(">hqq", value)[2] for key, value, *_ in records}


def _change(admin, topic, entry):
    _done(admin.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=[entry])]))


def _configs(admin, topic):
    """The configs that were set for a topic."""
    (described,) = _done(admin.describe_configs([ConfigResource("topic", topic)]))
    return {name: entry.value for name, entry in described.items() if entry.source == SET_FOR_TOPIC}


def _produce(bootstrap, numbers):
    """Writes these numbers to every partition. No key is repeated, so Kafka's cleaner removes nothing."""
    errors = []
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "log_level": 0})
    for name, (count, _) in TOPICS.items():
        for partition in range(count):
            for number in numbers:
                record = {"key": f"key {number}", "value": f"{partition}/{number}", "headers": {"topic": name}}
                producer.produce(name, partition=partition, on_delivery=lambda error, _: errors.append(error), **record)
    assert producer.flush(WITHIN) == 0 and not any(errors), errors


def _records(bootstrap, topic):
    """The key, value, headers and timestamp of each record, as a list for each partition."""
    reader = consumer(bootstrap)
    try:
        # A request for this one topic could create it.
        described = reader.list_topics(timeout=30).topics.get(topic)
        count = len(described.partitions) if described else 0
        partitions = [TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in range(count)]
        ends = [reader.get_watermark_offsets(partition, timeout=30)[1] for partition in partitions]
        reader.assign(partitions)
        found = [[] for _ in partitions]
        while any(len(records) < end for records, end in zip(found, ends, strict=True)):
            record = reader.poll(30)
            assert record and not record.error(), record and record.error()
            found[record.partition()].append((record.key(), record.value(), record.headers(), record.timestamp()))
        return found
    finally:
        reader.close()
