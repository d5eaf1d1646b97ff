"""A running job stays with its worker through elections, restarts and moves."""

import json
import time
from collections import Counter
from contextlib import ExitStack, closing
from http.client import HTTPConnection

import pytest

from system.harness.nodes import Nodes
from until import until

from .commands import Shop
from .http_queue import WITHIN, HttpQueue


def _leader(nodes: Nodes, topic: str) -> int:
    return until("a broker leads", lambda: nodes.json("topic", "describe", topic)["partitions"][0]["leader"], WITHIN)


def _kill_leader(nodes: Nodes, topic: str) -> int:
    leader = _leader(nodes, topic)
    nodes[leader].process.kill()
    return leader


def test_an_ordered_job_holds_its_key_through_a_kill_and_a_move(start_nodes):
    nodes = start_nodes(3, restore_after=600)
    nodes.run("queue", "create", "mail", "--ordered", "--max-fetch=0", "--lock=5m")
    queue = HttpQueue(list(nodes.members.values()), "mail")
    queue.send_keyed("a1", "a2", "b1", "a3")
    a1, b1 = queue.take("a1", "b1")

    killed = _kill_leader(nodes, "mail")
    queue.accept(b1)
    queue.take()
    queue.accept(a1)
    (a2,) = queue.take("a2")

    nodes.start(killed)
    nodes.wait_healthy()
    nodes.add()
    drained = _leader(nodes, "mail")
    nodes.run("cluster", "drain", drained)
    until("the partition has moved", lambda: drained not in nodes.replicas("mail")[0], WITHIN, every=0.5)
    queue.take()
    queue.accept(a2)
    queue.take("a3")


def test_a_long_lease_outlasts_an_immediate_kill(start_nodes):
    nodes = start_nodes(3, restore_after=600)
    nodes.run("queue", "create", "mail", "--lock=5m", "--max-fetch=0")
    queue = HttpQueue(list(nodes.members.values()), "mail")
    queue.send({"value": "a"}, {"value": "b"})
    leader = nodes[_leader(nodes, "mail")]

    jobs = queue.take("a", "b")
    leader.process.kill()

    queue.send({"value": "c"})
    queue.accept(*jobs, *queue.take("c"))


def test_short_leases_outlast_a_stop_of_all_nodes_that_ends_with_the_leader(start_nodes):
    nodes = start_nodes(3, restore_after=600)
    nodes.run("queue", "create", "mail", "--lock=1m")
    queue = HttpQueue(list(nodes.members.values()), "mail")
    queue.send({"value": "a"}, {"value": "b"})
    leader = _leader(nodes, "mail")
    first, second = (number for number in nodes.members if number != leader)

    nodes[first].stop()
    jobs = queue.lease()
    nodes[second].stop()
    nodes[leader].stop()

    # The former followers elect a leader, so only what they have stored counts.
    nodes.start(first, second)
    queue.accept(*jobs, *queue.take("b"))


def test_a_leader_that_resumes_delivers_no_cancelled_job(start_nodes):
    nodes = start_nodes(3, restore_after=600)
    names = [f"mail-{number}" for number in range(12)]
    for name in names:
        nodes.run("queue", "create", name)
    leader = _leader(nodes, names[0])
    old = nodes[leader]
    others = [node for node in nodes.members.values() if node is not old]
    names = [name for name in names if _leader(nodes, name) == leader]
    due_ms = int(time.time() * 1000) + 5_000

    # Workers wait at the old leader, whose jobs come due while it is frozen.
    with ExitStack() as stack:
        workers = [stack.enter_context(closing(HTTPConnection(old.address("http"), timeout=WITHIN))) for _ in names]
        for name, worker in zip(names, workers, strict=True):
            HttpQueue([old], name).send({"value": "cancelled", "timestamp_ms": due_ms})
            worker.request("POST", f"/topics/{name}/leases?consumer={name}&wait_ms=12000")
            HttpQueue([old], name).wait_counts(delayed=1)
        old.process.pause()

        for name in names:
            status, answer = HttpQueue(others, name).call("POST", f"/topics/{name}/cancel?consumer={name}&job=0:0")
            assert status == 200, answer
        until("the jobs are due", lambda: time.time() * 1000 > due_ms + 100, WITHIN)

        old.process.resume()
        assert not any(json.load(worker.getresponse()).get("messages") for worker in workers)


def test_a_stored_lease_outlasts_a_kill(start_nodes):
    nodes = start_nodes(3, restore_after=600)
    nodes.run("queue", "create", "mail", "--lock=1m")
    queue = HttpQueue(list(nodes.members.values()), "mail")
    queue.send({"value": "long"})
    (job,) = queue.take("long")

    # This job is due when the first has been running for two seconds.
    queue.send({"value": "later", "delay_ms": 2_000})
    queue.accept(*queue.take("later"))
    _kill_leader(nodes, "mail")

    queue.take()
    assert queue.ack("renew", job) == ["done"]
    queue.accept(job)


def test_a_new_lease_outlasts_the_restart_of_a_single_node(start_node):
    node = start_node()
    node.run("queue", "create", "mail", "--lock=1m")
    queue = HttpQueue([node], "mail")
    queue.send({"value": "job"})
    (job,) = queue.take("job")

    node.restart()
    queue.take()
    queue.accept(job)


@pytest.mark.timeout(600)
def test_a_rolling_restart_runs_no_job_twice(stage, start_nodes):
    nodes = start_nodes(3, restore_after=600)
    script = (
        'job=$(cat); echo "$job" >> ran; case $job in long*) until [ -e end ]; do sleep 0.3; done;; *) sleep 0.2;; esac'
    )
    sent = [f"long-{number}" for number in range(3)]

    with closing(Shop(stage, nodes.bootstrap)) as shop:
        shop.queue("create", "--partitions=3", "--lock=30s")
        shop.queue("send", *sent)
        for name in ("first", "second"):
            shop.worker(name, script, "--concurrency=4")

        for number, node in nodes.members.items():
            for partition in range(3):
                jobs = [f"short-{number}-{partition}-{job}" for job in range(30)]
                shop.queue("send", f"--partition={partition}", *jobs)
                sent += jobs
            node.restart()
            nodes.wait_healthy()

        (stage.dir / "end").touch()
        until("no job is unfinished", lambda: not shop.states(), 2 * WITHIN, every=0.5)
        assert Counter(shop.lines("ran")) == Counter(sent)
