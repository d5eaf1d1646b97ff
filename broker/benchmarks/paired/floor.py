"""The floor: three processes that replicate and sync a request, and do nothing else. See floor/main.rs."""

import functools
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import flow
from stage import Process, Stage, repository, run, target_directory
from until import until

from .side import WITHIN, Servers

MODES = ("overwrite", "overwrite-direct", "append", "append-direct")


@functools.cache
def program() -> Path:
    manifest, target = repository() / "broker/benchmarks/floor/Cargo.toml", target_directory() / "e2e/floor"
    build = ["cargo", "build", "--release", "--locked", "--manifest-path", manifest, "--target-dir", target]
    run(build, within=600, check=True)
    return target / "release/floor"


@contextmanager
def started(mode: str, wrapper: Sequence[str] = ()) -> Iterator[tuple[Servers, flow.Topic]]:
    """Starts the followers and then the leader. The topic has one partition."""
    with Stage("bench-floor") as stage:
        *followers, leader = (stage.port() for _ in range(3))
        for port in (*followers, leader):
            argv = [*wrapper, program(), port, stage.dir, mode, *(followers if port == leader else [])]
            _await_listening(stage.process(f"floor-{port}", argv).start())
        yield Servers("the floor", stage), flow.Topic("floor", lambda: {f"127.0.0.1:{leader}": [0]})


def least(measure: Callable[[Servers, flow.Topic], dict[str, float]], wrapper: Sequence[str] = ()) -> dict[str, float]:
    """Measures costs under each mode that the file system supports, and returns the least of each."""
    found: dict[str, float] = {}
    for mode in MODES:
        try:
            with started(mode, wrapper) as (servers, topic):
                costs = measure(servers, topic)
        except UnsupportedError:
            continue
        print(f"<!-- the floor, {mode}: {'; '.join(f'{cost:,.2f} {what}' for what, cost in costs.items())} -->")
        found = {what: min(cost, found.get(what, cost)) for what, cost in costs.items()}
    return found


class UnsupportedError(Exception):
    """The file system refuses direct I/O."""


def _await_listening(process: Process) -> None:
    until(f"{process.name} listens", lambda: "\nlistening" in process.log_since() or not process.alive, WITHIN, 0.005)
    if not process.alive:
        raise (UnsupportedError if "InvalidInput" in process.log_since() else RuntimeError)(process.log_since())
