"""Finds where two recordings differ, and checks that against the list of known differences."""

import json
import tomllib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from .normalize import Rows
from .script import VERSIONS, Recording, matches

LIST = Path(__file__).with_name("differences.toml")
_ABSENT = "absent"


@dataclass(frozen=True)
class Known:
    """An entry of differences.toml."""

    kind: str
    request: str
    kafka: str
    flotilla: str
    reason: str
    lines: list[str]


def known() -> list[Known]:
    kinds = tomllib.loads(LIST.read_text(encoding="utf-8"))
    return [
        Known(kind=kind, **entry)
        for kind, entries in kinds.items()
        for entry in entries
    ]


def differences(kafka: Recording, ours: Recording) -> list[str]:
    """A line for each field that differs: "CASE | PATH.FIELD: KAFKA -> OURS"."""
    names = (name.removesuffix(" (second run)") for name in kafka | ours)
    lines = []
    for name in dict.fromkeys(name for name in names if name in kafka and name in ours):
        for run in (name, f"{name} (second run)"):
            lines += [
                f"{name} | {line}"
                for line in _of_case(
                    kafka.get(run, kafka[name]), ours.get(run, ours[name])
                )
            ]
    return list(dict.fromkeys(lines))


def unlisted(lines: list[str]) -> list[str]:
    patterns = [pattern for entry in known() for pattern in entry.lines]
    return [
        line
        for line in lines
        if not any(matches(pattern, line) for pattern in patterns)
    ]


def obsolete(lines: list[str]) -> list[str]:
    """The patterns of the list that match no difference."""
    patterns = (pattern for entry in known() for pattern in entry.lines)
    return [
        pattern
        for pattern in patterns
        if not any(matches(pattern, line) for line in lines)
    ]


def unrecorded(kafka: Recording, ours: Recording) -> list[str]:
    """The cases that only one of the recordings has."""
    return sorted(
        name
        for name in kafka.keys() ^ ours.keys()
        if not name.endswith(" (second run)")
    )


def uncovered(ours: Recording) -> list[str]:
    """The lowest and highest versions in our ApiVersions for which there is no case."""
    covered = {name.partition(":")[0] for name in ours}
    served = ours[f"ApiVersions v{VERSIONS['ApiVersions'][1]}: the served versions"]
    bounds = (
        f"{path.removeprefix('ApiKeys[').removesuffix(']')} v{row[bound]}"
        for path, row in served.items()
        if path.startswith("ApiKeys[")
        for bound in ("MinVersion", "MaxVersion")
    )
    return [bound for bound in dict.fromkeys(bounds) if bound not in covered]


def _of_case(kafka: Rows, ours: Rows) -> Iterator[str]:
    if "Connection" in kafka.get(".", {}) | ours.get(".", {}):
        if kafka != ours:
            yield f"connection: {_summary(kafka)} -> {_summary(ours)}"
        return
    for path in kafka | ours:
        if path in kafka and path in ours:
            for field in kafka[path] | ours[path]:
                one, other = (
                    json.dumps(rows[path][field]) if field in rows[path] else _ABSENT
                    for rows in (kafka, ours)
                )
                # An array with elements has rows of its own, which are reported.
                has_rows = any(
                    row.startswith(f"{path}.{field}[".lstrip("."))
                    for row in kafka | ours
                )
                if one != other and not (has_rows and {one, other} == {"[]", _ABSENT}):
                    yield f"{f'{path}.{field}'.lstrip('.')}: {one} -> {other}"
        elif not any(
            path.startswith(f"{above}.") for above in kafka.keys() ^ ours.keys()
        ):
            one, other = (
                json.dumps(rows[path]) if path in rows else _ABSENT
                for rows in (kafka, ours)
            )
            yield f"{path}: {one} -> {other}"


def _summary(rows: Rows) -> str:
    """Either "closed" or "silent", or the errors in the response."""
    errors = {row.get("ErrorCode", "NONE") for row in rows.values()} - {"NONE"}
    return rows.get(".", {}).get("Connection") or " ".join(sorted(errors)) or "NONE"
