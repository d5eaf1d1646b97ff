"""The manual's worker with batches. A job is a number of seconds to sleep, and the worker prints `done: JOB`."""

import json
import re
import threading
from collections import Counter
from collections.abc import Sequence
from http.server import BaseHTTPRequestHandler, HTTPServer
from itertools import groupby

import pytest

from jobs.program import batch_worker
from stage import Process, Stage
from until import until

from .http_queue import WITHIN, HttpQueue

pytestmark = pytest.mark.needs("go")

QUEUE = "naps"


def _start(stage: Stage, urls: Sequence[str], concurrency: int, *flags: str) -> Process:
    command = [batch_worker(), "-concurrency", concurrency, *flags, QUEUE]
    return stage.process("worker", command, env={"FLOTILLA_URL": ",".join(urls)}).start()


def _done(worker: Process) -> list[str]:
    return re.findall(r"^done: (\S+)\n", worker.log_since(), re.MULTILINE)


def _send(queue: HttpQueue, *jobs: str) -> None:
    queue.send(*({"value": job} for job in jobs))


@pytest.mark.parametrize("max_fetch", [0, 1])
def test_a_slow_job_delays_no_other_job(stage, start_node, max_fetch):
    node = start_node()
    node.run("queue", "create", QUEUE, f"--max-fetch={max_fetch}", "--attempts=2", "--backoff=100ms")
    queue = HttpQueue([node], QUEUE)
    short = [f"0.00{number}" for number in range(10, 50)]
    _send(queue, "3600", "invalid", *short)

    worker = _start(stage, [node.url()], 8)
    queue.wait_counts(waiting=0, delayed=0, running=1, failed=1)

    assert sorted(_done(worker)) == short
    (failed,) = node.json("queue", "jobs", QUEUE, "--state=failed")["jobs"]
    assert "invalid duration" in failed["reason"]


def test_a_long_job_keeps_its_lock_and_is_finished_after_sigterm(stage, start_node):
    node = start_node()
    node.run("queue", "create", QUEUE, "--max-fetch=0", "--lock=3s", "--attempts=1")
    queue = HttpQueue([node], QUEUE)
    _send(queue, "5", "0", "0")

    worker = _start(stage, [node.url()], 2)
    until("the short jobs are done", lambda: _done(worker).count("0") == 2, WITHIN)
    assert worker.terminate(WITHIN) == 0

    assert sorted(_done(worker)) == ["0", "0", "5"]
    queue.wait_counts(waiting=0, delayed=0, running=0, failed=0)


def test_the_worker_leases_only_for_free_slots_and_stops_jobs_whose_locks_are_lost(stage, start_node):
    node = start_node()
    node.run("queue", "create", QUEUE, "--max-fetch=0", "--lock=3s", "--attempts=1")
    queue = HttpQueue([node], QUEUE)
    _send(queue, "3600", "3600", "3600", "0", "0")

    worker = _start(stage, [node.url()], 3)
    queue.wait_counts(waiting=2, running=3)
    worker.pause()
    queue.wait_counts(waiting=2, running=0, failed=3)
    worker.resume()

    queue.wait_counts(waiting=0, running=0, failed=3)
    assert _done(worker) == ["0", "0"]
    assert worker.terminate(WITHIN) == 0
    assert worker.log_since().count("has lost its lock") == 3


def test_a_prefetched_job_is_locked_but_does_not_start(stage, start_node):
    node = start_node()
    node.run("queue", "create", QUEUE, "--max-fetch=0", "--lock=3s", "--attempts=1")
    queue = HttpQueue([node], QUEUE)
    _send(queue, "3600")
    worker = _start(stage, [node.url()], 1, "-prefetch=2")
    queue.wait_counts(waiting=0, running=1)

    _send(queue, "0", "0", "0")
    queue.wait_counts(waiting=1, running=3)
    assert _done(worker) == []


def test_sigterm_returns_the_prefetched_jobs_without_using_an_attempt(stage, start_node):
    node = start_node()
    node.run("queue", "create", QUEUE, "--max-fetch=0", "--lock=1h", "--attempts=1")
    queue = HttpQueue([node], QUEUE)
    _send(queue, "3600")
    worker = _start(stage, [f" {node.url()}/"], 1, "-prefetch=2")
    queue.wait_counts(waiting=0, running=1)
    _send(queue, "0.1", "0.2")
    queue.wait_counts(waiting=0, running=3)

    worker.child.terminate()
    queue.wait_counts(waiting=2, running=1, failed=0)
    assert [job["deliveries"] for job in queue.take("0.1", "0.2")] == [1, 1]
    assert _done(worker) == []


def test_a_lock_is_renewed_at_the_next_broker_if_a_broker_hangs(stage, start_nodes):
    nodes = start_nodes(3)
    nodes.run("queue", "create", QUEUE, "--lock=8s", "--attempts=1")
    partition = HttpQueue([nodes[1]], QUEUE).call("GET", f"/topics/{QUEUE}")[1]["partitions"][0]
    leader = nodes[partition["leader"]]
    follower = next(node for node in nodes.members.values() if node is not leader)
    queue = HttpQueue([leader], QUEUE)
    _send(queue, "12")

    worker = _start(stage, [follower.url(), leader.url()], 1)
    queue.wait_counts(running=1)
    follower.process.pause()
    until("the job ends", lambda: _done(worker) or "lost its lock" in worker.log_since(), WITHIN)
    follower.process.resume()

    queue.wait_counts(running=0, failed=0)
    assert _done(worker) == ["12"]


def test_a_long_error_is_shortened(stage, start_node):
    node = start_node()
    node.run("queue", "create", QUEUE, "--lock=1h", "--attempts=1")
    queue = HttpQueue([node], QUEUE)
    # The error quotes the job, and JSON needs six bytes for each of these characters.
    _send(queue, "<" * 400_000)

    _start(stage, [node.url()], 1)
    queue.wait_counts(running=0, failed=1)

    (failed,) = node.json("queue", "jobs", QUEUE, "--state=failed")["jobs"]
    assert "invalid duration" in failed["reason"] and len(failed["reason"]) <= 512


def test_the_worker_fails_without_its_queue(stage, start_node):
    worker = _start(stage, [start_node().url()], 1)
    worker.expect_exit(1)

    assert worker.child.wait(WITHIN) == 1
    assert "404" in worker.log_since()


# The results that a stand-in for the broker reports for each receipt, one after the other.
@pytest.mark.parametrize(
    ("results", "complaint"),
    [
        ({"a": ["done"], "b": ["unknown", "refused", "done"]}, None),
        ({"a": ["done"], "b": ["unknown", "lost"]}, "1 finished jobs have lost their locks"),
        ({"a": ["unknown", "forbidden"]}, "could not accept 1 jobs"),
    ],
)
def test_an_acceptance_is_repeated_until_its_result_is_known(stage, results, complaint):
    waiting = [{"value": "0", "receipt": receipt} for receipt in results]
    accepts: Counter[str] = Counter()

    class Broker(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            if "/leases" in self.path:
                self._respond(200, {"messages": waiting, "lock_ms": 600_000})
                waiting.clear()
                return

            receipts = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["accept"]
            accepts.update(receipts)
            reported = {receipt: results[receipt][accepts[receipt] - 1] for receipt in receipts}
            if "forbidden" in reported.values():
                self._respond(403, {"error": "the ACL was revoked"})
                return

            is_open = {"unknown", "refused"} & set(reported.values())
            self._respond(504 if is_open else 409 if "lost" in reported.values() else 200, {"results": reported})

        def _respond(self, status: int, body: object) -> None:
            self.send_response_only(status)
            self.end_headers()
            self.wfile.write(json.dumps(body).encode())

    with HTTPServer(("127.0.0.1", 0), Broker) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        worker = _start(stage, [f"http://127.0.0.1:{server.server_port}"], 3)
        until("the jobs are done", lambda: len(_done(worker)) == len(results), WITHIN)
        if complaint:
            worker.expect_exit(1)
        assert worker.terminate(WITHIN) == (1 if complaint else 0)
        server.shutdown()

    assert accepts == {receipt: len(reported) for receipt, reported in results.items()}
    assert ("1 finished jobs were not accepted" in worker.log_since()) == bool(complaint)
    assert not complaint or complaint in worker.log_since()


def test_each_key_keeps_its_order_while_the_leader_is_killed(stage, start_nodes):
    nodes = start_nodes(3)
    nodes.run("queue", "create", QUEUE, "--ordered", "--max-fetch=0", "--lock=3s", "--backoff=100ms")
    queue = HttpQueue(list(nodes.members.values()), QUEUE)
    # The last digits of a duration identify the job. Every other job is shorter, and would overtake its predecessor.
    by_key = {f"{key:02}": [f"0.0{4 * (turn % 2)}00{turn:02}{key:02}" for turn in range(50)] for key in range(20)}
    queue.send(*({"key": key, "value": job} for key, jobs in by_key.items() for job in jobs))
    total = sum(map(len, by_key.values()))

    # The worker begins at the leader, so it loses its connection too.
    leader = queue.call("GET", f"/topics/{QUEUE}")[1]["partitions"][0]["leader"]
    worker = _start(stage, [nodes[node].url() for node in (leader, *(nodes.members.keys() - {leader}))], 50)
    until("the worker has finished some jobs", lambda: len(_done(worker)) >= 100, WITHIN, every=0.005)
    worker.pause()
    nodes[leader].process.kill()
    assert len(_done(worker)) < total
    worker.resume()

    queue.wait_counts(waiting=0, blocked=0, delayed=0, running=0, failed=0)
    assert worker.terminate(WITHIN) == 0
    done = _done(worker)
    for key, jobs in by_key.items():
        # A job may run again, but never after a later job of its key.
        assert [job for job, _ in groupby(job for job in done if job.endswith(key))] == jobs
