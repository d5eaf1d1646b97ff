"""The fields of common requests. Each function names a topic or a group in the way of every version."""

import struct
from typing import Any

from ..batches import batch
from ..codec import Message
from ..script import TIMEOUT_MS, UNKNOWN_ID, Script

TOPIC, BROKER = 2, 4
LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL = -1, -2, -3, -4
LATEST_TIERED = -5


def new_topic(
    name: str, partitions: int = 1, replicas: int = 1, **fields: Any
) -> Message:
    return {
        "Name": name,
        "NumPartitions": partitions,
        "ReplicationFactor": replicas,
        **fields,
    }


def delete_topics(*names: str) -> Message:
    return {
        "TopicNames": names,
        "Topics": [{"Name": name} for name in names],
        "TimeoutMs": TIMEOUT_MS,
    }


def metadata(*names: str, create: bool = False) -> Message:
    return {
        "Topics": [{"Name": name} for name in names],
        "AllowAutoTopicCreation": create,
    }


def produce(topic: str, records: bytes | None = batch(), partition: int = 0) -> Message:
    data = [
        {"Name": topic, "PartitionData": [{"Index": partition, "Records": records}]}
    ]
    return {"Acks": -1, "TimeoutMs": TIMEOUT_MS, "TopicData": data}


def fetch(
    s: Script,
    topic: str,
    offset: int = 0,
    partitions: tuple[int, ...] = (0,),
    **fields: Any,
) -> Message:
    """`fields` are those of each partition."""
    wanted = [
        {"Partition": index, "FetchOffset": offset, "PartitionMaxBytes": 1 << 20}
        | fields
        for index in partitions
    ]
    return {
        "Topics": [
            {
                "Topic": topic,
                "TopicId": s.ids.get(topic, UNKNOWN_ID),
                "Partitions": wanted,
            }
        ]
    }


def list_offsets(
    topic: str,
    timestamp: int = LATEST,
    partitions: tuple[int, ...] = (0,),
    **fields: Any,
) -> Message:
    """`fields` are those of each partition."""
    wanted = [
        {"PartitionIndex": index, "Timestamp": timestamp, **fields}
        for index in partitions
    ]
    return {"ReplicaId": -1, "Topics": [{"Name": topic, "Partitions": wanted}]}


def delete_records(topic: str, offset: int, partition: int = 0) -> Message:
    partitions = [{"PartitionIndex": partition, "Offset": offset}]
    return {
        "Topics": [{"Name": topic, "Partitions": partitions}],
        "TimeoutMs": TIMEOUT_MS,
    }


def describe_configs(name: str, *keys: str, kind: int = TOPIC) -> Message:
    return {
        "Resources": [
            {
                "ResourceType": kind,
                "ResourceName": name,
                "ConfigurationKeys": keys or None,
            }
        ]
    }


def find_coordinator(*keys: str) -> Message:
    return {"Key": keys[0], "CoordinatorKeys": keys}


def join(group: str, topic: str = "read", **fields: Any) -> Message:
    subscription = (
        struct.pack(">hih", 0, 1, len(topic)) + topic.encode() + struct.pack(">i", 0)
    )
    protocols = [{"Name": "range", "Metadata": subscription}]
    timeouts = {"SessionTimeoutMs": 120_000, "RebalanceTimeoutMs": 120_000}
    return {
        "GroupId": group,
        "ProtocolType": "consumer",
        "Protocols": protocols,
        **timeouts,
        **fields,
    }


def leave(group: str, member: str) -> Message:
    return {"GroupId": group, "MemberId": member, "Members": [{"MemberId": member}]}


def commit(
    group: str, topic: str, offset: int = 1, partition: int = 0, **fields: Any
) -> Message:
    """`fields` are those of the partition."""
    partitions = [{"PartitionIndex": partition, "CommittedOffset": offset, **fields}]
    return {"GroupId": group, "Topics": [{"Name": topic, "Partitions": partitions}]}


def fetch_offsets(
    group: str, topic: str | None, partitions: tuple[int, ...] = (0,)
) -> Message:
    """Without a topic, it asks for all offsets."""
    wanted = {
        "GroupId": group,
        "Topics": None
        if topic is None
        else [{"Name": topic, "PartitionIndexes": partitions}],
    }
    return {**wanted, "Groups": [wanted]}


def delete_offsets(group: str, topic: str, partition: int = 0) -> Message:
    return {
        "GroupId": group,
        "Topics": [{"Name": topic, "Partitions": [{"PartitionIndex": partition}]}],
    }
