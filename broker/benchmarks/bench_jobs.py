"""Measures single jobs beside PostgreSQL, Redis and NATS JetStream. job_peers/README.md has the method."""

import statistics
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractContextManager, ExitStack
from functools import partial
from pathlib import Path
from typing import NamedTuple

from job_peers import servers
from job_peers.clients import Sample, connected
from job_peers.servers import System
from paired.side import settle


class Load(NamedTuple):
    clients: int
    phase: str


class Target(NamedTuple):
    """The least ratio of our rate to the peer's rate."""

    ours: str
    load: str
    peer: str
    ratio: float


ONE_NODE = "Flotilla, one node"
THREE_BROKERS = "Flotilla, three brokers"
POSTGRESQL = "PostgreSQL"
REDIS = "Redis"
NATS = "NATS, not synced"
NATS_SYNCED = "NATS, synced"

PARTS = ("one-node", "three-brokers")
# The number of jobs for each number of clients.
JOBS = {50: 20_000, 1: 2_000}
# The same clients first send and finish this share of the jobs without being measured.
WARM_SHARE = 0.05
LOADS = {
    "50 senders": Load(50, "send"),
    "50 workers": Load(50, "work"),
    "1 sender": Load(1, "send"),
    "1 worker": Load(1, "work"),
}
TARGETS = (
    Target(ONE_NODE, "50 workers", REDIS, 0.5),
    Target(ONE_NODE, "1 sender", POSTGRESQL, 0.8),
    Target(ONE_NODE, "1 worker", POSTGRESQL, 0.8),
    Target(THREE_BROKERS, "50 senders", NATS, 1.0),
    Target(THREE_BROKERS, "50 workers", NATS, 1.3),
)

Starter = Callable[[], AbstractContextManager[System]]
# The samples of all rounds, by system and load.
Samples = dict[str, dict[Load, list[Sample]]]


def measure(rounds: int, scale: float, parts: Collection[str], baseline: str | None, with_peers: bool) -> str:
    """Returns tables of medians. The systems of a part run at the same time, and take turns in each round."""
    samples: Samples = defaultdict(lambda: defaultdict(list))
    for part in (part for part in PARTS if part in parts):
        with ExitStack() as stack:
            systems = {name: stack.enter_context(start()) for name, start in _systems(part, baseline, with_peers)}
            for turn in range(rounds):
                for clients, jobs in JOBS.items():
                    _take_turns(systems, f"jobs_{turn}_{clients}", clients, max(clients, round(jobs * scale)), samples)

    tables = [
        _figures(samples, "jobs per second", lambda sample: sample.rate),
        _figures(samples, "the servers' CPU for a job, in µs", lambda sample: sample.server_us),
        _figures(samples, "the clients' CPU for a job, in µs", lambda sample: sample.client_us),
    ]
    if with_peers:
        tables.append(_targets(samples))
    return "\n\n".join(tables)


def _systems(part: str, baseline: str | None, with_peers: bool) -> Iterator[tuple[str, Starter]]:
    if part == "one-node":
        ours, count = ONE_NODE, 1
        peers = {POSTGRESQL: servers.postgresql, REDIS: servers.redis}
    else:
        ours, count = THREE_BROKERS, 3
        peers = {NATS: partial(servers.nats, syncs=False), NATS_SYNCED: partial(servers.nats, syncs=True)}

    yield ours, partial(servers.flotilla, count)
    if baseline:
        yield f"{ours}, baseline", partial(servers.flotilla, count, Path(baseline) / "flotilla")
    if with_peers:
        yield from peers.items()


def _take_turns(systems: dict[str, System], queue: str, count: int, jobs: int, samples: Samples) -> None:
    """On each system, `count` clients fill a new queue and then drain it."""
    for name, system in systems.items():
        with connected(system, queue, count) as clients:
            for phase in ("send", "work"):
                clients.run(phase, max(count, round(jobs * WARM_SHARE)))

            for phase in ("send", "work"):
                settle(list(systems.values()))
                sample = clients.run(phase, jobs)
                samples[name][Load(count, phase)].append(sample)

                figures = f"{sample.rate:,.0f} jobs/s, {sample.server_us:.0f} µs of the servers' CPU"
                print(f"<!-- {time.strftime('%X')} {name}: {count} x {phase}: {figures} -->", flush=True)


def _figures(samples: Samples, title: str, figure: Callable[[Sample], float]) -> str:
    lines = [_line(title, *LOADS), "|---|" + "---:|" * len(LOADS)]
    for name, taken in samples.items():
        medians = (statistics.median(map(figure, taken[load])) for load in LOADS.values())
        lines.append(_line(name, *(f"{median:,.0f}" for median in medians)))
    return "\n".join(lines)


def _targets(samples: Samples) -> str:
    def rate(name: str, load: str) -> float:
        return statistics.median(sample.rate for sample in samples[name][LOADS[load]])

    lines = [_line("", "load", "beside", "ratio", "target", "met"), "|---|---|---|---:|---:|---|"]
    for ours, load, peer, least in (target for target in TARGETS if target.ours in samples):
        ratio = rate(ours, load) / rate(peer, load)
        lines.append(_line(ours, load, peer, f"{ratio:.2f}", f"{least:.1f}", "yes" if ratio >= least else "NO"))
    return "\n".join(lines)


def _line(*cells: str) -> str:
    return f"| {' | '.join(cells)} |"
