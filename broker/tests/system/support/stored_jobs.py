"""The fixtures `jobs-*`: three killed nodes with ordered queues that have stored locks, ids and scheduled jobs.

One queue has its state in a snapshot, and the other only in its log. The nodes restart with their clocks at the time of
the kill, so that nothing expires.
"""

import json
import time
from pathlib import Path
from typing import Any

import rising
from clock import DAY, Clock
from cluster import Cluster, ThreeNodes
from job_queue.queue import WITHIN, Queue, same, soon
from report import Report
from stage import Stage
from until import until

QUEUES = "snapshot", "log"
# The states of the unfinished jobs. A worker runs `pay`, and the job `finished` has been accepted.
STATES = {"pay": "running", "ship": "blocked", "reminder": "scheduled", "greeting": "blocked", "report": "waiting"}


def _workers_file(stage: Stage) -> Path:
    """Contains the running job of each queue, with its receipt. A fixture includes only the folders `data-*`."""
    return stage.dir / "data-workers/jobs.json"


def _send(cluster: Cluster, queue: str, key: str, job: str, *flags: str) -> str:
    return str(cluster.broker("queue", "send", queue, "--key", key, "--id", f"id-{job}", *flags, job))


def _states(cluster: Cluster, queue: str) -> dict[str, str]:
    return {job["value"]: job["state"] for job in json.loads(cluster.broker("queue", "jobs", queue, "--json"))["jobs"]}


def _take(queue: Queue) -> dict[str, Any]:
    job: dict[str, Any]
    (job,) = until("a job is delivered", lambda: queue.lease(wait_ms=1000), WITHIN)
    return job


def _fill(cluster: Cluster, name: str) -> dict[str, Any]:
    """Returns the running job."""
    queue = Queue(cluster, name, name)
    cluster.broker("queue", "create", name, "--ordered", "--lock=1h")
    _send(cluster, name, "ann", "finished")
    assert queue.ack(accept=[_take(queue)]) == (200, ["done"])

    _send(cluster, name, "ann", "pay")
    running = _take(queue)

    _send(cluster, name, "ann", "ship")
    _send(cluster, name, "bob", "reminder", "--delay=7d")
    _send(cluster, name, "bob", "greeting")
    _send(cluster, name, "eve", "report")
    until("the leader has read all jobs", lambda: _states(cluster, name) == STATES, WITHIN)
    return running


def write(stage: Stage) -> None:
    cluster = ThreeNodes(stage).start().wait_ready()
    running = {name: _fill(cluster, name) for name in QUEUES}
    _workers_file(stage).parent.mkdir()
    _workers_file(stage).write_text(json.dumps(running))

    def snapshots() -> set[Path]:
        return set(stage.dir.glob("data-*/broker/groups/*/*.state"))

    # A new segment begins with a snapshot.
    earlier = snapshots()
    cluster.broker("topic", "alter", QUEUES[0], "--config=segment.ms=500")
    until("each replica has a snapshot", lambda: len({file.parent for file in snapshots() - earlier}) == 3, WITHIN)


def read(stage: Stage, report: Report, start: rising.Start = rising.all_nodes) -> None:
    cluster = ThreeNodes(stage)
    clock = Clock(stage)
    clock.move(int(_workers_file(stage).stat().st_mtime - time.time()) + 60)
    for process in cluster.nodes.values():
        process.argv.append("--moved")
        clock.rule(process)
    start(cluster)

    settings = json.loads(cluster.broker("queue", "describe", QUEUES[0], "--json"))
    same(report, "the queue has the limit on delayed jobs of level 14", settings["max_delayed"], 1_000_000)

    running = json.loads(_workers_file(stage).read_text())
    for name in QUEUES:
        _check_before_the_due_time(cluster, name, running[name], report)

    clock.move(7 * DAY)
    for name in QUEUES:
        queue = Queue(cluster, name, name)
        for value in ("reminder", "greeting"):
            job = _take(queue)
            same(report, f"{name}: a week later, {value} runs", job["value"], value)
            queue.ack(accept=[job])


def _check_before_the_due_time(cluster: Cluster, name: str, running: dict[str, Any], report: Report) -> None:
    queue = Queue(cluster, name, name)
    soon(report, f"{name}: the jobs have their states", lambda: _states(cluster, name), STATES)

    for job in ("finished", "ship"):
        report.check(f"{name}: the id of {job} is remembered", "sent no record" in _send(cluster, name, "ann", job))

    free = _take(queue)
    same(report, f"{name}: only the free key has a job", (free["value"], queue.lease()), ("report", []))
    same(report, f"{name}: the old receipt is valid", queue.ack(accept=[running, free]), (200, ["done"] * 2))

    following = _take(queue)
    same(report, f"{name}: the key continues", (following["value"], following["identity"]), ("ship", "id-ship"))
    queue.ack(accept=[following])
