"""DescribeConfigs, AlterConfigs, IncrementalAlterConfigs, and the configs in CreateTopics."""

from ..codec import Message
from ..script import Script
from .requests import BROKER, TOPIC, describe_configs, new_topic

SET, DELETE, APPEND, SUBTRACT = range(4)
GROUP, BROKER_LOGGER = 32, 8
# Each topic config of Kafka 4, with a value that is not its default.
VALUES = {
    "cleanup.policy": "compact,delete",
    "compression.gzip.level": "3",
    "compression.lz4.level": "3",
    "compression.type": "lz4",
    "compression.zstd.level": "-5",
    "delete.retention.ms": "1000",
    "file.delete.delay.ms": "1000",
    "flush.messages": "1",
    "flush.ms": "0",
    "follower.replication.throttled.replicas": "0:1,1:1",
    "index.interval.bytes": "100",
    "leader.replication.throttled.replicas": "*",
    "local.retention.bytes": "1000",
    "local.retention.ms": "1000",
    "max.compaction.lag.ms": "2000",
    "max.message.bytes": "10485760",
    "message.timestamp.after.max.ms": "9223372036854775807",
    "message.timestamp.before.max.ms": "1000",
    "message.timestamp.type": "LogAppendTime",
    "min.cleanable.dirty.ratio": "0.01",
    "min.compaction.lag.ms": "1000",
    "min.insync.replicas": "1",
    "preallocate": "true",
    "remote.log.copy.disable": "true",
    "remote.log.delete.on.disable": "true",
    "remote.storage.enable": "false",
    "retention.bytes": "100000",
    "retention.ms": "-1",
    "segment.bytes": "2000000",
    "segment.index.bytes": "1000",
    "segment.jitter.ms": "10",
    "segment.ms": "3600000",
    "unclean.leader.election.enable": "false",
}
# Spellings and bounds: each is set and read back.
EDGE_VALUES = {
    "retention.ms": [
        "0",
        "-2",
        " 5 ",
        "+5",
        "007",
        "",
        "1e3",
        "1.0",
        "9223372036854775808",
    ],
    "retention.bytes": ["-2"],
    "segment.ms": ["0"],
    "segment.bytes": ["1048575", "2147483647", "2147483648"],
    "max.message.bytes": ["0", "-1", "2147483647"],
    "min.insync.replicas": ["0", "2"],
    "min.cleanable.dirty.ratio": ["1", ".5", "1.1", "NaN"],
    "cleanup.policy": ["", "delete, compact", "delete,delete", "Compact", "delete,"],
    "compression.type": ["uncompressed", "none", "GZIP"],
    "compression.gzip.level": ["0", "-1"],
    "message.timestamp.type": ["createtime"],
    "preallocate": ["TRUE", "yes"],
    "unclean.leader.election.enable": ["False", "true"],
    "remote.storage.enable": ["true"],
    "leader.replication.throttled.replicas": ["", "0", "0:1, 1:1"],
    "message.format.version": ["3.0"],
    "Retention.ms": ["1"],
}


def entries(configs: dict[str, str | None]) -> list[Message]:
    return [{"Name": name, "Value": value} for name, value in configs.items()]


def replace(name: str, configs: dict[str, str | None], kind: int = TOPIC) -> Message:
    return {"ResourceType": kind, "ResourceName": name, "Configs": entries(configs)}


def change(
    name: str, *operations: tuple[str, int, str | None], kind: int = TOPIC
) -> Message:
    configs = [
        {"Name": key, "ConfigOperation": operation, "Value": value}
        for key, operation, value in operations
    ]
    return {"ResourceType": kind, "ResourceName": name, "Configs": configs}


def read_back(s: Script, title: str, name: str, *keys: str, kind: int = TOPIC) -> None:
    ignoring = [
        "ErrorCode",
        "ResourceType",
        "ReadOnly",
        "IsSensitive",
        "Synonyms",
        "ConfigType",
    ]
    request = describe_configs(name, *keys, kind=kind)
    s.ask(
        "DescribeConfigs",
        f"after {title}",
        only=["*.Configs[*"],
        ignoring=ignoring,
        **request,
    )


def create(s: Script) -> None:
    s.ask("CreateTopics", "default configs", Topics=[new_topic("plain")])
    s.ask(
        "CreateTopics",
        "every config",
        Topics=[new_topic("tuned", Configs=entries({**VALUES}))],
    )
    for title, configs in {
        "an unknown config": entries({"nope": "1"}),
        "an invalid value": entries({"retention.ms": "soon"}),
        "a null value": entries({"retention.ms": None}),
        "a repeated config": entries({"retention.ms": "1"})
        + entries({"retention.ms": "2"}),
        "configs that contradict each other": entries(
            {"min.compaction.lag.ms": "9", "max.compaction.lag.ms": "1"}
        ),
    }.items():
        topics = [new_topic("dry", Configs=configs)]
        s.ask(
            "CreateTopics",
            title,
            hiding=["*.Configs[*"],
            Topics=topics,
            validateOnly=True,
        )


def describe(s: Script) -> None:
    s.ask("DescribeConfigs", "default configs", **describe_configs("plain"))
    s.ask("DescribeConfigs", "every config", **describe_configs("tuned"))
    s.ask(
        "DescribeConfigs",
        "known and unknown keys",
        **describe_configs("tuned", "segment.ms", "nope", "segment.ms"),
    )
    for topic in ("plain", "tuned"):
        s.ask(
            "DescribeConfigs",
            f"synonyms of {topic}",
            IncludeSynonyms=True,
            **describe_configs(topic, "retention.bytes"),
        )
    empty = [{"ResourceType": TOPIC, "ResourceName": "plain", "ConfigurationKeys": []}]
    s.ask(
        "DescribeConfigs",
        "an empty list of keys",
        only=["*[retention.ms]"],
        Resources=empty,
    )
    s.ask(
        "DescribeConfigs",
        "a repeated topic",
        Resources=describe_configs("plain", "segment.ms")["Resources"] * 2,
    )
    s.ask("DescribeConfigs", "no resources")
    for title, name, kind in [
        ("an unknown topic", "nope", TOPIC),
        ("an invalid topic", "a b", TOPIC),
        ("the default broker", "", BROKER),
        ("another broker", "9", BROKER),
        ("a broker that is no number", "one", BROKER),
        ("a logger", "1", BROKER_LOGGER),
        ("a group", "some", GROUP),
        ("an unknown type", "plain", 99),
    ]:
        s.ask("DescribeConfigs", title, **describe_configs(name, "nope", kind=kind))
    keys = [
        "node.id",
        "broker.id",
        "auto.create.topics.enable",
        "num.partitions",
        "default.replication.factor",
    ]
    keys += [
        "message.max.bytes",
        "log.retention.ms",
        "delete.topic.enable",
        "min.insync.replicas",
    ]
    s.ask("DescribeConfigs", "the broker", **describe_configs("1", *keys, kind=BROKER))
    s.ask(
        "DescribeConfigs",
        "listeners",
        ignoring=["Value"],
        **describe_configs("1", "listeners", kind=BROKER),
    )


def alter(s: Script) -> None:
    s.create_topic("altered", 1, {"retention.bytes": "5000"})
    for title, resources in {
        "replace all": [replace("altered", {"retention.ms": "5000"})],
        "an unknown config": [replace("altered", {"nope": "1"})],
        "an invalid value": [replace("altered", {"retention.ms": "soon"})],
        "a null value": [replace("altered", {"retention.ms": None})],
        "a repeated config": [
            replace("altered", {}) | {"Configs": entries({"retention.ms": "1"}) * 2}
        ],
        "an unknown topic": [replace("nope", {})],
        "an unknown type": [replace("altered", {}, kind=99)],
        "no resources": [],
    }.items():
        s.ask("AlterConfigs", title, Resources=resources)
    s.ask(
        "AlterConfigs",
        "validate only",
        Resources=[replace("altered", {"retention.ms": "7"})],
        ValidateOnly=True,
    )
    read_back(s, "AlterConfigs", "altered", "retention.ms", "retention.bytes")
    s.ask("AlterConfigs", "no configs", Resources=[replace("altered", {})])
    read_back(s, "AlterConfigs without configs", "altered", "retention.ms")


def alter_incrementally(s: Script) -> None:
    s.create_topic("changed")
    for title, key, operation, value in [
        ("SET", "retention.ms", SET, "5000"),
        ("SET to null", "retention.ms", SET, None),
        ("APPEND to a number", "retention.ms", APPEND, "1"),
        ("an unknown operation", "retention.ms", 9, "1"),
        ("DELETE", "retention.ms", DELETE, None),
        ("DELETE of a default", "segment.ms", DELETE, "ignored"),
        ("DELETE of an unknown config", "nope", DELETE, None),
        ("APPEND to a default", "cleanup.policy", APPEND, "compact"),
        ("APPEND of a present item", "cleanup.policy", APPEND, "compact"),
        ("APPEND of an invalid item", "cleanup.policy", APPEND, "nope"),
        ("SUBTRACT", "cleanup.policy", SUBTRACT, "delete"),
        ("SUBTRACT of an absent item", "cleanup.policy", SUBTRACT, "nope"),
        ("SUBTRACT of the last item", "cleanup.policy", SUBTRACT, "compact"),
        (
            "APPEND to an empty list",
            "leader.replication.throttled.replicas",
            APPEND,
            "0:1,1:1",
        ),
    ]:
        s.ask(
            "IncrementalAlterConfigs",
            title,
            Resources=[change("changed", (key, operation, value))],
        )
        read_back(s, title, "changed", key)
    one = ("retention.ms", SET, "7")
    for title, resources in {
        "a repeated config": [change("changed", one, one)],
        "a repeated topic": [change("changed", one)] * 2,
        "one invalid change of two": [change("changed", one, ("nope", SET, "1"))],
        "no changes": [change("changed")],
        "an unknown topic": [change("nope", one)],
        "an unknown type": [change("changed", one, kind=99)],
    }.items():
        s.ask("IncrementalAlterConfigs", title, Resources=resources)
    s.ask(
        "IncrementalAlterConfigs",
        "validate only",
        Resources=[change("changed", one)],
        ValidateOnly=True,
    )
    read_back(s, "changes that are not made", "changed", "retention.ms")


def edge_values(s: Script) -> None:
    if not s.highest:
        return
    s.create_topic("edges")
    for key, values in EDGE_VALUES.items():
        for value in values:
            resources = [change("edges", (key, SET, value))]
            s.ask(
                "IncrementalAlterConfigs",
                f"{key}='{value}'",
                only=["Responses*"],
                Resources=resources,
            )
            read_back(s, f"{key}='{value}'", "edges", key)
            s.call(
                "IncrementalAlterConfigs",
                Resources=[change("edges", (key, DELETE, None))],
            )


def broker_configs(s: Script) -> None:
    rate = "leader.replication.throttled.rate"
    for title, broker, operation in [
        ("a throttle", "1", (rate, SET, "1000000")),
        ("an invalid throttle", "1", (rate, SET, "fast")),
        ("DELETE of a throttle", "1", (rate, DELETE, None)),
        ("a throttle for all brokers", "", (rate, SET, "1000000")),
        ("DELETE of a throttle for all brokers", "", (rate, DELETE, None)),
    ]:
        s.ask(
            "IncrementalAlterConfigs",
            title,
            Resources=[change(broker, operation, kind=BROKER)],
        )
        read_back(s, title, broker, rate, kind=BROKER)
    for title, key in {
        "a read-only broker config": "node.id",
        "a dynamic broker config": "log.retention.ms",
    }.items():
        s.ask(
            "IncrementalAlterConfigs",
            title,
            Resources=[change("1", (key, SET, "7"), kind=BROKER)],
            ValidateOnly=True,
        )


SCENARIOS = [create, describe, alter, alter_incrementally, edge_values, broker_configs]
