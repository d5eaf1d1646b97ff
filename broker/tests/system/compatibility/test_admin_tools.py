"""Administration with unmodified clients: confluent-kafka, kafka-python and, if this machine has Java and Maven, the
command-line tools of Apache Kafka.

Each client creates a topic, lets it grow, changes its settings, and looks at the cluster. All must see the same.
"""

import json
import time

import pytest
from confluent_kafka import OFFSET_BEGINNING, TIMESTAMP_LOG_APPEND_TIME, KafkaException, Producer
from confluent_kafka import TopicPartition as Offset
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions, NewTopic
from kafka import KafkaAdminClient, TopicPartition
from kafka.admin import ConfigResource as PythonResource
from kafka.admin import ConfigResourceType
from kafka.admin import NewPartitions as PythonPartitions
from kafka.admin import NewTopic as PythonTopic

from clients import consumer
from cluster import Cluster
from jars import classpath
from stage import run
from until import until

TITLE = "settings, growing topics, disks and producers, with the tools of Kafka"
SECONDS = 300
RECORD = 1000
# More than a topic accepts unless it is told to.
LARGE = 5_000_000
# What brokers say about bad settings. Each client must show it to its user.
BAD_VALUE = "invalid value 'soon' for retention.ms: use a number from -1 up"
BAD_NAME = "unknown config 'retention.s'"
TOO_MANY = "min.insync.replicas=3 needs more replicas: a majority of 3 is 2"


def play(stage, report):
    cluster = Cluster(stage).start().wait_ready()
    _librdkafka(report, cluster)
    _kafka_python(report, cluster)
    if tools := classpath("java-tools"):
        _kafkas_tools(stage, report, cluster, tools)
    else:
        report.skip("the tools of Apache Kafka, because java or mvn is missing")


def _librdkafka(report, cluster):
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    topic = ConfigResource(ConfigResource.Type.TOPIC, "by-librdkafka")

    def error_of(futures):
        """The error of a request about one thing, or None."""
        (future,) = futures.values()
        try:
            future.result(30)
        except KafkaException as error:
            return error.args[0].str()

    def change(operation, name, value=None):
        entry = ConfigEntry(name, value, incremental_operation=operation)
        changed = ConfigResource(ConfigResource.Type.TOPIC, topic.name, incremental_configs=[entry])
        return error_of(admin.incremental_alter_configs([changed]))

    def settings():
        (described,) = admin.describe_configs([topic]).values()
        return described.result(30)

    created = error_of(admin.create_topics([NewTopic(topic.name, 2, 3, config={"retention.ms": "5000000"})]))
    grown = error_of(admin.create_partitions([NewPartitions(topic.name, 4)]))
    report.check_none("librdkafka creates a topic and lets it grow", [error for error in (created, grown) if error])
    report.check("it has as many partitions as it should", len(cluster.wait_led(topic.name, 4)) == 4)

    assert change(AlterConfigOpType.SET, "retention.bytes", "7000000") is None
    assert change(AlterConfigOpType.DELETE, "retention.ms") is None
    found = until("the change is everywhere", lambda: _altered(settings()), 30)
    synonyms = {name: entry.value for name, entry in found["retention.bytes"].synonyms.items()}
    report.check(
        "librdkafka changes one setting and resets another",
        found["retention.ms"].is_default and synonyms == {"retention.bytes": "7000000", "log.retention.bytes": "-1"},
        str(synonyms),
    )
    refused = [
        change(AlterConfigOpType.SET, "retention.ms", "soon"),
        change(AlterConfigOpType.SET, "retention.s", "1"),
        change(AlterConfigOpType.SET, "min.insync.replicas", "3"),
    ]
    said = all((error or "").startswith(start) for error, start in zip(refused, (BAD_VALUE, BAD_NAME, TOO_MANY)))
    report.check("bad settings are refused, and the error says what is allowed", said, str(refused))
    _write(report, cluster, change, topic.name)
    nodes = sorted(node.id for node in admin.describe_cluster().result(30).nodes)
    report.check("librdkafka sees all brokers", nodes == sorted(cluster.brokers), str(nodes))


def _write(report, cluster, change, topic):
    """Writes what only the settings of the topic allow."""
    config = {"bootstrap.servers": cluster.bootstrap, "message.max.bytes": LARGE + 1000, "log_level": 0}
    producer = Producer(config)

    def error_of(size):
        errors = []
        noted = {"on_delivery": lambda error, _: errors.append(error)}
        producer.produce(topic, bytes(size), partition=0, timestamp=1, **noted)
        assert producer.flush(60) == 0
        return errors[0] and errors[0].name()

    errors = [error_of(LARGE)]
    # The leader applies the changes in this order.
    assert change(AlterConfigOpType.SET, "message.timestamp.type", "LogAppendTime") is None
    assert change(AlterConfigOpType.SET, "max.message.bytes", str(LARGE + 1000)) is None
    until("the leader accepts a large record", lambda: error_of(LARGE) is None, 30)
    assert change(AlterConfigOpType.SET, "max.message.bytes", "2000") is None
    until("the leader refuses what it accepted", lambda: error_of(LARGE) == "MSG_SIZE_TOO_LARGE", 30)
    errors.append(error_of(1000))
    report.check("max.message.bytes takes effect", errors == ["MSG_SIZE_TOO_LARGE", None], str(errors))

    reader = consumer(cluster.bootstrap)
    reader.assign([Offset(topic, 0, OFFSET_BEGINNING)])
    records = []
    while not records or len(records[-1].value()) != 1000:
        message = reader.poll(30)
        assert message and not message.error(), message and message.error()
        records.append(message)
    reader.close()
    times = [record.timestamp() for record in records]
    hour = 3_600_000
    stamped = all(kind == TIMESTAMP_LOG_APPEND_TIME and abs(at - time.time() * 1000) < hour for kind, at in times)
    report.check("message.timestamp.type takes effect", stamped and len(records[0].value()) == LARGE, str(times))


def _altered(settings):
    return settings if settings["retention.bytes"].value == "7000000" and settings["retention.ms"].is_default else None


def _kafka_python(report, cluster):
    admin = KafkaAdminClient(bootstrap_servers=cluster.bootstrap.split(","))
    name = "by-kafka-python"
    admin.create_topics([PythonTopic(name, 1, 3)])
    admin.create_partitions({name: PythonPartitions(3)})
    report.check("kafka-python lets a topic grow", len(cluster.wait_led(name, 3)) == 3)

    def change(incremental, **settings):
        named = {setting.replace("_", "."): value for setting, value in settings.items()}
        changed = admin.alter_configs([PythonResource(ConfigResourceType.TOPIC, name, named)], incremental=incremental)
        return changed["topic"][name]

    def chosen():
        described = admin.describe_configs([PythonResource(ConfigResourceType.TOPIC, name)])
        return {setting: entry["value"] for setting, entry in described["topic"][name].items()}

    expected = {"retention.ms": "6000000", "cleanup.policy": "compact"}
    answers = [change(True, retention_ms="6000000"), change(True, cleanup_policy="compact")]
    until("the change is everywhere", lambda: chosen() == expected, 30)
    report.check("kafka-python changes settings one by one", answers == ["OK", "OK"], str(answers))
    replaced = change(False, min_insync_replicas="2")
    until("the change is everywhere", lambda: chosen() == {**expected, "min.insync.replicas": "2"}, 30)
    report.check("and with the older request, which replaces all", replaced == "OK", replaced)
    refused = change(True, retention_ms="soon")
    report.check("it says what is allowed", BAD_VALUE in refused, refused)

    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "log_level": 0})
    producer.produce(name, bytes(RECORD), key=b"k", partition=0)
    assert producer.flush(30) == 0

    def sizes():
        """The size of partition 0 on each broker."""
        dirs = {broker["broker"]: broker["log_dirs"][0] for broker in admin.describe_log_dirs()}
        topics = {broker: {topic["name"]: topic for topic in found["topics"]} for broker, found in dirs.items()}
        found = {broker: topics[broker][name]["partitions"][0]["partition_size"] for broker in topics}
        return found if min(found.values()) > 0 else None

    found = until("every broker has the record", sizes, 30)
    is_right = sorted(found) == sorted(cluster.brokers) and set(found.values()) <= set(range(RECORD, RECORD + 200))
    report.check("each broker says how much a partition takes", is_right, str(found))
    (described,) = admin.describe_producers([TopicPartition(name, 0)]).values()
    (state,) = described.active_producers
    report.check("the leader knows its producer", (state.producer_epoch, state.last_sequence) == (0, 0), str(state))
    admin.close()


def _kafkas_tools(stage, report, cluster, tools):
    name = "by-java"

    def tool(program, *words):
        """Runs one of Kafka's tools. Returns its output, or else its error."""
        command = ["java", "-cp", tools, program, "--bootstrap-server", cluster.bootstrap, *words]
        done = run(command, within=90)
        return done.stdout if done.returncode == 0 else done.stdout + done.stderr

    def check(law, holds, output):
        report.check(law, holds, "" if holds else output[-500:])

    topics, configs = "org.apache.kafka.tools.TopicCommand", "kafka.admin.ConfigCommand"
    tool(topics, "--create", "--topic", name, "--partitions", "2", "--config", "retention.ms=7000000")
    tool(topics, "--alter", "--topic", name, "--partitions", "5")
    described = tool(topics, "--describe", "--topic", name)
    is_right = "PartitionCount: 5\tReplicationFactor: 3\tConfigs: retention.ms=7000000\n" in described
    check("kafka-topics.sh creates, alters and describes", is_right, described)

    where = ["--entity-type", "topics", "--entity-name", name]
    words = ["--add-config", "max.message.bytes=2000", "--delete-config", "retention.ms"]
    changed = tool(configs, "--alter", *where, *words)
    check("kafka-configs.sh alters", "Completed updating config" in changed, changed)
    expected = "  max.message.bytes=2000 sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:max.message.bytes=2000, "
    described = tool(configs, "--describe", *where)
    check("and describes", described.count("\n") == 2 and expected in described, described)
    refused = tool(configs, "--alter", *where, "--add-config", "retention.ms=soon")
    check("and says what is allowed", BAD_VALUE in refused, refused)
    broker = tool(configs, "--describe", "--all", "--entity-type", "brokers", "--entity-name", "2")
    check("kafka-configs.sh describes a broker", "  broker.id=2 " in broker, broker)

    acls = "kafka.admin.AclCommand"
    rule = ["--allow-principal", "User:ann", "--topic", name]
    tool(acls, "--add", "--producer", *rule)
    tool(acls, "--remove", "--force", "--operation", "Create", *rule)
    listed = tool(acls, "--list")
    kept = ["operation=WRITE" in listed, "operation=DESCRIBE" in listed, "operation=CREATE" not in listed]
    check("kafka-acls.sh adds, removes and lists rules", all(kept), listed)
    user = ["--entity-type", "users", "--entity-name", "ann"]
    tool(configs, "--alter", *user, "--add-config", "producer_byte_rate=1048576")
    described = tool(configs, "--describe", *user[:2])
    is_right = "Quota configs for user-principal 'ann' are producer_byte_rate=1048576.0" in described
    check("kafka-configs.sh sets and lists quotas", is_right, described)

    found = tool("org.apache.kafka.tools.LogDirsCommand", "--describe", "--topic-list", name)
    brokers = json.loads(found.splitlines()[-1])["brokers"]
    sizes = {broker["broker"]: len(broker["logDirs"][0]["partitions"]) for broker in brokers}
    report.check("kafka-log-dirs.sh finds each copy", sizes == dict.fromkeys(cluster.brokers, 5), str(sizes))
    where = ["--topic", "by-kafka-python", "--partition", "0"]
    listed = tool("org.apache.kafka.tools.TransactionsCommand", "describe-producers", *where)
    check("kafka-transactions.sh lists producers", len(listed.splitlines()) == 2, listed)

    leaders = cluster.leaders(name)
    others = sorted(set(cluster.brokers) - {leaders[0]})
    move = {"topic": name, "partition": 0, "replicas": others}
    wanted = stage.dir / "moves.json"
    wanted.write_text(json.dumps({"version": 1, "partitions": [move]}))
    reassign = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"
    # No replica is added, so the tool throttles only the brokers that may send the log.
    begun = tool(reassign, "--reassignment-json-file", wanted, "--execute", "--throttle", "9000000")
    check("kafka-reassign-partitions.sh moves a partition", "Successfully started" in begun, begun)

    def moved():
        said = tool(reassign, "--reassignment-json-file", wanted, "--verify")
        return said if "is completed" in said else None

    admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})

    def throttles():
        """Whether the topic has a throttle, and whether its first leader has one."""
        resources = [ConfigResource("topic", name), ConfigResource("broker", str(leaders[0]))]
        described = [admin.describe_configs([resource])[resource].result(30).values() for resource in resources]
        return [any(".throttled." in it.name and it.source in (1, 2) for it in entries) for entries in described]

    until("the throttles are set", lambda: throttles() == [True, True], 30)
    until("the partition has moved", moved, 60)
    until("--verify has cleared the throttles", lambda: throttles() == [False, False], 30)
    listed = tool(reassign, "--list")
    check("and says when it has moved", "No partition reassignments found" in listed, listed)
    elect = "org.apache.kafka.tools.LeaderElectionCommand"
    elected = tool(elect, "--election-type", "preferred", "--topic", name, "--partition", "0")
    led = until("Metadata knows the leader", lambda: cluster.leaders(name)[0], 30)
    check("kafka-leader-election.sh waits for the preferred leader", led == others[0], elected)

    name = "throttled"
    tool(topics, "--create", "--topic", name, "--replica-assignment", "1")
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    for _ in range(20):
        producer.produce(name, bytes(500_000))
    report.check("a topic with a replica assignment takes records", producer.flush(30) == 0)
    wanted.write_text(json.dumps({"version": 1, "partitions": [{"topic": name, "partition": 0, "replicas": [2]}]}))
    begun = tool(reassign, "--reassignment-json-file", wanted, "--execute", "--throttle", "20000")
    check("kafka-reassign-partitions.sh sets a throttle", "Successfully started" in begun, begun)
    cluster.brokers[3].kill()
    until("Metadata leaves the dead broker out", lambda: len(cluster.metadata(cluster.kafka(1))["brokers"]) == 2, 30)
    listed = tool(reassign, "--list")
    is_right = listed.splitlines()[1:] == [f"{name}-0: replicas: 2,1. adding: 2. removing: 1."]
    check("and lists only the throttled reassignment while a broker is down", is_right, listed)
    cancelled = tool(reassign, "--reassignment-json-file", wanted, "--cancel")
    check("and cancels it", "Successfully cancelled" in cancelled and "Clearing" in cancelled, cancelled)
    described = tool(topics, "--describe", "--topic", name)
    check("which restores the topic", "Replicas: 1\t" in described and "throttled.rep" not in described, described)
    described = tool(topics, "--describe", "--under-replicated-partitions", "--topic", "by-kafka-python")
    expected = len(cluster.leaders("by-kafka-python", cluster.kafka(1)))
    check("kafka-topics.sh shows all under-replicated partitions", described.count("\n") == expected, described)


@pytest.mark.timeout(SECONDS)
def test_kafkas_admin_clients_and_tools_work(stage, report):
    play(stage, report)
