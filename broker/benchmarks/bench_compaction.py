"""Measures compaction beside Apache Kafka. Both run on this machine and this disk, each with three brokers.

Where time is measured, they take turns. Such a log is filled under the policy `delete` and then switched, so that both
cleaners get the same input, and each side's own report of its passes gives the time. In Kafka every replica cleans its
own copy, and they share this machine's cores; the row with one replica compares one cleaner with one cleaner.
"""

import itertools
import random
import statistics
import time
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from aiokafka.record.default_records import DefaultRecordBatchBuilder

import compacted
import flow
from beside_kafka import spread
from cleaners import WITHIN, Cleaner, Flotilla, Kafka, Log, Watch
from paired import loads, side
from stage import Stage
from until import until

PARTS = ("traffic", "cleaners")
MIB = 1 << 20
BATCH_RECORDS, VALUE_BYTES = 500, 100
ALL = (1, 2, 3)
COMPACT = {"cleanup.policy": "compact"}
# All batches but a closing one are older than this `segment.ms`. So that one begins a new segment in Kafka, which never
# cleans its newest one.
EAGER = {"segment.ms": "1000", "min.cleanable.dirty.ratio": "0.01"}
TIMESTAMP = int(time.time() * 1000) - 3_600_000
UNTHROTTLED = ("--cleaner-rate", "0")
SLICE_SECONDS, BASELINE_SLICES = 0.2, 20

# Maps the name of a row to a value.
Figures = dict[str, float]


@dataclass(frozen=True)
class Input:
    """The batches of a log."""

    keys: int
    batches: Sequence[bytes]

    def __str__(self) -> str:
        return f"{len(self.batches) * BATCH_RECORDS:,} records of {self.keys:,} keys"

    @property
    def live_bytes(self) -> float:
        return self.keys * len(self.batches[0]) / BATCH_RECORDS


def measure(rounds: int, scale: float, parts: Collection[str]) -> str:
    """Returns a table of medians for each part, with the minimum and the maximum in brackets."""
    tables = {"traffic": _measure_traffic, "cleaners": _compare_cleaners}
    return "\n\n".join(tables[part](rounds, scale) for part in parts)


def _scaled(scale: float, count: int) -> int:
    return max(1, round(count * scale / BATCH_RECORDS)) * BATCH_RECORDS


def _settling_seconds(scale: float) -> float:
    """Long enough for several passes of a cleaner."""
    return max(25, 75 * min(scale, 1))


def _measure_traffic(rounds: int, scale: float) -> str:
    with Stage("bench") as stage:
        ours = Flotilla(stage)
        measured = [_traffic(ours, _scaled(scale, 500_000), _settling_seconds(scale)) for _ in range(rounds)]

    rows = [f"| {what} | {spread([figures[what] for figures in measured])} |" for what in measured[0]]
    return "\n".join(["| | Flotilla |", "|---|---|", *rows])


def _compare_cleaners(rounds: int, scale: float) -> str:
    scaled = partial(_scaled, scale)
    updates = _updates(scaled(100_000), scaled(10_000_000))
    tables = [_table(keys, keys // 4, value_bytes=10) for keys in (scaled(1_000_000), scaled(10_000_000))]
    busy = _table(scaled(2_000_000), scaled(1_000_000))
    with Stage("bench-kafka") as theirs, Stage("bench") as stage:
        ours, kafka = Flotilla(stage), Kafka(theirs)
        measured: dict[Cleaner, dict[str, list[float]]] = {ours: {}, kafka: {}}

        def record(cleaner: Cleaner, figures: Figures) -> None:
            for what, value in figures.items():
                measured[cleaner].setdefault(what, []).append(value)
                print(f"<!-- {time.strftime('%X')} {cleaner.name}, {what}: {value:,.2f} -->", flush=True)

        for number in range(rounds):
            both = [kafka, ours] if number % 2 else [ours, kafka]
            # This comes first, because it also makes Java compile Kafka's cleaner.
            logs = {cleaner: _filled(cleaner, ALL, COMPACT, updates) for cleaner in both}
            time.sleep(_settling_seconds(scale))
            for cleaner, figures in _left(logs, updates).items():
                record(cleaner, figures)
            for cleaner in both:
                record(cleaner, _producers(cleaner, both, busy))
            for replicas, cleaner in itertools.product((ALL, ALL[:1]), both):
                record(cleaner, _rate(cleaner, both, replicas, updates))
            for cleaner in both:
                record(cleaner, _growth(cleaner, both, tables))
            ours.restart(())
    lines = ["| | Flotilla | Kafka | ratio |", "|---|---|---|---|"]
    for what, values in measured[ours].items():
        other = measured[kafka].get(what)
        ratio = f"{statistics.median(values) / statistics.median(other):.2f}" if other else ""
        lines.append(f"| {what} | {spread(values)} | {spread(other) if other else ''} | {ratio} |")
    return "\n".join(lines)


def _left(logs: dict[Cleaner, Log], updates: Input) -> dict[Cleaner, Figures]:
    """What is left of logs that were compacted as they were written, and have been idle since."""
    figures: dict[Cleaner, Figures] = {cleaner: {} for cleaner in logs}

    def count(cleaner: Cleaner, log: Log, settings: str) -> None:
        found = compacted.messages(cleaner.side.bootstrap, log.topic.name)
        name = f"{updates}, {updates.live_bytes / MIB:,.1f} MiB live, {settings}"
        figures[cleaner][f"{name}: records per key"] = len(found) / len({message.key() for message in found})
        figures[cleaner][f"{name}: MiB on disk"] = log.disk_bytes() / MIB

    for cleaner, log in logs.items():
        count(cleaner, log, "default settings")
        cleaner.alter(log, {"max.compaction.lag.ms": "1000"})
        _send(log, [_closing_batch()], 1)
    for cleaner, log in logs.items():
        until(f"{cleaner.name} has cleaned all", lambda: cleaner.is_clean(log), WITHIN, every=0.25)  # noqa: B023
    time.sleep(3)  # Both delete files a moment after a pass.
    for cleaner, log in logs.items():
        count(cleaner, log, "after `max.compaction.lag.ms=1000`")
        cleaner.delete(log)
    return figures


def _traffic(ours: Flotilla, keys: int, seconds: float) -> Figures:
    """Updates tables at a steady pace. Each replica gets the produced bytes, and those that the cleaner writes.

    Kafka replicates only the produced bytes. The pace is so slow that the settings decide when a pass is due, and not
    the few seconds for which the cleaner leaves new records alone.
    """
    cases = {
        "steady keys, default settings": (4.5, {}),
        "a table that hardly changes, default settings": (0.45, {}),
        "the same with `min.cleanable.dirty.ratio=0.01` and `segment.ms=1000`": (0.45, EAGER),
        "the same with `max.compaction.lag.ms=10000`": (0.45, {"max.compaction.lag.ms": "10000"}),
    }
    # The first pass runs only if it saves something.
    table = _table(keys, keys // 4)
    # They are built only once. Timestamps ahead of the clock keep them from being overdue when they arrive.
    changes = list(_batches(random.Random(1).choices(range(keys), k=5 * keys), VALUE_BYTES, _minutes_ahead(10)))
    orders = itertools.cycle([(2, 3, 1), (3, 1, 2)])
    logs = {name: _filled(ours, next(orders), EAGER, table) for name in cases}
    for log in logs.values():
        ours.alter(log, COMPACT)
    for name, log in logs.items():
        until("the table is clean", lambda: ours.is_clean(log), WITHIN, every=0.25)  # noqa: B023
        ours.alter(log, {"segment.ms": "604800000", "min.cleanable.dirty.ratio": "0.5", **cases[name][1]})
    before = {name: (log.bytes, ours.state(log)) for name, log in logs.items()}
    begin, steps = time.monotonic(), round(seconds * 4)
    for step in range(steps):
        for name, log in logs.items():
            first, end = (round(cases[name][0] * keys / BATCH_RECORDS * nth / steps) for nth in (step, step + 1))
            _send(log, changes[first:end])
        time.sleep(max(0, begin + (step + 1) / 4 - time.monotonic()))
    figures = {}
    for name, log in logs.items():
        state = until("no pass runs", lambda: not (it := ours.state(log))["is-running"] and it, WITHIN)  # noqa: B023
        size, old = before[name]
        # The produced bytes that no pass has covered yet have not had their cost.
        covered = log.bytes - size - state["dirty-bytes"]
        written, passes = (state[what] - old[what] for what in ("written-bytes", "passes"))
        title = f"{name}, {cases[name][0]:g} updates for each of {keys:,} keys in {seconds:g} s"
        figures[f"{title}: replicated bytes per produced byte"] = 1 + (written / covered if passes else 0)
        figures[f"{title}: passes"] = passes
    for log in logs.values():
        ours.delete(log)
    return figures


def _producers(cleaner: Cleaner, both: list[Cleaner], table: Input) -> Figures:
    """A producer for each broker sends a batch at a time to another topic: before, during and after a pass."""
    log, other, batch = _waiting(cleaner, ALL, table), cleaner.side.create_topic(len(ALL)), loads.batch(16)
    slices: list[tuple[float, flow.Load]] = []

    def produce(count: int) -> None:
        for _ in range(count):
            done = flow.write_singly(other, batch, SLICE_SECONDS)
            slices.append((time.time() - done.seconds / 2, done))

    until("the producers are warm", lambda: flow.write_singly(other, batch, 3), WITHIN, ignoring=flow.Refused)
    side.settle([it.side for it in both])
    produce(BASELINE_SLICES)
    watch = Watch(cleaner, log)
    cleaner.alter(log, COMPACT)
    until("the pass ends", lambda: produce(5) or watch.is_done(), WITHIN, every=0)
    watch.wait()
    produce(BASELINE_SLICES)
    cleaner.delete(log)
    cleaner.side.delete_topic(other, sum(done.records for _, done in slices) * loads.RECORD_BYTES)

    def distance(moment: float) -> float:
        """Seconds to the nearest pass. It is negative within one."""
        return min(max(it.end - it.seconds - moment, moment - it.end) for it in watch.passes)

    figures = {f"a pass over {table} beside producers, default throttle: s": watch.leader_seconds}
    during = [done for moment, done in slices if distance(moment) < 0]
    without = [done for moment, done in slices if distance(moment) > SLICE_SECONDS]
    for what, measure in (("records/s", _records_per_second), ("p99 in ms", _p99_ms)) if during else ():
        figures[f"producers without a pass: {what}"] = measure(without)
        figures[f"producers during the pass: {what}"] = measure(during)
        figures[f"producers, during the pass over without: {what}"] = measure(during) / measure(without)
    return figures


def _records_per_second(slices: list[flow.Load]) -> float:
    return sum(done.records for done in slices) / sum(done.seconds for done in slices)


def _p99_ms(slices: list[flow.Load]) -> float:
    return statistics.quantiles((latency for done in slices for latency in done.latencies), n=100)[-1] * 1000


def _rate(cleaner: Cleaner, both: list[Cleaner], replicas: Sequence[int], updates: Input) -> Figures:
    size = sum(map(len, updates.batches))
    seconds, _ = _unthrottled(cleaner, both, replicas, updates)
    name = f"unthrottled, {updates}, {len(replicas)} replica{'s' * (len(replicas) > 1)}"
    return {f"{name}: MiB/s of the log": size / MIB / seconds} if seconds else {}


def _growth(cleaner: Cleaner, both: list[Cleaner], tables: list[Input]) -> Figures:
    """Kafka gets no row for memory, because its heap and its map have a fixed size."""
    figures, times = {}, []
    for table in tables:
        seconds, memory = _unthrottled(cleaner, both, ALL, table)
        times.append(seconds)
        figures[f"unthrottled, {table}, 10-byte values: s"] = seconds
        if memory is not None:
            figures[f"unthrottled, {table}, 10-byte values: MiB more of the leader's peak RSS"] = memory / MIB
    if times[0]:
        figures[f"the time for {tables[1].keys:,} keys over that for {tables[0].keys:,}"] = times[1] / times[0]
    return figures


def _unthrottled(
    cleaner: Cleaner, both: list[Cleaner], replicas: Sequence[int], records: Input
) -> tuple[float, int | None]:
    """Returns the seconds of the leader's cleaner and, for Flotilla, by how many bytes its process grew."""
    log, leader = _waiting(cleaner, replicas, records), None
    if isinstance(cleaner, Flotilla):
        # A new process has no freed memory that the cleaner could use unseen.
        cleaner.restart(UNTHROTTLED, log)
        leader = cleaner.cluster.brokers[replicas[0]]
    side.settle([it.side for it in both])
    if leader:
        Path(f"/proc/{leader.pid}/clear_refs").write_text("5")  # Resets the peak.
        before = leader.status("VmRSS")
    watch = Watch(cleaner, log)
    cleaner.alter(log, COMPACT)
    watch.wait()
    memory = (leader.status("VmHWM") - before) * 1024 if leader else None
    cleaner.delete(log)
    return watch.leader_seconds, memory


def _waiting(cleaner: Cleaner, replicas: Sequence[int], records: Input) -> Log:
    """A log that the cleaner takes whole once its policy is `compact`."""
    log = _filled(cleaner, replicas, EAGER, records)
    _send(log, [_closing_batch()], 1)
    return log


def _filled(cleaner: Cleaner, replicas: Sequence[int], configs: dict[str, str], records: Input) -> Log:
    log = cleaner.create(replicas, configs)
    _send(log, records.batches)
    return log


def _send(log: Log, batches: Sequence[bytes], records_each: int = BATCH_RECORDS) -> None:
    """A new partition may refuse the first batch. A later error ends the benchmark, because the input would differ."""
    rest = batches
    if not log.records:
        until("it takes a batch", lambda: flow.write_each(log.topic, batches[:1]), WITHIN, ignoring=flow.Refused)
        rest = batches[1:]
    if rest:
        flow.write_each(log.topic, rest)
    log.records += len(batches) * records_each
    log.bytes += sum(map(len, batches))


def _updates(keys: int, count: int) -> Input:
    """Updates of random keys. The first two million are repeated, which saves time and memory."""
    luck = random.Random(keys)
    batches = list(_batches(luck.choices(range(keys), k=min(count, 2_000_000)), VALUE_BYTES))
    return Input(keys, list(itertools.islice(itertools.cycle(batches), count // BATCH_RECORDS)))


def _table(keys: int, updates: int, value_bytes: int = VALUE_BYTES) -> Input:
    """Each key once, and then updates of random ones, so that the cleaner must rewrite every batch."""
    numbers = itertools.chain(range(keys), random.Random(0).choices(range(keys), k=updates))
    return Input(keys, list(_batches(numbers, value_bytes)))


def _batches(keys: Iterable[int], value_bytes: int, timestamp: int = TIMESTAMP) -> Iterator[bytes]:
    """Whole batches. Keys that do not fill the last one are left out."""
    value, rest = random.Random(0).randbytes(value_bytes), iter(keys)
    while len(some := list(itertools.islice(rest, BATCH_RECORDS))) == BATCH_RECORDS:
        yield _batch(some, value, timestamp)


def _closing_batch() -> bytes:
    return _batch([0], b"closing", _minutes_ahead(0))


def _minutes_ahead(minutes: int) -> int:
    return int(time.time() * 1000) + minutes * compacted.MINUTE_MS


def _batch(keys: list[int], value: bytes, timestamp: int) -> bytes:
    builder = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, MIB)
    for offset, key in enumerate(keys):
        builder.append(offset, timestamp, b"%010d" % key, value, [])
    return bytes(builder.build())
