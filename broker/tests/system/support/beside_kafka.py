"""Compares the queue with Apache Kafka and with the floor. All take turns on this machine and this disk.

Kafka has three brokers with its default settings, with which it never syncs a record, except that it removes deleted topics
at once. Our brokers acknowledge a record when two of three have synced it. Each side starts once, and works under each load
until its CPU per record stops falling, since Java compiles what runs often.
"""

import statistics
from collections.abc import Collection

from paired import counts, floor, loads, side, warmup
from stage import Stage

PARTS = ("single", "large", "small")
PARTITIONS = 16
# Our brokers compile nothing, and need only their connections and first files.
OUR_WARM_UP_SECONDS = 2
COUNTED_SECONDS = 1


def measure(seconds, rounds, warm, parts, with_kafka=True, baseline=None):
    """Returns a table of medians, with the least and the most in brackets. A run that fails is left out, and counted."""
    floor.program()
    with Stage("bench-kafka") as theirs, Stage("bench") as stage, Stage("bench-baseline") as earlier:
        others = [side.kafka(theirs)] if with_kafka else []
        builds = [side.flotilla("Flotilla", stage)]
        if baseline:
            builds.append(side.flotilla("baseline", earlier, baseline))
        sides = [*builds, *others]
        notes, measured = [], {name: {} for name in (*(one.name for one in builds), "the floor", "Kafka")}

        def record(name, load, figures):
            shown = "; ".join(f"{value:,.2f} {what}" for what, value in figures.items())
            print(f"<!-- {name}, {load.name}: {shown} -->", flush=True)
            for what, value in figures.items():
                measured[name].setdefault(f"{load.name}: {what}", []).append(value)

        # The rounds of a load follow its warm-up at once, because another load makes Java compile again.
        for turns in zip(*(_loads(one, parts) for one in sides)):
            ours = turns[0]
            for load in turns[: len(builds)]:
                load.sample(OUR_WARM_UP_SECONDS)
            for load in turns[len(builds) :]:
                warmup.warm_up(load, warm, notes)
            for number in range(1, rounds + 1):
                for load in turns if number % 2 else turns[::-1]:
                    try:
                        record(load.side.name, load, _figures(load, sides, seconds, notes))
                    except Exception as error:  # The other rounds still count.
                        notes.append(f"FAILED: round {number}, {load}: {error!r}")
                        print("<!--", notes[-1], *load.side.stage.logs(), "-->", sep="\n", flush=True)
                if ours.floor_figures:
                    side.settle(sides)
                    record("the floor", ours, _floor_figures(ours, seconds / len(floor.MODES)))
            if isinstance(ours, loads.ProduceSingly):
                for load in turns:
                    record(load.side.name, load, counts.per_record(load.side, lambda: load.records(COUNTED_SECONDS)))
                record("the floor", ours, _floor_counts(ours))
        for one in sides:
            measured[one.name]["the most memory of a server: MB"] = [one.peak_memory_bytes() / 1e6]
    return "\n\n".join([_table(measured), *notes])


def _loads(one: side.Side, parts: Collection[str]) -> list[loads.Load]:
    by_part: dict[str, loads.Load] = {
        "single": loads.ProduceSingly(one),
        "large": loads.Produce(one, PARTITIONS, loads.batch(loads.LARGE)),
        "small": loads.ManyProducers(one),
    }
    return [by_part[part] for part in parts]


def _figures(load, sides, seconds, notes):
    """Runs a load once, and notes if the idle side was busy meanwhile."""
    load.prepare()
    side.settle(sides)
    idle = [one for one in sides if one is not load.side]
    before = sum(one.cpu_seconds() for one in idle)
    sample = load.sample(seconds)
    disturbance = (sum(one.cpu_seconds() for one in idle) - before) / seconds
    if disturbance > side.IDLE_SHARE:
        notes.append(f"Disturbed: {load}: the idle side used {disturbance:.0%} of a core.")
    load.release()
    return load.report(sample)


def _floor_figures(load, seconds):
    def costs(servers, topic):
        load.run_floor(topic, seconds / 10)
        figures = load.report(loads.timed(servers, lambda: load.run_floor(topic, seconds)))
        return {what: figures[what] for what in load.floor_figures}

    return floor.least(costs)


def _floor_counts(load):
    def costs(servers, topic):
        return counts.per_record(servers, lambda: load.run_floor(topic, COUNTED_SECONDS / len(floor.MODES)).records)

    return floor.least(costs)


def _table(measured):
    ours, *others = measured.values()
    first, *names = measured
    lines = [f"| | {first} |" + "".join(f" {name} | ratio |" for name in names), "|" + "---|---|" * len(measured)]
    for what, values in ours.items():
        cells = [what, spread(values)]
        for theirs in (other.get(what) for other in others):
            middle = statistics.median(theirs or [0])
            cells += [spread(theirs) if theirs else "", f"{statistics.median(values) / middle:.2f}" if middle >= 0.01 else ""]
        lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines)


def spread(values):
    digits = 0 if min(values) >= 100 else 2
    middle, least, most = (f"{value:,.{digits}f}" for value in (statistics.median(values), min(values), max(values)))
    return f"{middle} [{least}, {most}]" if len(values) > 1 else middle
