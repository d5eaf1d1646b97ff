"""A source connector of Kafka Connect copies a file exactly once, while brokers and the worker are killed.

A task commits its records and its position in one transaction. The worker writes its configs in transactions, too, and
fences the earlier producers of a task with InitProducerId before it starts that one.
"""

import itertools
import threading

import pytest

import committed
import connect
from cluster import Cluster
from committed import WITHIN, Follower
from compacted import QUICK, difference
from jars import classpath
from until import until

SETTINGS = {
    "exactly.once.source.support": "enabled",
    "session.timeout.ms": "6000",
    "scheduled.rebalance.max.delay.ms": "0",
    **{f"offset.storage.{name}": value for name, value in QUICK.items()},
}
# Neither the task nor a timeout ends a transaction while the test runs.
ENDLESS = {
    "transaction.boundary": "interval",
    "transaction.boundary.interval.ms": "850000",
    "producer.override.transaction.timeout.ms": "900000",
}
TICK, LINES_PER_TICK = 0.05, 10


@pytest.mark.long
@pytest.mark.needs("java", "mvn")
@pytest.mark.timeout(1200)
def test_a_connect_source_writes_exactly_once(stage, report):
    libraries = classpath("java-tools")
    cluster = Cluster(stage).start().wait_ready()
    worker = connect.Worker(stage, cluster, libraries, SETTINGS)
    source = {**worker.connectors["source"], "exactly.once.support": "required"}
    worker.connectors = {"source": source}
    worker.append([])
    worker.process.start()
    worker.configure()
    with Follower(cluster.bootstrap, connect.TOPIC) as follower:

        def check(when: str) -> None:
            lines = worker.source.read_text().splitlines()
            _wait(worker, follower, len(lines))
            committed.wait_stable(cluster.bootstrap)
            copied = committed.read(cluster.bootstrap, connect.TOPIC)
            problems = difference(committed.values(copied), lines) + difference(follower.records[0], copied[0])
            report.check_none(f"{when}: each of {len(lines)} lines is there once, in order", problems)

        _kill_each(cluster, worker, follower)
        check("each broker is killed, and the worker three times")

        worker.connectors["source"] = source | ENDLESS
        worker.configure()
        stable = _leave_open(cluster, worker)
        worker.process.start()
        until("the new task aborts it, and begins another", lambda: _first_open(cluster) > stable, WITHIN)
        worker.connectors["source"] = source
        worker.configure()
        check("the worker is killed within a transaction")
    aborted = committed.count_aborted(cluster.bootstrap, connect.TOPIC)
    report.check("`read_uncommitted` also shows aborted lines", aborted > 0, str(aborted))


def _kill_each(cluster: Cluster, worker: connect.Worker, follower: Follower) -> None:
    """The file grows all the time."""
    enough, numbers = threading.Event(), itertools.count()

    def write() -> None:
        while not enough.wait(TICK):
            worker.append(itertools.islice(numbers, LINES_PER_TICK))

    def catch_up() -> None:
        _wait(worker, follower, worker.source.read_text().count("\n") + LINES_PER_TICK)

    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    try:
        catch_up()
        for number, broker in cluster.brokers.items():
            broker.kill()
            catch_up()
            worker.process.kill()
            worker.process.start()
            catch_up()
            broker.start()
            cluster.wait_no_problems(f"after the restart of broker {number}", WITHIN)
    finally:
        enough.set()
        writer.join()


def _leave_open(cluster: Cluster, worker: connect.Worker) -> int:
    """Kills the worker when the task with the new config has an open transaction. Returns its first offset."""

    def is_reconfigured() -> bool:
        configs = [task["config"] for task in worker.ask("GET", "/connectors/source/tasks")]
        return len(configs) == 1 and ENDLESS.items() <= configs[0].items()

    until("the task has its new config", is_reconfigured, WITHIN, every=0.5)
    # No task with the old config is left after this.
    worker.process.kill()
    worker.process.start()
    worker.append(f"late {number}" for number in range(100))
    first = _first_open(cluster)
    worker.process.kill()
    return first


def _first_open(cluster: Cluster) -> int:
    ((stable, _),) = committed.wait_open(cluster.bootstrap, connect.TOPIC).values()
    return stable


def _wait(worker: connect.Worker, follower: Follower, lines: int) -> None:
    def is_copied() -> bool:
        if follower.count() >= lines:
            return True
        for task in worker.ask("GET", "/connectors/source/status")["tasks"]:
            assert task["state"] != "FAILED", task["trace"]
        return False

    until(f"{lines} lines are copied", is_copied, WITHIN, every=0.5)
