"""Damages the files of a stopped node, and reads what Flotilla reports as lost."""

import re
from collections.abc import Iterable
from pathlib import Path

from system.harness.node import Node

BLOCK = 4096


def segments(data: Path, role: str = "broker") -> list[Path]:
    return sorted(data.glob(f"{role}/groups/*/*.seg"))


def journal(data: Path) -> list[Path]:
    return sorted(data.glob("broker/journal/*"))


def locate(files: Iterable[Path], text: bytes) -> tuple[Path, int]:
    """The last file that contains the text, and the text's first position in that file."""
    for file in sorted(files, reverse=True):
        if (position := file.read_bytes().find(text)) >= 0:
            return file, position
    raise AssertionError(f"no file contains {text!r}")


def flip_bit(file: Path, position: int) -> None:
    _overwrite(file, position, bytes([file.read_bytes()[position] ^ 1]))


def destroy_block(file: Path, position: int) -> None:
    _overwrite(file, position - position % BLOCK, b"\xa5" * BLOCK)


def reported_offsets(output: str, partition: str) -> list[int]:
    """All offsets in the ranges that the output lists for a partition such as `orders/0`."""
    lines = "\n".join(line for line in output.splitlines() if partition in line)
    ranges = re.findall(r"offsets (\d+) to (\d+)", lines)
    return sorted({offset for first, last in ranges for offset in range(int(first), int(last) + 1)})


def _overwrite(file: Path, position: int, content: bytes) -> None:
    with open(file, "r+b") as opened:
        opened.seek(position)
        opened.write(content)


def stop_with_empty_journal(node: Node) -> None:
    """Small batches may exist only in the journal, until a start moves them to their segments."""
    node.restart()
    node.stop()
