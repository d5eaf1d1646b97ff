"""Generates docs/reference/kafka-differences.md from the list of known differences."""

from stage import repository

from .compare import known

FILE = repository() / "docs/reference/kafka-differences.md"
_INTRODUCTION = """\
<!-- Do not edit: `.ci/differential page` writes this page from broker/tests/system/differential/differences.toml. -->

# Differences from Apache Kafka

A test sends the same requests to Apache Kafka 4.4 and to Flotilla: [every API that we serve](kafka-apis.md), in its
lowest and its highest version, with null, empty, negative, unknown and repeated values. The tables list every
difference in those responses.

Both clusters have one broker. The test does not compare the wording of error messages, the order of named elements, or
the exact value of ids, epochs and free disk space. What differs only in large or failing clusters is in
[limits](limits.md), [known limitations](limitations.md) and
[consumer groups](consumer-groups.md#where-we-differ-from-kafka).
"""
_UNTESTED = """
## Beyond the test

| what | Kafka | Flotilla |
|---|---|---|
| a consumer with `client.rack` | reads from a follower only if the brokers have a `replica.selector.class` | \
[reads from a follower](../operate/deploy.md#fetch-from-followers) in its rack without a further setting |
| the cluster id | a UUID in 22 characters | 32 hexadecimal digits |
| ShareFetch with a limit of 0 bytes | returns no batch | returns one |
| the epoch of a share group right after a member has left | is higher | may be unchanged |
| a new pattern in a group of the consumer protocol | assigns the named topics first | assigns them together with \
those that match |
| JoinGroup with empty metadata, to a group of the consumer protocol | first says MEMBER_ID_REQUIRED | refuses it \
without a member id |
| when a producer counts as idle | by the timestamps of its records | by the leader's clock, so a producer of old \
records does not expire early |
| the next batch of a producer that has expired | is accepted with any sequence | is accepted at once if a broker \
[remembers](limitations.md#recreating-a-topic) the producer's last sequence, and else at the fourth attempt |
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
    ) + _UNTESTED
