"""Builds record batches, also wrong ones, and describes those in a response."""

import gzip
import struct
import time
from collections.abc import Sequence

from kafka.record import MemoryRecords
from kafka.record.default_records import ControlRecord, DefaultRecord, DefaultRecordBatch
from kafka.record.util import encode_varint

from wire import CODECS, sealed_batch

from .codec import Message

HOUR = 3_600_000
# The timestamps of the cases count from here. A recording shows them as "T+5".
T = int(time.time() * 1000) - 24 * HOUR
GZIP, LOG_APPEND_TIME, TRANSACTIONAL, CONTROL = 1, 8, 16, 32


def batch(
    times: Sequence[int] = (T,),
    *,
    key: bytes | None = b"k",
    value: bytes | None = b"v",
    attributes: int = 0,
    max_timestamp: int | None = None,
    deltas: Sequence[int] | None = None,
    count: int | None = None,
    producer: tuple[int, int, int] = (-1, -1, -1),
    headers: Sequence[tuple[bytes, bytes]] = (),
) -> bytes:
    """A batch with a record for each timestamp. `producer` is its id, its epoch and the first sequence number.

    `max_timestamp`, the offset `deltas` and the `count` are correct unless they are given.
    """
    first = times[0] if times else -1
    records = b""
    for delta, timestamp in zip(deltas or range(len(times)), times, strict=True):
        record = (
            b"\0"
            + _varint(timestamp - first)
            + _varint(delta)
            + _sized(key)
            + _sized(value)
            + _varint(len(headers))
            + b"".join(_sized(name) + _sized(text) for name, text in headers)
        )
        records += _sized(record)
    largest = max(times, default=-1) if max_timestamp is None else max_timestamp
    count = len(times) if count is None else count
    header = struct.pack(
        ">hiqqqhii", attributes, count - 1, first, largest, *producer, count
    )
    return sealed_batch(
        header + (gzip.compress(records) if attributes & 7 == GZIP else records)
    )


def describe(data: bytes) -> list[Message]:
    """The whole batches in the records of a Fetch response."""
    return [
        {
            "BaseOffset": found.base_offset,
            "HasValidCrc": found.validate_crc(),
            "Compression": CODECS[found.compression_type],
            "IsLogAppendTime": bool(found.timestamp_type),
            "MaxTimestamp": found.max_timestamp,
            "LeaderEpoch": found.leader_epoch,
            "ProducerId": found.producer_id,
            **_transactional(found),
            "Content": [
                {
                    "Offset": record.offset,
                    "Timestamp": record.timestamp,
                    **(_marker(record) if found.is_control_batch else _content(record)),
                }
                for record in found
            ],
        }
        for found in MemoryRecords(data)
    ]


def _transactional(found: DefaultRecordBatch) -> Message:
    if not found.is_transactional:
        return {}
    return {"IsControl": found.is_control_batch, "ProducerEpoch": found.producer_epoch, "Sequence": found.base_sequence}


def _content(record: DefaultRecord) -> Message:
    headers = [f"{name}={value.decode()}" for name, value in record.headers]
    return {"Key": record.key, "Value": record.value} | ({"Headers": headers} if headers else {})


def _marker(record: ControlRecord) -> Message:
    version, epoch = struct.unpack(">hi", record.value)
    outcome = ("abort", "commit")[record.type]
    return {"Marker": outcome, "Versions": [record.version, version], "CoordinatorEpoch": epoch}


def _varint(number: int) -> bytes:
    encoded = bytearray()
    encode_varint(number, encoded.append)
    return bytes(encoded)


def _sized(data: bytes | None) -> bytes:
    return _varint(-1) if data is None else _varint(len(data)) + data
