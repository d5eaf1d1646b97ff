"""`flotilla queue work` runs short, failing and long jobs through rolling restarts and killed workers.

The workloads in `worker_drill` meet the same restarts, a stop of all nodes, and a killed node: scheduled jobs, keys
that take turns, held keys, redrives, and replacements by deduplication id. Their queues keep no finished jobs.

`E2E_DRILL_SECONDS=600` adds rounds for that long, and `E2E_SEED=N` repeats the choices of a run.
"""

import itertools
import os
import random
import signal
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path

import pytest

from cluster import ThreeNodes
from stage import Process, Stage
from system.queues.commands import WITHIN, Shop
from system.queues.worker_drill.leases import Leases
from system.queues.worker_drill.payments import Payments
from system.queues.worker_drill.refunds import Refunds
from system.queues.worker_drill.reminders import Reminders
from system.queues.worker_drill.turns import Turns
from system.queues.worker_drill.visits import Visits
from until import until

LASTS = float(os.environ.get("E2E_DRILL_SECONDS", "0"))
# The last two send in the background, and should still be active when the fault begins.
WORKLOADS = (Reminders, Payments, Turns, Refunds, Visits)
# The most seconds between two signals of a stop of all nodes.
STAGGER = 0.015
# The command and its children hold a file lock, so a second copy under the same worker cannot go unnoticed.
# A long job lasts until its round ends, and a stubborn job also ignores SIGTERM.
SCRIPT = """
job=$(cat)
exec 9> "locks/$WORKER-$job"
flock -n 9 || echo "$WORKER $job" >> doubled
echo "$job" >> started
case $job in *stubborn) trap '' TERM;; esac
case $job in
    *failing) exit 1;;
    *long | *stubborn) (until [ -e "end-${job%%-*}" ]; do sleep 0.3; done) & wait $! || exit 1;;
esac
echo "$job" >> finished
"""


class Drill:
    """The jobs, the workers and their faults."""

    def __init__(self, cluster: ThreeNodes, shop: Shop, luck: random.Random) -> None:
        self.cluster = cluster
        self.shop = shop
        self.luck = luck
        self.sent: set[str] = set()
        self.numbers = itertools.count()
        # Two workers can each run all long jobs, and the third is full with a single job.
        self.workers = {concurrency: self._hire(concurrency) for concurrency in (1, 8, 12)}
        self.workloads = [workload(shop.stage, shop.bootstrap, luck) for workload in WORKLOADS]
        self.leases = Leases(cluster, shop)

    def play(self, round_: int) -> None:
        long_jobs = self._send(round_, self.luck.choices(("long", "stubborn"), k=6))
        until("the long jobs run", lambda: long_jobs <= set(self.shop.lines("started")), WITHIN)

        for node in self.luck.sample(list(self.cluster.brokers.values()), 3):
            with self._outage(node):
                self._send(round_, ["failing", *["short"] * self.luck.randint(3, 12)])
                assert node.terminate(WITHIN) == 0
        assert not self.shop.lines("doubled"), "a worker ran a job twice at once"

        self._replace_busy_worker()
        (self.shop.stage.dir / f"end-{round_}").touch()
        until("no job is unfinished", lambda: not self.shop.states(), 2 * WITHIN, every=0.5)
        assert not self.shop.lines("doubled"), "a worker ran a job twice at once"

        self._stop_all_nodes()
        self._kill_a_leader()
        for workload in self.workloads:
            workload.check()

    @contextmanager
    def _outage(self, *nodes: Process) -> Iterator[None]:
        """The body stops the nodes, which are then started again. The workloads act before and after."""
        for workload in self.workloads:
            workload.before_fault()
        yield

        for node in nodes:
            node.start()
        self.cluster.wait_ready()
        self.cluster.wait_led("jobs", 2)
        for workload in self.workloads:
            workload.after_fault()

    def _stop_all_nodes(self) -> None:
        nodes = self.luck.sample(list(self.cluster.brokers.values()), 3)
        with self._outage(*nodes):
            self.leases.before_stop()
            for node in nodes:
                node.signal(signal.SIGTERM)
                # The pauses vary which node leads last. No check depends on them.
                time.sleep(self.luck.uniform(0, STAGGER))

            assert [node.child.wait(WITHIN) for node in nodes] == [0] * len(nodes)
            self.leases.wait_worker()
        self.leases.after_start()

    def _kill_a_leader(self) -> None:
        """Kills the leader of one workload's queue, and the worker of one workload."""
        leaders = self.cluster.wait_led(self.luck.choice(self.workloads).NAME, 1)
        node = self.cluster.brokers[leaders[0]]
        with self._outage(node):
            node.kill()
            self.luck.choice(self.workloads).replace_worker()

    def _replace_busy_worker(self) -> None:
        def busy() -> list[int]:
            return [key for key, it in self.workers.items() if self.shop.processes(f"WORKER={it.name}", "JOB_KEY=")]

        concurrency = self.luck.choice(until("a worker runs a command", busy, WITHIN))
        self.workers[concurrency].kill()
        self.shop.wait_no_command(self.workers[concurrency])
        self.workers[concurrency] = self._hire(concurrency)

    def _hire(self, concurrency: int) -> Process:
        return self.shop.worker(f"worker-{next(self.numbers)}", SCRIPT, f"--concurrency={concurrency}")

    def _send(self, round_: int, kinds: list[str]) -> set[str]:
        jobs = [f"{round_}-{next(self.numbers)}-{kind}" for kind in kinds]
        self.shop.queue("send", *jobs)
        self.sent.update(jobs)
        return set(jobs)


def _handles_sigterm(worker: Process) -> bool:
    assert worker.alive
    caught = Path(f"/proc/{worker.pid}/status").read_text().partition("SigCgt:")[2].split()[0]
    return bool(int(caught, 16) >> (signal.SIGTERM - 1) & 1)


@pytest.mark.timeout(600 + LASTS)
def test_each_job_ends_and_no_command_is_doubled_or_orphaned(stage: Stage) -> None:
    seed = int(os.environ.get("E2E_SEED", random.randrange(2**32)))
    print(f"E2E_SEED={seed}", flush=True)
    cluster = ThreeNodes(stage).start().wait_ready()
    (stage.dir / "locks").mkdir()

    with closing(Shop(stage, cluster.bootstrap)) as shop:
        shop.queue("create", "--partitions=2", "--lock=6s", "--backoff=0", "--attempts=6")
        drill = Drill(cluster, shop, random.Random(seed))
        end = time.monotonic() + LASTS
        for round_ in itertools.count():
            drill.play(round_)
            if time.monotonic() >= end:
                break

        print(f"{round_ + 1} rounds", *(workload.summary() for workload in drill.workloads), sep="\n")
        print(f"{drill.leases.kept} locks outlasted a stop of all nodes")
        workers = [*drill.workers.values(), *(workload.worker for workload in drill.workloads)]
        for worker in workers:
            # A worker that has just been hired may still be starting.
            until("the worker handles SIGTERM", partial(_handles_sigterm, worker), WITHIN)
            worker.signal(signal.SIGTERM)
        assert [worker.child.wait(2 * WITHIN) for worker in workers] == [0] * len(workers)
        assert not shop.processes()

        failing = {job for job in drill.sent if job.endswith("failing")}
        assert set(cluster.broker("consume", "jobs.dead", "--from-beginning").split()) == failing
        assert set(shop.lines("finished")) == drill.sent - failing
