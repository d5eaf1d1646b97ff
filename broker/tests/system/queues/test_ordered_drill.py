"""Java, librdkafka, franz-go, HTTP workers and `queue work` share an ordered queue, through kills and rolling restarts.

`E2E_DRILL_SECONDS=1800` adds rounds for that long, and `E2E_SEED=N` repeats the choices of a run.
"""

import itertools
import os
import random
import sys
import time
from collections import Counter
from contextlib import closing
from pathlib import Path

import pytest

from jars import classpath, compiled, short_lived
from jobs.program import program
from stage import Process
from system.harness.nodes import Nodes
from until import until

from .commands import Shop
from .http_queue import WITHIN, HttpQueue
from .ordered_drill.evidence import violations

LASTS = float(os.environ.get("E2E_DRILL_SECONDS", "0"))
SOURCES = Path(__file__).with_name("ordered_drill")
KINDS = ("java", "librdkafka", "franz-go", "http", "command")
KEYS = 20
JOBS_PER_FAULT = 120
SCRIPT = """
set -- $(cat)
echo "start $WORKER $1 $2" >> notes
sleep "$3"
if [ "$JOB_ATTEMPT" -le "$4" ]; then echo "failed $WORKER $1 $2" >> notes; exit 1; fi
echo "done $WORKER $1 $2" >> notes
"""


class Drill:
    """The jobs, the workers and their faults."""

    def __init__(self, nodes: Nodes, shop: Shop, luck: random.Random) -> None:
        self.nodes = nodes
        self.shop = shop
        self.luck = luck
        self.queue = HttpQueue(list(nodes.members.values()), "jobs")
        self.sent: Counter[str] = Counter()
        self.faults: Counter[str] = Counter()
        self.numbers = itertools.count()
        self.java = compiled(classpath("clients/java"), SOURCES / "OrderedWorker.java", shop.stage.dir / "classes")
        self.workers = {kind: self._hire(kind) for kind in KINDS}

    def play(self) -> None:
        for node in self.luck.sample(list(self.nodes.members.values()), 3):
            self._send("restart")
            node.restart()
            self.nodes.wait_healthy()

        self._send("killed leader")
        leader = self.luck.choice(self.nodes.json("topic", "describe", "jobs")["partitions"])["leader"]
        self.nodes[leader].process.kill()
        self._send("killed worker")
        self._replace(self.luck.choice(KINDS))
        self.nodes.start(leader)
        self.nodes.wait_healthy()

        until("no job is unfinished", lambda: not self.shop.states(), 4 * WITHIN, every=1)
        assert list(violations(self.shop.lines("notes"), self.sent)) == []

    def _send(self, fault: str) -> None:
        """Sends jobs, and waits until some have run. Their ids make the retries of this request safe."""
        jobs = []
        for key in (f"key-{self.luck.randrange(KEYS)}" for _ in range(JOBS_PER_FAULT)):
            job = f"{key} {self.sent[key]}"
            jobs.append(
                {
                    "id": job,
                    "key": key,
                    "value": f"{job} {self.luck.uniform(0, 0.2):.2f} {int(self.luck.random() < 0.05)}",
                }
            )
            self.sent[key] += 1

        noted = len(self.shop.lines("notes"))
        self.queue.send(*jobs)
        self.shop.wait_lines("notes", noted + self.luck.randint(1, JOBS_PER_FAULT // 2))
        self.faults[fault] += 1

    def _replace(self, kind: str) -> None:
        worker = self.workers[kind]
        worker.kill()
        self.shop.wait_no_command(worker)
        with (self.shop.stage.dir / "notes").open("a") as notes:
            notes.write(f"killed {worker.name}\n")
        self.workers[kind] = self._hire(kind)

    def _hire(self, kind: str) -> Process:
        name = f"{kind}-{next(self.numbers)}"
        if kind == "command":
            return self.shop.worker(name, SCRIPT, "--concurrency=2")

        commands = {
            "java": short_lived(self.java, "OrderedWorker"),
            "franz-go": [program(), "ordered-worker"],
        }
        command = commands.get(kind, [sys.executable, SOURCES / "worker.py", kind])
        addresses = ",".join(node.address("http" if kind == "http" else "kafka") for node in self.queue.nodes)
        return self.shop.stage.process(name, [*command, name, addresses, "jobs"], cwd=self.shop.stage.dir).start()


@pytest.mark.long
@pytest.mark.needs("go", "java", "mvn")
@pytest.mark.timeout(900 + LASTS)
def test_the_jobs_of_a_key_run_one_after_the_other_on_all_kinds_of_workers(stage, start_nodes):
    seed = int(os.environ.get("E2E_SEED", random.randrange(2**32)))
    print(f"E2E_SEED={seed}", flush=True)
    nodes = start_nodes(3, restore_after=600)

    with closing(Shop(stage, nodes.bootstrap)) as shop:
        shop.queue("create", "--ordered", "--partitions=2", "--lock=15s", "--backoff=200ms", "--attempts=25")
        drill = Drill(nodes, shop, random.Random(seed))
        end = time.monotonic() + LASTS
        done: Counter[str] = Counter()

        while len(done) < len(KINDS) or time.monotonic() < end:
            drill.play()
            assert all(worker.alive for worker in drill.workers.values())
            done = Counter(
                note.split()[1].rpartition("-")[0] for note in shop.lines("notes") if note.startswith("done")
            )

        print(f"{drill.sent.total()} jobs; done by {dict(done)}; faults {dict(drill.faults)}")
        assert drill.queue.counts()["failed"] == 0
