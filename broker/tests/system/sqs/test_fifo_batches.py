"""A receive from a FIFO queue returns several messages of one group."""

from concurrent.futures import ThreadPoolExecutor

from system.queues.http_queue import HttpQueue
from until import until

from .clients import client
from .steps import WITHIN, create, delete, release


def _send(sqs, url, bodies):
    """The group of a message is its first character."""
    for first in range(0, len(bodies), 10):
        entries = [
            {"Id": body, "MessageBody": body, "MessageGroupId": body[0], "MessageDeduplicationId": body}
            for body in bodies[first : first + 10]
        ]
        assert len(sqs.send_message_batch(QueueUrl=url, Entries=entries)["Successful"]) == len(entries)


def _receive(sqs, url, most=10):
    return sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=most, VisibilityTimeout=600).get("Messages", [])


def _bodies(messages):
    return [message["Body"] for message in messages]


def test_one_worker_gets_a_full_batch_of_a_group_and_other_entrances_get_one_job(node, sqs):
    url = create(sqs, "jobs.fifo")
    jobs = [f"a{number}" for number in range(32)]
    _send(sqs, url, jobs)

    with ThreadPoolExecutor(8) as workers:
        for first in (0, 10, 20):
            (batch,) = filter(None, workers.map(lambda _: _receive(sqs, url), range(8)))
            assert _bodies(batch) == jobs[first : first + 10]
            for message in batch:
                delete(sqs, url, message)

    HttpQueue([node], "jobs.fifo").take("a30")

    node.run("queue", "create", "orders", "--ordered", "--max-fetch=0")
    _send(sqs, "orders", ["a0", "a1", "b0"])
    assert _bodies(_receive(sqs, "orders")) == ["a0", "b0"]


def test_a_group_stays_blocked_through_an_election_until_its_whole_batch_has_ended(nodes):
    url = create(client(nodes[1]), "jobs.fifo")
    _send(client(nodes[1]), url, ["a0", "a1", "a2", "a3"])
    leader = nodes.json("topic", "describe", "jobs.fifo")["partitions"][0]["leader"]
    sqs = client(nodes[leader % 3 + 1], retries={"total_max_attempts": 10})

    a0, a1, a2 = until("a batch arrives", lambda: _receive(sqs, url, 3), WITHIN)
    release(sqs, url, [a0])
    nodes[leader].process.kill()

    delete(sqs, url, a1)
    _send(sqs, url, ["b0"])
    assert _bodies(until("the new leader delivers", lambda: _receive(sqs, url), WITHIN)) == ["b0"]

    release(sqs, url, [a2])
    assert _bodies(_receive(sqs, url)) == ["a0", "a2", "a3"]


def test_a_cluster_of_level_14_returns_one_message_of_a_group(start_node):
    sqs = client(start_node("--max-feature-level", 14))
    url = create(sqs, "jobs.fifo")
    _send(sqs, url, ["a0", "a1"])

    assert _bodies(_receive(sqs, url)) == ["a0"]
