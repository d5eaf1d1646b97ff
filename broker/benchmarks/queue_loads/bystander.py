"""A producer of another topic, which measures its latency while a queue on the same nodes works and takes snapshots."""

import itertools
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from threading import Event

import wire
from job_queue.queue import WITHIN
from queue_loads.scheduled import HORIZON_MS, VALUE, ScheduledQueue, now_ms

TOPIC = "other"
REQUESTS_PER_SECOND = 250
STEP_SECONDS = 0.05
# A replica takes a snapshot when its log has grown by the size of its state. So each step can add 16 MB/s to the log.
LARGE_VALUE = b"x" * 800_000
# A node counts a snapshot when the snapshot is complete. The requests of this period before are "during" the snapshot.
SNAPSHOT_SECONDS = 1


@dataclass(frozen=True)
class Sample:
    seconds: float
    # The latencies of all requests, and of those during a snapshot.
    all_ms: list[float]
    during_snapshots_ms: list[float]
    snapshots: int


class Bystander:
    def __init__(self, queue: ScheduledQueue) -> None:
        self._queue = queue
        self._nodes = list(queue.site.nodes.members.values())
        queue.site.nodes.run("topic", "create", TOPIC, "--partitions=1")

    def sample(self, seconds: float, grows_log: bool = False, awaits_snapshots: bool = False) -> Sample:
        """Produces for `seconds`. With `awaits_snapshots`, it continues until each node has taken a snapshot."""
        stop = Event()
        with wire.Connection(self._queue.site.leader(TOPIC).bootstrap) as connection, ThreadPoolExecutor(1) as pool:
            connection.produce(TOPIC, 0, VALUE)
            begin = time.monotonic()
            producing = pool.submit(_produce, connection, stop)
            try:
                snapshots = self._run_queue(begin + seconds, grows_log, awaits_snapshots)
            finally:
                stop.set()
            requests = producing.result()

        during = [
            ms
            for planned, ms in requests
            if any(planned <= end <= planned + ms / 1000 + SNAPSHOT_SECONDS for end in snapshots)
        ]
        return Sample(time.monotonic() - begin, [ms for _, ms in requests], during, len(snapshots))

    def _run_queue(self, end: float, grows_log: bool, awaits_snapshots: bool) -> list[float]:
        """Takes the due jobs. Returns the times at which a node has counted a snapshot."""
        first = latest = self._snapshot_counts()
        snapshots: list[float] = []

        while time.monotonic() < end or (awaits_snapshots and any(map(float.__eq__, first, latest))):
            step = time.monotonic()
            assert step < end + WITHIN, "a node takes no snapshot"
            self._queue.work(wait_ms=0)
            if grows_log:
                self._queue.send([now_ms() + HORIZON_MS], LARGE_VALUE)

            counts = self._snapshot_counts()
            snapshots += [time.monotonic()] * round(sum(counts) - sum(latest))
            latest = counts
            time.sleep(max(0, step + STEP_SECONDS - time.monotonic()))
        return snapshots

    def _snapshot_counts(self) -> list[float]:
        return [node.metric("flotilla_snapshots_taken_total") for node in self._nodes]


def _produce(connection: wire.Connection, stop: Event) -> list[tuple[float, float]]:
    """Returns the planned time of each request, and the milliseconds from then until its response.

    A stall therefore counts for every request that it has held up, and not only for the request in flight.
    """
    requests = []
    for planned in itertools.count(time.monotonic(), 1 / REQUESTS_PER_SECOND):
        if stop.wait(max(0, planned - time.monotonic())):
            break
        connection.produce(TOPIC, 0, VALUE)
        requests.append((planned, (time.monotonic() - planned) * 1000))
    return requests
