"""Measures the loads of a large deployment, beside a baseline program and Apache Kafka."""

import time
import traceback
from collections.abc import Collection
from contextlib import closing

from at_scale import fresh_records, producing, reading, volumes
from at_scale.clusters import Clusters, Options
from at_scale.comparison import Comparison

# The parts that need Kafka come last, so that it does not run beside the others. `active` leaves it with many logs.
PARTS = {
    "writes": volumes.writes,
    "budget": volumes.budget,
    "p99": volumes.p99,
    "first": reading.first_reads,
    "fresh": fresh_records.measure,
    "end": reading.at_the_end,
    "small": reading.small_batches,
    "acks": producing.acks_one,
    "active": producing.active_partitions,
}
HELP = "\n".join(
    [
        "the parts of --at-scale, in the order in which they run:",
        *(f"  {name:<12} {part.__doc__.splitlines()[0]}" for name, part in PARTS.items()),
        "",
        "The first three parts need root, and the others need Java and Maven. A part needs up to 20 GB of disk.",
        "Each part prints its table when it ends. If a part fails, the others still run, and the exit status is 1.",
        "For example: .ci/bench --at-scale 5 --baseline ../old/target/release --warm 20 --parts writes first",
    ]
)


def measure(options: Options, parts: Collection[str]) -> bool:
    """Prints a table for each part. Returns whether all rounds of all parts have succeeded."""
    failed = []
    with closing(Clusters(options)) as clusters:
        for name in PARTS:
            if name in parts and not _measure_part(name, clusters):
                failed.append(name)

    if failed:
        print(f"FAILED: {', '.join(failed)}")
    return not failed


def _measure_part(name: str, clusters: Clusters) -> bool:
    part = PARTS[name]
    comparison = Comparison(clusters.options.rounds)
    begin = time.monotonic()
    print(f"\n### {name}: {part.__doc__.splitlines()[0]}\n", flush=True)

    try:
        part(clusters, comparison)
    except Exception as error:  # The rounds so far and the other parts still count.
        traceback.print_exc()
        comparison.fail(repr(error))

    print(f"\n{comparison}\n\n<!-- {name} took {time.monotonic() - begin:.0f} s -->", flush=True)
    return not comparison.has_failed
