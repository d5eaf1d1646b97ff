"""Many HTTP workers, all from one address to one broker."""

import json
import re
import subprocess
import sys
from collections import Counter
from contextlib import closing, suppress

from cluster import Cluster
from raw_client import WITHIN, Client, batch
from system.differential.codec import Message
from until import TimedOut, until

from . import worker_threads


class Workers:
    """Each waits for one job, accepts it and ends."""

    COUNT, TOPIC, PARTITIONS = 1_000, "chores", 3
    title = f"{COUNT:,} HTTP workers that wait on a broker"

    def __init__(self, cluster: Cluster, broker: int) -> None:
        self._cluster = cluster
        self._address = cluster.queue(broker)

        argv = [sys.executable, "-I", worker_threads.__file__, self._address, self.TOPIC, self.COUNT]
        self._process = cluster.stage.process("workers", argv, stdin=subprocess.PIPE)

    def build(self) -> None:
        with closing(Client(self._cluster)) as client:
            client.create_topics([self.TOPIC], self.PARTITIONS)

        def register() -> Message:
            consumer = {"topic": self.TOPIC, "consumer": self.TOPIC, "shared": True}
            return worker_threads.post(self._address, "/consumers", consumer)

        until("the consumer is registered", register, WITHIN, ignoring=OSError)
        self._process.start()

    def problems(self) -> list[str]:
        with suppress(TimedOut):
            until("all workers wait", lambda: self._state()["waiting"] == self.COUNT, 30)
            if not self._state()["refusals"]:
                return []

        state = self._state()
        refusals = [f"{count} times: {text}" for text, count in Counter(state["refusals"]).items()]
        return [f"{state['waiting']} wait", *refusals]

    def feed(self) -> list[str]:
        """Adds a job for each worker. Returns what is wrong."""
        jobs = [f"job-{number}" for number in range(self.COUNT)]
        with closing(Client(self._cluster)) as client:
            for index in range(self.PARTITIONS):
                client.produce(self.TOPIC, index, batch((None, it.encode()) for it in jobs[index :: self.PARTITIONS]))

        with suppress(TimedOut):
            until("all jobs are done", lambda: len(self._state()["done"]) == self.COUNT, WITHIN)

        done = sorted(self._state()["done"])
        return [] if done == sorted(jobs) else [f"{len(done)} workers have done {len(set(done))} different jobs"]

    def _state(self) -> Message:
        position = self._process.log_size()
        self._process.child.stdin.write(b"\n")
        self._process.child.stdin.flush()

        def response() -> re.Match[str] | None:
            return re.search(r"(?m)^state (.*)\n", self._process.log_since(position))

        return json.loads(until("the workers report their state", response, WITHIN)[1])

    def close(self) -> None:
        self._process.kill()
