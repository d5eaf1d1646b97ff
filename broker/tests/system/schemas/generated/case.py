"""What the generators of the three formats have in common."""

import random
import struct
from collections.abc import Callable
from dataclasses import dataclass, field

RECORDS = 8
# Some of these look like a value of another type, or like a key with a special meaning.
TEXTS = [
    "",
    "a",
    "YQ==",
    "NaN",
    "1.5",
    "2026-03-01",
    "A",
    "int",
    "@value",
    "@base64",
    'größe "<b>" \\ \n \0 \U0001f6a2',
]
FLOATS = [0.0, -0.0, 0.1, 7.0, 1e-45, 7.038531e-26, 3.4028235e38, float("inf"), float("-inf"), float("nan")]


@dataclass
class Record:
    stored: bytes
    # Whether the JSON that `consume` prints shows the value.
    is_shown: Callable[[object], bool]
    # Whether a deserializer gets the same value from the bytes that `produce` writes.
    is_same: Callable[[bytes], bool]


@dataclass
class Case:
    subject: str
    schema: str
    records: list[Record]
    flags: list[str] = field(default_factory=list)
    # Lines that the serializer refuses.
    invalid: list[str] = field(default_factory=list)


def integer(rng: random.Random, bits: int, signed: bool = True) -> int:
    low, high = (-(2 ** (bits - 1)), 2 ** (bits - 1) - 1) if signed else (0, 2**bits - 1)
    return rng.choice([0, 7, low, high, rng.randint(low, high)])


def single(rng: random.Random) -> float:
    """A number that a float of 32 bits holds exactly."""
    return narrow(rng.choice([*FLOATS, rng.uniform(-1e9, 1e9)]))


def double(rng: random.Random) -> float:
    return rng.choice([*FLOATS, 5e-324, 1.7976931348623157e308, rng.uniform(-1e9, 1e9)])


def narrow(number: float) -> float:
    return struct.unpack("f", struct.pack("f", number))[0]
