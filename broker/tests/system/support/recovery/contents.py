"""What a consumer of committed records finds in a topic."""

from dataclasses import dataclass, field

from confluent_kafka import KafkaError, KafkaException

import linked

# A key and a value.
Pair = tuple[str | None, str | None]


@dataclass
class Partition:
    start: int
    end: int
    records: dict[int, Pair] = field(default_factory=dict)


def read_topic(bootstrap: str, topic: str) -> list[Partition]:
    """Raises KafkaException while the brokers do not know the topic or its leaders."""
    partitions: list[Partition] = []
    for number, offset, *fields in linked.read(bootstrap, topic):
        if offset < 0:
            partitions.append(Partition(*fields[0]))
        else:
            _, key, value, _ = fields
            partitions[number].records[offset] = (_text(key), _text(value))

    if not partitions:
        raise KafkaException(KafkaError(KafkaError.UNKNOWN_TOPIC_OR_PART))
    return partitions


def _text(data: bytes | None) -> str | None:
    return None if data is None else data.decode()
