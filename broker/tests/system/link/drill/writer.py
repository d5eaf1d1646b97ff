"""An idempotent producer whose records are all different, and hard to carry through a pipe of text."""

import itertools

from confluent_kafka import KafkaError, KafkaException, Producer

from linked import WITHIN
from system.backup.load import PRODUCER

from .side import Side
from .snapshot import Place

_serials = itertools.count()


class Writer:
    def __init__(self, side: Side, codec: str = "none") -> None:
        self._producer = Producer({"bootstrap.servers": side.bootstrap, "compression.type": codec, **PRODUCER})
        self._errors: list[KafkaError | None] = []

    def add(self, place: Place, key: str | None = None, is_tombstone: bool = False) -> None:
        serial = str(next(_serials)).encode()
        value = None if is_tombstone else serial + b"\n\x00\xff\r"
        headers = [("serial", serial), ("twice", b""), ("twice", None)]
        topic, number = place
        self._producer.produce(topic, value, key, number, lambda error, _: self._errors.append(error), headers=headers)

    def flush(self) -> None:
        """Raises KafkaException unless all records are acknowledged."""
        if self._producer.flush(WITHIN) > 0:
            raise KafkaException(KafkaError(KafkaError._MSG_TIMED_OUT))
        if error := next(filter(None, self._errors), None):
            raise KafkaException(error)
        self._errors.clear()


def write(side: Side, place: Place, count: int, prefix: str = "key") -> None:
    """Writes records with the keys PREFIX-0, PREFIX-1 and so on."""
    writer = Writer(side)
    for number in range(count):
        writer.add(place, f"{prefix}-{number}")
    writer.flush()
