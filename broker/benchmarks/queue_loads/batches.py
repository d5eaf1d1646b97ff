"""The manual's worker with batches, unmodified, as a load of a benchmark."""

import json
import time
import urllib.request

import flow
from jobs import groups
from jobs.program import batch_worker
from paired import loads
from paired.side import WITHIN, Side
from stage import Stage
from until import until

from .crew import Crew

# What the worker prints for each job.
DONE = "done: "
# A sample begins once each goroutine has run about this many jobs.
RAMP_UP_JOBS = 10


class BatchCrew(Crew):
    """A new topic, with one process that runs `concurrency` jobs at a time. The process runs only during a sample.

    The Go program of `Crew` only adds the jobs, which need a duration from `shape`.
    """

    def __init__(
        self, stage: Stage, side: Side, concurrency: int, configs: dict[str, object], partitions: int, prefetch: int = 0
    ) -> None:
        topic = side.create_topic(partitions)
        groups.configure(side.admin, topic.name, configs)
        super().__init__(stage, side, "default", topic.name, 1, concurrency)
        self.name = f"one process that runs {concurrency} jobs, with batches over HTTP"
        self.name += f", prefetch {prefetch}" if prefetch else ""
        self._concurrency = concurrency
        self._reserve *= RAMP_UP_JOBS
        self._finished = 0

        self._address = side.http[next(iter(topic.leaders))]
        command = [batch_worker(), "-concurrency", concurrency, "-prefetch", prefetch, topic.name]
        self._worker = stage.process(f"batches-{topic.name}", command, env={"FLOTILLA_URL": f"http://{self._address}"})

    def join(self) -> None:
        self.fill(3 * self._reserve)
        registration = json.dumps({"topic": self.queue, "consumer": self.queue, "shared": True})
        urllib.request.urlopen(f"http://{self._address}/consumers", registration.encode(), WITHIN).close()

    def drain(self, seconds: float) -> loads.Sample:
        worker = self._worker
        worker.log.write_bytes(b"")
        worker.start()
        until(f"{self} runs", lambda: worker.log_since().count(DONE) >= RAMP_UP_JOBS * self._concurrency, WITHIN)

        def work() -> flow.Load:
            first = worker.log_size()
            begin = time.monotonic()
            time.sleep(seconds)
            size = worker.log_size() - first
            lasted = time.monotonic() - begin
            return flow.Load(worker.log_since(first)[:size].count(DONE), lasted, [])

        sample = loads.timed(self.side, work)
        if worker.terminate(WITHIN) != 0:
            raise RuntimeError(f"{self} has failed: {worker.log_since()[-2000:]}")

        _, *lines = worker.log_since().splitlines()
        finished = sum(line.startswith(DONE) for line in lines)
        self.failures += len(lines) - finished
        self._finished += finished
        self._waiting -= finished
        if self._waiting < self._concurrency:
            raise RuntimeError(f"{self} has run out of jobs")
        return sample

    def shape(self, keys: int, job_ms: int = 0) -> None:
        super().shape(keys, job_ms)
        # A sample cannot end early, so it gets enough jobs for the highest possible rate.
        self._rate = self._concurrency * 1000 / job_ms

    def _ask(self, command: str, seconds: float = 0) -> list[str]:
        answer = super()._ask(command, seconds)
        self._waiting -= self._finished
        return answer
