"""Generates docs/reference/kafka-differences.md from the list of known differences."""

from stage import repository

from .compare import known

FILE = repository() / "docs/reference/kafka-differences.md"
_INTRODUCTION = """\
<!-- Do not edit: `.ci/differential page` generates this page from .ci/e2e.d/differential/differences.toml. -->

# Differences from Apache Kafka

A test sends the same requests to Apache Kafka 4.4 and to Flotilla: [every API that we serve](kafka-apis.md), in its
lowest and its highest version, with null, empty, negative, unknown and repeated values. This page lists every
difference in the responses. The test fails if it finds another one, or if one of these is gone.

Both clusters have one broker. The test does not compare the wording of error messages, the order of named elements, or
the exact value of ids, epochs and free disk space. What differs only in large or failing clusters is in
[limits](limits.md), [known limitations](../operate/limitations.md) and
[consumer groups](../consumer-groups.md#where-we-differ-from-kafka).
"""
_HEADINGS = {
    "missing": "Features that Flotilla does not have",
    "stricter": "Where Flotilla is stricter",
    "harmless": "Where programs are not affected",
}


def text() -> str:
    rows: dict[str, str] = dict.fromkeys(_HEADINGS, "")
    for entry in known():
        cells = (
            " ".join(cell.split())
            for cell in (entry.request, entry.kafka, entry.flotilla, entry.reason)
        )
        rows[entry.kind] += f"| {' | '.join(cells)} |\n"
    head = "| request | Kafka | Flotilla | reason |\n|---|---|---|---|\n"
    return _INTRODUCTION + "".join(
        f"\n## {heading}\n\n{head}{rows[kind]}" for kind, heading in _HEADINGS.items()
    )
