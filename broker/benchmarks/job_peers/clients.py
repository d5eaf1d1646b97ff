"""Runs the clients in go/ on new queues."""

import os
import select
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass

from . import programs
from .loads import Load
from .servers import System, process_cpu_seconds

# Fails the benchmark if the clients wait for a job that was lost.
WITHIN = 600


@dataclass(frozen=True)
class Sample:
    """The CPU times are for one job."""

    rate: float
    server_us: float
    client_us: float


class Clients:
    def __init__(self, system: System, queues: int, process: "subprocess.Popen[str]") -> None:
        self._system = system
        self._queues = queues
        self._process = process

    def run(self, phase: str, jobs_per_queue: int) -> Sample:
        """`phase` is "send" or "work". Raises if a request fails, or if a job is lost or delivered twice."""
        jobs = jobs_per_queue * self._queues
        server_before = self._system.cpu_seconds()
        client_before = process_cpu_seconds(self._process.pid)

        print(phase, jobs_per_queue, file=self._process.stdin, flush=True)
        has_ended = select.select([self._process.stdout], [], [], WITHIN)[0]
        seconds = self._process.stdout.readline() if has_ended else ""
        if not seconds:
            raise RuntimeError(f"the clients of {self._system.protocol} could not {phase} {jobs:,} jobs")

        client = process_cpu_seconds(self._process.pid) - client_before
        server = self._system.cpu_seconds() - server_before
        return Sample(jobs / float(seconds), server * 1e6 / jobs, client * 1e6 / jobs)


@contextmanager
def connected(system: System, prefix: str, load: Load) -> Iterator[Clients]:
    """Creates the load's queues, and starts its clients. They all connect to the address for the first queue."""
    queues = [f"{prefix}_{number}" for number in range(load.queues)]
    with ThreadPoolExecutor(4) as pool:
        address, *_ = pool.map(lambda queue: system.create_queue(queue, load), queues)

    flags = {
        "clients": load.clients,
        "batch": load.batch,
        "bytes": load.job_bytes,
        "keys": load.keys,
        "ids": load.with_ids,
    }
    argv = [
        programs.clients(),
        *(f"-{flag}={value}" for flag, value in flags.items()),
        system.protocol,
        address,
        *queues,
    ]
    env = {**os.environ, **system.client_env}
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=env, text=True) as process:
        try:
            yield Clients(system, load.queues, process)
        finally:
            process.kill()
