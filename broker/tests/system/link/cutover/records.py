"""Writes and reads records with all their fields."""

from collections.abc import Iterable
from typing import Any, NamedTuple

from confluent_kafka import Producer

import linked
from linked import WITHIN

Headers = list[tuple[str, bytes | None]]


class Record(NamedTuple):
    """A producer replaces the timestamp 0 by the current time, and ignores the offset."""

    value: bytes | None
    key: bytes | None = None
    headers: Headers | None = None
    timestamp: int = 0
    partition: int = 0
    offset: int = -1


def send(bootstrap: str, topic: str, records: Iterable[Record], settings: dict[str, Any] | None = None) -> None:
    """Raises unless each record is acknowledged."""
    defaults = {"enable.idempotence": True, "queue.buffering.max.messages": 0, "log_level": 0}
    producer = Producer({"bootstrap.servers": bootstrap, **defaults, **(settings or {})})

    errors = []
    for record in records:
        producer.produce(
            topic,
            record.value,
            record.key,
            record.partition,
            lambda error, _: errors.append(error),
            timestamp=record.timestamp,
            headers=record.headers,
        )
    if producer.flush(WITHIN) > 0 or any(errors):
        raise ValueError(f"cannot write to {topic}: {next(filter(None, errors), 'no answer')}")


def committed(bootstrap: str, topic: str) -> list[Record]:
    """The committed records, in the order of their partitions and offsets."""
    records = (entry for entry in linked.read(bootstrap, topic) if entry[1] >= 0)
    return [
        Record(value, key, headers, timestamp, partition, offset)
        for partition, offset, (_, timestamp), key, value, headers in records
    ]


def without_offsets(records: Iterable[Record]) -> list[Record]:
    return [record._replace(offset=-1) for record in records]
