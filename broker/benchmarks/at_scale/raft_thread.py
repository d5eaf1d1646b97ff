"""The time that a batch takes on the one thread of a broker that runs Raft."""

import functools
import re
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from paired import loads
from paired.side import Side
from stage import binary, run

from .clusters import BASELINE, BROKERS, OURS, Clusters, broker
from .comparison import Comparison, Figures
from .sweep import Shape, Sweeping

WITHOUT_IO_THREADS = "io-threads 0"
BUSY_METRIC = "flotilla_node_busy_seconds_total"
NODE_CPU = "µs of the node thread's CPU for a batch"
BUSY = "busy µs for a batch"
METHOD = (
    f"The node thread's CPU comes from /proc, and omits the turns that other threads run. The busy time is"
    f" `{BUSY_METRIC}`: it includes those turns, and also the time in which a turn waits for a core. Both are the"
    " mean of three brokers. All CPU is the sum of all servers."
)


def measure(clusters: Clusters, comparison: Comparison) -> None:
    """the time on the Raft thread for a batch, and all CPU, with two I/O threads"""
    comparison.notes.append(METHOD)
    if _has_io_threads():
        comparison.notes.append(f"{OURS} runs with `io-threads` 2. `{WITHOUT_IO_THREADS}` is the same program.")
    else:
        comparison.notes.append(f"{OURS} has no setting `io-threads`, and runs with its defaults.")

    with _sides(clusters, is_encrypted=True) as sides:
        large = [loads.Produce(one, 16, loads.batch(loads.LARGE)) for one in sides]
        _compare("TLS, 512 KiB", large, clusters, comparison)
        for load in large:
            load.release()

        medium = [Sweeping(one, 100, loads.batch(16), Shape(1, in_flight=32)) for one in sides]
        _compare("TLS, 16 KiB", medium, clusters, comparison)

    with _sides(clusters, is_encrypted=False) as sides:
        _compare("one record with keys", [loads.ManyProducers(one) for one in sides], clusters, comparison)


@functools.cache
def _has_io_threads() -> bool:
    return "--io-threads" in run([binary("flotilla"), "serve", "--help"], check=True).stdout


@contextmanager
def _sides(clusters: Clusters, is_encrypted: bool) -> Iterator[list[Side]]:
    variables: dict[str, dict[str, str]] = {OURS: {}}
    if clusters.options.baseline:
        variables[BASELINE] = {}
    if _has_io_threads():
        variables[OURS] = {"FLOTILLA_IO_THREADS": "2"}
        variables[WITHOUT_IO_THREADS] = {"FLOTILLA_IO_THREADS": "0"}

    with ExitStack() as stack:
        yield [stack.enter_context(clusters.one(name, env, is_encrypted)) for name, env in variables.items()]


def _compare(title: str, each: list[loads.Load], clusters: Clusters, comparison: Comparison) -> None:
    clusters.warm_up(each, comparison.notes)
    comparison.take_turns(title, each, lambda load: _figures(load, clusters.options.seconds))
    _relate_to_baseline(title, comparison)


def _relate_to_baseline(title: str, comparison: Comparison) -> None:
    """The baseline lacks the busy metric. So the program without I/O threads serves as the link between the two."""
    busy = comparison.median(f"{title}: {BUSY}", OURS)
    busy_without = comparison.median(f"{title}: {BUSY}", WITHOUT_IO_THREADS)
    cpu_without = comparison.median(f"{title}: {NODE_CPU}", WITHOUT_IO_THREADS)
    cpu_baseline = comparison.median(f"{title}: {NODE_CPU}", BASELINE)
    if not (busy and busy_without and cpu_without and cpu_baseline):
        return

    of_threads = busy / busy_without
    of_program = cpu_without / cpu_baseline
    comparison.notes.append(
        f"{title}: the time on the Raft thread is an estimated {of_threads * of_program:.2f} of the baseline's. Two I/O"
        f" threads leave {of_threads:.2f} of the busy time without I/O threads. Without I/O threads, the node thread"
        f" uses {of_program:.2f} of the CPU of the baseline's node thread."
    )


def _figures(load: loads.Load, seconds: float) -> Figures:
    one = load.side
    busy_before = _busy_seconds(one)
    node_before = _node_thread_seconds(one)
    all_before = one.cpu_seconds()
    begin = time.monotonic()

    batches = load.records(seconds) / load.batch.records

    figures = {
        "batches/s": batches / (time.monotonic() - begin),
        "µs of all CPU for a batch": (one.cpu_seconds() - all_before) * 1e6 / batches,
        NODE_CPU: (_node_thread_seconds(one) - node_before) * 1e6 / batches,
    }
    if busy_before is not None:
        busy = _busy_seconds(one) - busy_before
        figures[BUSY] = busy * 1e6 / batches
        figures["MB per busy second"] = batches * len(load.batch.bytes) / 1e6 / busy
    return figures


def _node_thread_seconds(one: Side) -> float:
    """The CPU time of the node's thread, as the mean of the brokers."""
    nanoseconds = 0
    for node in BROKERS:
        (thread,) = _threads_named("node", broker(one, node).pid)
        nanoseconds += int((thread / "schedstat").read_text().split()[0])
    return nanoseconds / 1e9 / len(BROKERS)


def _threads_named(name: str, pid: int) -> Iterator[Path]:
    for thread in Path(f"/proc/{pid}/task").iterdir():
        try:
            if (thread / "comm").read_text().strip() == name:
                yield thread
        except OSError:  # The thread has ended.
            continue


def _busy_seconds(one: Side) -> float | None:
    """The mean of the brokers, or None if the program lacks the metric."""
    scheme = "https" if one.tls else "http"
    seconds = 0.0
    for address in one.http.values():
        with urllib.request.urlopen(f"{scheme}://{address}/metrics", timeout=30, context=one.tls) as response:
            found = re.search(rf"(?m)^{BUSY_METRIC}(?:{{.*}})? (\S+)$", response.read().decode())
        if not found:
            return None
        seconds += float(found[1])
    return seconds / len(one.http)
