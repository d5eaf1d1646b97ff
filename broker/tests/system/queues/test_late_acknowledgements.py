"""The result of an acknowledgement is true, even if a failover or a reset has overtaken the worker."""

from concurrent.futures import ThreadPoolExecutor

from until import until

from .http_queue import WITHIN, HttpQueue

RESETS = 10


def test_a_new_leader_tells_a_dead_letter_from_a_repeated_acceptance(start_nodes):
    nodes = start_nodes(3)
    nodes.run("queue", "create", "mail", "--partitions=1", "--lock=1h", "--backoff=0", "--max-fetch=0")
    queue = HttpQueue([nodes[number] for number in (1, 2, 3)], "mail")
    queue.send({"value": "accepted"}, {"value": "rejected"})

    accepted, stale = queue.take("accepted", "rejected")
    queue.accept(accepted)
    assert queue.ack("release", stale) == ["done"]
    assert queue.ack("reject", *queue.take("rejected")) == ["done"]
    until("the letter is settled", lambda: nodes.json("group", "describe", "mail")["lag"] == 0, WITHIN)

    [partition] = nodes.json("topic", "describe", "mail")["partitions"]
    nodes[partition["leader"]].stop()
    assert queue.ack("accept", stale) == ["lost"]
    assert queue.ack("accept", accepted) == ["done"]


def test_each_confirmed_rejection_gets_a_dead_letter_despite_resets(start_node):
    node = start_node()
    node.run("queue", "create", "mail", "--partitions=1", "--lock=1h")
    queue = HttpQueue([node], "mail")
    queue.send({"value": "a"})

    def reset():
        for _ in range(RESETS):
            words = ("group", "reset-offsets", "mail", "--to-earliest", "--execute")
            until("the group is reset", lambda words=words: node.run(*words, check=False).returncode == 0, WITHIN)

    rejected = 0
    with ThreadPoolExecutor() as pool:
        resetting = pool.submit(reset)
        while not resetting.done() or not rejected:
            rejected += sum(queue.ack("reject", job) == ["done"] for job in queue.lease(wait_ms=100))
        resetting.result()

    until("each letter is written", lambda: node.json("queue", "describe", "mail")["failed"] >= rejected, WITHIN)
