"""Measures jobs over HTTP beside the floor, PostgreSQL, Redis and NATS. job_peers/README.md has the method."""

import statistics
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack
from functools import partial
from pathlib import Path
from typing import NamedTuple

from job_peers import servers
from job_peers.clients import Sample, connected
from job_peers.loads import LOADS
from job_peers.servers import System
from paired.side import settle

Starter = Callable[..., AbstractContextManager[System]]


class Part(NamedTuple):
    """Systems that run at the same time. Each of `ours` accepts the keyword `program`."""

    ours: Mapping[str, Starter]
    peers: Mapping[str, Starter]
    loads: Sequence[str]


class Target(NamedTuple):
    """Our rate must be at least `ratio` times the other system's rate, or our CPU time at most that."""

    ours: str
    load: str
    phase: str
    figure: str
    other: str
    ratio: float


ONE_NODE = "Flotilla, one node"
THREE_BROKERS = "Flotilla, three brokers"
WITH_LOGIN = "Flotilla, TLS and a login"
SQS = "Flotilla, SQS"
SEPARATE = "Flotilla, as many requests as SQS"
FLOOR = "the floor"
REDIS = "Redis"
NATS_SYNCED = "NATS, synced"
BASELINE = ", baseline"

USUAL_LOADS = ("single", "many", "hundreds")
PARTS = {
    "one-node": Part(
        {ONE_NODE: partial(servers.flotilla, 1)},
        {FLOOR: servers.floor, REDIS: servers.redis, "PostgreSQL": servers.postgresql},
        USUAL_LOADS,
    ),
    "three-brokers": Part(
        {THREE_BROKERS: partial(servers.flotilla, 3)},
        {"NATS, not synced": partial(servers.nats, syncs=False), NATS_SYNCED: partial(servers.nats, syncs=True)},
        USUAL_LOADS,
    ),
    "login": Part({WITH_LOGIN: partial(servers.flotilla, 1, with_login=True)}, {}, USUAL_LOADS),
    "sqs": Part(
        {
            SQS: partial(servers.flotilla, 1, protocol="sqs"),
            SEPARATE: partial(servers.flotilla, 1, protocol="flotilla-separate"),
        },
        {},
        ("many", "tens"),
    ),
}
PHASES = ("send", "work")
# The same clients first send and finish this share of the jobs without being measured.
WARM_SHARE = 0.05
SQS_BATCH_MAX = 10
TARGETS = (
    *(Target(ONE_NODE, "hundreds", phase, "CPU", REDIS, 0.5) for phase in PHASES),
    Target(ONE_NODE, "single", "send", "rate", REDIS, 0.9),
    Target(ONE_NODE, "single", "work", "rate", REDIS, 0.8),
    Target(ONE_NODE, "many", "send", "rate", FLOOR, 0.9),
    Target(ONE_NODE, "many", "work", "rate", FLOOR, 0.8),
    Target(THREE_BROKERS, "many", "send", "rate", NATS_SYNCED, 2),
    Target(THREE_BROKERS, "many", "work", "rate", NATS_SYNCED, 2.5),
    *(Target(SQS, load, phase, "CPU", SEPARATE, 1.3) for load in ("many", "tens") for phase in PHASES),
)
FIGURES: dict[str, Callable[[Sample], float]] = {
    "rate": lambda sample: sample.rate,
    "CPU": lambda sample: sample.server_us,
    "clients": lambda sample: sample.client_us,
}

# The samples of all rounds, by system, and by load and phase.
Samples = dict[str, dict[tuple[str, str], list[Sample]]]


def measure(
    rounds: int,
    scale: float,
    parts: Collection[str],
    loads: Sequence[str] | None,
    baseline: str | None,
    with_peers: bool,
) -> str:
    """Returns tables of medians. The systems of a part take turns in each round."""
    samples: Samples = defaultdict(lambda: defaultdict(list))
    for part in (part for name, part in PARTS.items() if name in parts):
        with ExitStack() as stack:
            ours = {name: stack.enter_context(start()) for name, start in _with_baseline(part.ours, baseline)}
            peers = {name: stack.enter_context(start()) for name, start in part.peers.items() if with_peers}
            for turn in range(rounds):
                for load in loads or part.loads:
                    systems = ours | peers if LOADS[load].suits_peers else ours
                    if SQS not in systems or LOADS[load].suits_peers and LOADS[load].batch <= SQS_BATCH_MAX:
                        _take_turns(systems, load, turn, scale, samples)

    tables = [
        _figures(samples, "rate", "jobs per second", ",.0f"),
        _figures(samples, "CPU", "the servers' CPU for a job, in µs", ",.1f"),
        _figures(samples, "clients", "the clients' CPU for a job, in µs", ",.1f"),
        _targets(samples),
    ]
    if baseline:
        tables.append(_against_baseline(samples))
    return "\n\n".join(tables)


def _with_baseline(ours: Mapping[str, Starter], baseline: str | None) -> Iterator[tuple[str, Starter]]:
    for name, start in ours.items():
        yield name, start
        if baseline:
            yield name + BASELINE, partial(start, program=Path(baseline) / "flotilla")


def _take_turns(systems: dict[str, System], load: str, turn: int, scale: float, samples: Samples) -> None:
    """On each system, the clients fill new queues and then drain them."""
    shape = LOADS[load]
    for name, system in systems.items():
        with connected(system, f"jobs_{load}_{turn}", shape) as clients:
            for phase in PHASES:
                clients.run(phase, shape.jobs_per_queue(scale * WARM_SHARE))

            for phase in PHASES:
                settle(list(systems.values()))
                sample = clients.run(phase, shape.jobs_per_queue(scale))
                samples[name][load, phase].append(sample)

                figures = f"{sample.rate:,.0f} jobs/s, {sample.server_us:.1f} µs of the servers' CPU"
                print(f"<!-- {time.strftime('%X')} {name}: {load}, {phase}: {figures} -->", flush=True)


def _median(taken: Sequence[Sample], figure: str) -> float:
    return statistics.median(map(FIGURES[figure], taken))


def _figures(samples: Samples, figure: str, title: str, spec: str) -> str:
    columns = [
        (load, phase) for load in LOADS for phase in PHASES if any((load, phase) in it for it in samples.values())
    ]
    lines = [_line(title, *map(": ".join, columns)), "|---|" + "---:|" * len(columns)]
    for name, taken in samples.items():
        lines.append(_line(name, *(format(_median(taken[it], figure), spec) if it in taken else "" for it in columns)))
    return "\n".join(lines)


def _targets(samples: Samples) -> str:
    lines = [_line("", "load", "figure", "beside", "ratio", "target", "met"), "|---|---|---|---|---:|---:|---|"]
    for ours, load, phase, figure, other, limit in TARGETS:
        if not all((load, phase) in samples.get(name, {}) for name in (ours, other)):
            continue

        ratio = _median(samples[ours][load, phase], figure) / _median(samples[other][load, phase], figure)
        target, is_met = (
            (f"at least {limit}", ratio >= limit) if figure == "rate" else (f"at most {limit}", ratio <= limit)
        )
        lines.append(_line(ours, f"{load}: {phase}", figure, other, f"{ratio:.2f}", target, "yes" if is_met else "NO"))
    return "\n".join(lines)


def _against_baseline(samples: Samples) -> str:
    lines = [_line("against the baseline", "load", "rate", "the servers' CPU"), "|---|---|---:|---:|"]
    for name in (name for name in samples if name + BASELINE in samples):
        for column, taken in samples[name].items():
            before = samples[name + BASELINE][column]
            ratios = (_median(taken, figure) / _median(before, figure) for figure in ("rate", "CPU"))
            lines.append(_line(name, ": ".join(column), *(f"{ratio:.2f}" for ratio in ratios)))
    return "\n".join(lines)


def _line(*cells: str) -> str:
    return f"| {' | '.join(cells)} |"
