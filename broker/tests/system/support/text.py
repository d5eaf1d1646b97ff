"""Numbered lines of a real text, from a file that every Debian has.

A line is "PRODUCER NUMBER TEXT". Each producer counts from 1, so no two lines are equal.
"""

from pathlib import Path

SOURCES = [
    "/usr/share/common-licenses/GPL-3",
    "/usr/share/common-licenses/Apache-2.0",
    "/var/lib/dpkg/status",
]


def source():
    """The lines of the first source that exists, without empty lines."""
    for path in map(Path, SOURCES):
        if path.exists():
            return [
                line
                for line in path.read_text(encoding="utf-8", errors="replace").splitlines()
                if line.strip()
            ]
    raise FileNotFoundError(f"none of these files exists: {', '.join(SOURCES)}")


def numbered(producer, count):
    """Returns `count` lines of one producer."""
    words = source()
    return [f"{producer} {number:07d} {words[number % len(words)]}" for number in range(1, count + 1)]


def producer_and_number(line):
    """Returns the producer and the number in a line."""
    producer, number, _ = line.split(" ", 2)
    return producer, int(number)
