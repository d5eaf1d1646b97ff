"""DescribeConfigs, AlterConfigs and IncrementalAlterConfigs for groups, and ListConfigResources."""

from ..script import Script
from .configs import APPEND, BROKER_LOGGER, DELETE, GROUP, SET, change, read_back, replace
from .requests import BROKER, TOPIC, describe_configs

DEAD_LETTERS = "errors.deadletterqueue.topic.name"
TAKES_DEAD_LETTERS = {"errors.deadletterqueue.group.enable": "true"}
RESET = "share.auto.offset.reset"
# Bounds and spellings: each is set on a group of its own.
VALUES = {
    "consumer.session.timeout.ms": ["44999", "45000", "1800000", "1800001", "0", "soon"],
    "consumer.heartbeat.interval.ms": ["4999", "5000", "15000", "15001", "0"],
    "consumer.assignment.interval.ms": ["0", "15001"],
    "share.session.timeout.ms": ["44999", "45000", "60000", "60001"],
    "share.heartbeat.interval.ms": ["4999", "5000", "15000", "15001"],
    "share.assignment.interval.ms": ["0"],
    "share.record.lock.duration.ms": ["999", "1000", "3600000", "3600001", " 20000 ", ""],
    "share.delivery.count.limit": ["1", "2", "25", "26"],
    "share.partition.max.record.locks": ["99", "100", "10000", "10001"],
    RESET: ["earliest", "EARLIEST", "none", "by_duration:PT1H", "by_duration:P1DT0.5S", "by_duration:-PT1H"]
    + ["by_duration:1h", "by_duration"],
    "share.isolation.level": ["read_committed", "READ_COMMITTED", "nope"],
    "share.renew.acknowledge.enable": ["false", "FALSE", "no"],
    DEAD_LETTERS: ["dlq.open", "dlq.closed", "dlq.missing", "letters", "__letters", "dlq.a b", ""],
    "errors.deadletterqueue.copy.record.enable": ["true", "yes"],
    "streams.num.standby.replicas": ["1"],
    "retention.ms": ["1"],
}


def values(s: Script) -> None:
    if not s.highest:
        return
    s.create_topic("dlq.closed")
    for topic in ("dlq.open", "letters"):
        s.create_topic(topic, configs=TAKES_DEAD_LETTERS)
    read_back(s, "a topic is opened for dead letters", "letters", *TAKES_DEAD_LETTERS)
    for name, texts in VALUES.items():
        resources = [change(f"{name}={text!r}", (name, SET, text), kind=GROUP) for text in texts]
        s.ask("IncrementalAlterConfigs", f"a group's {name}", ignoring=["ResourceType"], Resources=resources)
    for name, text in [("share.record.lock.duration.ms", " 20000 "), ("share.renew.acknowledge.enable", "FALSE")]:
        read_back(s, f"a group's {name}={text!r}", f"{name}={text!r}", name, kind=GROUP)


def operations(s: Script) -> None:
    s.ask("DescribeConfigs", "a group's defaults", **describe_configs("untouched", kind=GROUP))
    s.ask("DescribeConfigs", "an empty group id", **describe_configs("", RESET, kind=GROUP))
    limit = "share.delivery.count.limit"
    for title, group, changes in [
        ("two configs of a group", "adjusted", [(RESET, SET, "earliest"), (limit, SET, "3")]),
        ("a valid and an invalid config of a group", "adjusted", [(RESET, SET, "latest"), (limit, SET, "0")]),
        ("a repeated config of a group", "adjusted", [(limit, SET, "4"), (limit, SET, "5")]),
        ("a null config of a group", "adjusted", [(limit, SET, None)]),
        ("appending to a config of a group", "adjusted", [(RESET, APPEND, "latest")]),
        ("deleting an unknown config of a group", "adjusted", [("nope", DELETE, None)]),
        ("an empty group id", "", [(RESET, SET, "earliest")]),
    ]:
        s.ask("IncrementalAlterConfigs", title, Resources=[change(group, *changes, kind=GROUP)])
    trial = [change("adjusted", (limit, SET, "9"), kind=GROUP)]
    s.ask("IncrementalAlterConfigs", "validating a config of a group", Resources=trial, ValidateOnly=True)
    wanted = describe_configs("adjusted", RESET, limit, kind=GROUP)
    s.ask("DescribeConfigs", "a group with configs", IncludeSynonyms=True, **wanted)
    s.ask("ListGroups", "a group that has only configs", only=[".", "Groups[adjusted]"])
    s.ask("DeleteGroups", "a group that has only configs", GroupsNames=["adjusted"])
    deletion = [change("adjusted", (RESET, DELETE, None), kind=GROUP)]
    s.ask("IncrementalAlterConfigs", "deleting a config of a group", Resources=deletion)
    read_back(s, "deleting a config of a group", "adjusted", RESET, limit, kind=GROUP)
    s.ask("AlterConfigs", "a group", Resources=[replace("adjusted", {RESET: "earliest"}, kind=GROUP)])
    read_back(s, "replacing the configs of a group", "adjusted", RESET, limit, kind=GROUP)


def listing(s: Script) -> None:
    some = [".", *(f"ConfigResources[{name}]" for name in ("1", "1#2", "plain", "adjusted", "untouched"))]
    s.ask("ListConfigResources", "all types", only=some)
    for title, types in {
        "groups": [GROUP],
        "topics, twice": [TOPIC, TOPIC],
        "brokers": [BROKER],
        "loggers": [BROKER_LOGGER],
        "an unknown type": [GROUP, 99],
    }.items():
        s.ask("ListConfigResources", title, since=1, only=some, ResourceTypes=types)


SCENARIOS = [values, operations, listing]
