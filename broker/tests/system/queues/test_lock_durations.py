"""How long the locks of a worker over HTTP last."""

import json
from contextlib import suppress
from urllib.request import urlopen

import pytest

from .http_queue import HttpQueue

LEASES = "/topics/mail/leases?consumer=mail"
ACKS = "/topics/mail/acks?consumer=mail"


def test_a_lease_and_a_renewal_replace_the_queues_lock_and_its_backoff(start_node):
    node = start_node()
    node.run("queue", "create", "mail", "--lock=1h", "--backoff=10m", "--attempts=9")
    queue = HttpQueue([node], "mail")
    queue.send({"value": "a"}, {"value": "b"})

    _, leased = queue.call("POST", "/leases?queues=mail&lock_ms=43200000")
    (first,) = leased["messages"]
    assert leased["lock_ms"] == 43_200_000

    assert queue.ack("renew", first, lock_ms=0) == ["done"]
    queue.wait_counts(waiting=2)
    (first,) = queue.lease()
    assert (first["value"], first["deliveries"]) == ("a", 2)

    _, leased = queue.call("POST", f"{ACKS}&lease=1&lock_ms=100", {"accept": [first["receipt"]]})
    assert (leased["messages"][0]["value"], leased["lock_ms"]) == ("b", 100)
    (second,) = queue.take("b")

    for path, body in [
        (f"{LEASES}&lock_ms=43200001", None),
        (ACKS, {"renew": [second["receipt"]], "lock_ms": 43_200_001}),
        (ACKS, {"accept": [second["receipt"]], "lock_ms": 1}),
        (f"{ACKS}&lock_ms=1", {"renew": [second["receipt"]]}),
    ]:
        status, answer = queue.call("POST", path, body)
        assert status == 400 and "lock_ms" in answer["error"], (path, body)
    queue.wait_counts(running=1)


@pytest.mark.parametrize("most", [1, 100])
def test_a_worker_that_gives_up_on_a_throttled_lease_leaves_no_lock(start_node, most):
    node = start_node()
    node.run("queue", "create", "mail", "--lock=1h", "--max-fetch=0")
    queue = HttpQueue([node], "mail")
    # This job uses the burst of 10 seconds, and overdraws the quota for 5 more.
    queue.send({"value": "x" * 300_000})
    node.run("quota", "set", "ANONYMOUS", "--read", 20_000)
    assert len(queue.lease()) == 1
    queue.send({"value": "small"})

    # On a slow machine, the quota may allow the lease before the timeout.
    with suppress(TimeoutError), urlopen(f"{node.url()}{LEASES}&max={most}", b"", timeout=1) as response:
        queue.ack("postpone", *json.load(response)["messages"], delay_ms=0)

    (job,) = queue.take("small")
    assert job["deliveries"] == 1


@pytest.mark.parametrize("most", [1, 100])
def test_a_lease_that_its_leader_answers_after_the_worker_gave_up_leaves_no_lock(start_nodes, most):
    nodes = start_nodes(2, restore_after=3600)
    nodes.run("queue", "create", "mail", "--lock=1h", "--max-fetch=0", "--partitions=1", "--replicas=1")
    (partition,) = nodes.json("topic", "describe", "mail")["partitions"]
    leader = nodes[partition["leader"]]
    other = nodes[3 - partition["leader"]]

    # The first job opens the connection to the leader.
    queue = HttpQueue([other], "mail")
    queue.send({"value": "first"})
    queue.accept(*queue.take("first"))
    values = [f"job {number}" for number in range(most)]
    queue.send(*({"value": value} for value in values))

    leader.process.pause()
    with pytest.raises(TimeoutError):
        urlopen(f"{other.url()}{LEASES}&max={most}&wait_ms=20000", b"", timeout=0.3)
    leader.process.resume()

    assert [job["deliveries"] for job in queue.take(*values)] == [1] * most
