"""A request that acknowledges jobs and leases the next jobs."""

import json
from concurrent.futures import ThreadPoolExecutor
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest

from .http_queue import WITHIN, HttpQueue

ACKS = "/topics/mail/acks?consumer=mail"
ORDERS = pytest.mark.parametrize("order", ["--ordered=false", "--ordered"])


def step(queue, jobs, most=1):
    return queue.call("POST", f"{ACKS}&lease={most}", {"accept": [job["receipt"] for job in jobs]})


@ORDERS
@pytest.mark.parametrize("most", [1, 50])
def test_a_step_is_one_request_to_the_leader(start_node, order, most):
    node = start_node()
    node.run("queue", "create", "mail", "--max-fetch=0", order)
    queue = HttpQueue([node], "mail")
    values = [f'job "{number}"' for number in range(3 * most)]
    queue.send(*({"key": str(number % most), "value": value} for number, value in enumerate(values)))
    jobs = queue.lease(most, 20_000)

    def requests():
        series = 'flotilla_kafka_requests_total{{api="{}"}}'
        return [node.metric(series.format(api)) for api in ("ShareFetch", "ShareAcknowledge")]

    assert queue.ack("renew", *jobs) == ["done"] * most
    fetches, acknowledgements = requests()
    delivered = []
    while jobs:
        delivered += [job["value"] for job in jobs]
        status, answer = step(queue, jobs, most)
        assert (status, answer["results"]) == (200, {job["receipt"]: "done" for job in jobs})
        jobs = answer["messages"]

    assert delivered == values
    fetches_after, acknowledgements_after = requests()
    assert acknowledgements_after == acknowledgements
    # For its metrics, the broker itself lists the keys of an ordered queue with a ShareFetch.
    assert order == "--ordered" or fetches_after == fetches + 3


@ORDERS
def test_a_lost_lock_leases_nothing_and_fails_no_other_worker(start_node, order):
    node = start_node()
    node.run("queue", "create", "mail", "--max-fetch=0", "--lock=1h", order)
    queue = HttpQueue([node], "mail")
    queue.send(*({"key": str(number), "value": str(number)} for number in range(304)))
    first = queue.lease(12, 20_000)
    assert queue.ack("reject", *first[:4]) == ["done"] * 4

    def lose(job):
        for _ in range(20):
            status, answer = step(queue, [job])
            assert (status, answer["results"], answer.get("messages")) == (409, {job["receipt"]: "lost"}, None)

    def work(job):
        jobs = [job]
        delivered = []
        while jobs:
            delivered += jobs
            status, answer = step(queue, jobs)
            assert status == 200, answer
            jobs = answer["messages"]
        return delivered

    with ThreadPoolExecutor(12) as workers:
        losers = [workers.submit(lose, job) for job in first[:4]]
        delivered = [job for jobs in workers.map(work, first[4:]) for job in jobs]
        for loser in losers:
            loser.result()

    assert sorted(int(job["value"]) for job in delivered) == list(range(4, 304))
    assert {job["deliveries"] for job in delivered} == {1}


def test_no_job_is_delivered_before_the_acknowledgement_is_committed(start_nodes):
    nodes = start_nodes(3)
    nodes.run("queue", "create", "mail", "--replicas=3")
    queue = HttpQueue(list(nodes.members.values()), "mail")
    queue.send({"value": "first"}, {"value": "second"})
    (job,) = queue.lease(1, 20_000)

    leader = nodes.json("topic", "describe", "mail")["partitions"][0]["leader"]
    for follower in {1, 2, 3} - {leader}:
        nodes[follower].process.kill()

    body = json.dumps({"accept": [job["receipt"]]}).encode()
    with pytest.raises(HTTPError) as refusal:
        urlopen(f"{nodes[leader].url()}{ACKS}&lease=1", body, WITHIN)
    with refusal.value as response:
        assert response.status in (503, 504) and "messages" not in json.load(response)
