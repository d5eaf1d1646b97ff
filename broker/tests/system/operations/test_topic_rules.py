"""What a cluster refuses of new topics, and what it reports about records from the future."""

import time

from confluent_kafka import KafkaError, Producer
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

from system.harness.status import find_notice
from until import until


def admin_of(cluster):
    return AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})


def create(cluster, *topics):
    """The error code of each topic, or `None`."""
    admin = admin_of(cluster)
    errors = [future.exception(120) for future in admin.create_topics(list(topics)).values()]
    return [error and error.args[0].code() for error in errors]


def test_a_minimum_replication_factor_applies_to_every_way_to_fewer_replicas(start_nodes):
    nodes = start_nodes(3)
    nodes.run("topic", "create", "old", "--replicas", 1)
    nodes.run("cluster", "config", "set", "min.replication.factor=3", "default.replication.factor=2")
    for member in nodes.members.values():
        member.run("acl", "list")  # The broker catches up with the managers first.

    refused = KafkaError.INVALID_REPLICATION_FACTOR
    topics = NewTopic("two", 1, 2), NewTopic("assigned", 1, replica_assignment=[[1, 2]]), NewTopic("usual", 1)
    assert create(nodes, *topics) == [refused, refused, None]
    assert nodes.replicas("usual") == [{1, 2, 3}]

    assert "min.replication.factor" in nodes.run("topic", "alter", "usual", "--replicas", 2, check=False).stderr
    nodes.run("topic", "alter", "old", "--replicas", 2)


def test_the_topics_of_one_request_together_respect_the_limit_on_replicas(start_node):
    node = start_node(config="max.replicas.per.broker = 100")
    errors = create(node, *(NewTopic(f"topic-{number}", 50, 1) for number in range(8)))

    assert errors.count(None) == 2
    assert errors.count(KafkaError.INVALID_PARTITIONS) == 6


def test_a_clone_of_a_linked_topic_is_refused(start_node):
    source, destination = start_node(name="source"), start_node(name="destination")
    source.run("topic", "create", "orders")
    destination.spawn("link", "link", "run", "--from", source.bootstrap)

    admin = admin_of(destination)
    until("the copy exists", lambda: "orders" in admin.list_topics(timeout=60).topics, 60)
    orders = ConfigResource("topic", "orders")
    configs = {name: entry.value for name, entry in admin.describe_configs([orders])[orders].result(60).items()}

    assert create(destination, NewTopic("clone", 1, 1, config=configs)) == [KafkaError.POLICY_VIOLATION]


def test_a_record_from_the_future_is_reported_with_a_remedy_that_works(start_node):
    node = start_node()
    unlimited = {"message.timestamp.after.max.ms": str(2**63 - 1)}
    lagging = {"cleanup.policy": "compact", "min.compaction.lag.ms": "1000"}
    topics = {"clicks": {"retention.ms": "3000"}, "table": lagging, "kept": {"retention.ms": "-1"}}
    assert not any(create(node, *(NewTopic(name, 1, 1, config=own | unlimited) for name, own in topics.items())))
    node.run("queue", "create", "jobs")

    future = int(time.time() * 1000) + 3 * 86_400_000
    producer = Producer({"bootstrap.servers": node.bootstrap})
    for topic in [*topics, "jobs"]:
        producer.produce(topic, b"early", b"key", partition=0, timestamp=future)
    assert producer.flush(60) == 0

    notice = find_notice(node.wait_notice("stopped retention in partition clicks/0, and in 1 more"), str(future))
    remedy = notice.partition("flotilla ")[2].partition(". ")[0]
    node.run(*remedy.split(), "--yes")

    node.wait_notice("stopped compaction in partition table/0, because")
    node.run("topic", "alter", "table", "--config", "min.compaction.lag.ms=0")
    node.wait_status("no notice is left", lambda status: not find_notice(status, "future"))
