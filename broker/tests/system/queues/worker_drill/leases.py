"""A worker over HTTP takes jobs until the last node has stopped, and keeps their locks through the restart."""

import http.client
import itertools
from collections import Counter
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from typing import Any

from cluster import ThreeNodes
from job_queue.queue import Queue
from system.queues.commands import WITHIN, Shop
from until import until

NAME = "leases"
JOBS = 1000
HELD_BEFORE_THE_STOP = 10


class Leases:
    def __init__(self, cluster: ThreeNodes, shop: Shop) -> None:
        self._cluster = cluster
        self._shop = Shop(shop.stage, shop.bootstrap, NAME)
        self._queue = Queue(cluster, NAME, NAME)
        self._worker = ThreadPoolExecutor(1)
        self._working: Future[None]
        self._numbers = itertools.count()
        self._held: list[dict[str, Any]] = []
        self.kept = 0

        # A longer lock would be stored before its delivery, whether or not a node stops.
        self._shop.queue("create", "--lock=1m", "--max-fetch=0", "--retention=0")

    def before_stop(self) -> None:
        self._shop.queue("send", *(str(next(self._numbers)) for _ in range(JOBS)))
        self._held = []
        self._working = self._worker.submit(self._lease_while_a_node_runs)
        until("the worker holds jobs", lambda: len(self._held) >= HELD_BEFORE_THE_STOP, WITHIN, every=0.005)

    def wait_worker(self) -> None:
        self._working.result()

    def after_start(self) -> None:
        others = []
        while jobs := self._queue.lease(JOBS, wait_ms=500):
            others += jobs
        deliveries = Counter(job["value"] for job in [*self._held, *others])
        assert max(deliveries.values()) == 1, f"the stop has dropped locks: {deliveries.most_common(10)}"

        assert self._queue.ack(accept=self._held) == (200, ["done"] * len(self._held))
        self.kept += len(self._held)
        self._shop.queue("purge", "--running", "--yes")
        until("the queue is empty", lambda: not self._shop.states(), WITHIN, every=0.2)

    def _lease_while_a_node_runs(self) -> None:
        while any(node.alive for node in self._cluster.brokers.values()):
            with suppress(OSError, http.client.HTTPException):
                _, answer = self._queue.http.once("POST", f"/topics/{NAME}/leases?consumer={NAME}", None)
                self._held += answer.get("messages", [])
