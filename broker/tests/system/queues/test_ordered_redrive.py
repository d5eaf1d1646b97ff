"""A redrive into an ordered queue puts each job behind the other jobs of its key."""

from system.harness.node import Node
from until import until

from .http_queue import WITHIN, HttpQueue

KEYS = "abcdef"
SETTINGS = ("--attempts=1", "--max-fetch=0", "--lock=5m")


def _fail(node: Node, *jobs: str) -> list[str]:
    """Returns the ids of the jobs, once they have dead letters."""
    queue = HttpQueue([node], "mail")
    queue.send_keyed(*jobs)
    leased = queue.take(*jobs)
    assert queue.ack("reject", *leased) == ["done"] * len(jobs)

    def failed() -> set[str]:
        return {job["value"] for job in node.json("queue", "jobs", "mail", "--state=failed")["jobs"]}

    until("the jobs have failed", lambda: failed() >= set(jobs), WITHIN)
    return [job["id"] for job in leased]


def _by_key(node: Node, name: str) -> dict[str, list[tuple[int, str]]]:
    """The partitions and the values of the unfinished jobs."""
    jobs = node.json("queue", "jobs", name)["jobs"]
    return {key: [(job["partition"], job["value"]) for job in jobs if job["key"] == key] for key in KEYS}


def _check_follows(node: Node, name: str, *numbers: int) -> None:
    keys = _by_key(node, name)
    assert len({jobs[0][0] for jobs in keys.values()}) > 1
    for key, jobs in keys.items():
        assert jobs == [(jobs[0][0], f"{key}{number}") for number in numbers]


def test_a_redrive_follows_keys_that_new_partitions_have_moved(start_node):
    node = start_node()
    node.run("queue", "create", "mail", "--ordered", "--partitions=2", *SETTINGS)
    ids = _fail(node, *(f"{key}1" for key in KEYS))
    _fail(node, *(f"{key}2" for key in KEYS))
    node.run("topic", "alter", "mail", "--partitions", 3)
    _fail(node, *(f"{key}3" for key in KEYS))
    HttpQueue([node], "mail").send_keyed(*(f"{key}4" for key in KEYS))

    node.run("queue", "redrive", "mail", *ids)
    node.run("queue", "redrive", "mail")
    _check_follows(node, "mail", 4, 1, 2, 3)


def test_only_an_ordered_target_gets_the_jobs_by_key(start_node):
    node = start_node()
    node.run("queue", "create", "mail", *SETTINGS)
    node.run("queue", "create", "ordered", "--ordered", "--partitions=3")
    node.run("queue", "create", "plain", "--partitions=3")

    HttpQueue([node], "ordered").send_keyed(*(f"{key}0" for key in KEYS))
    _fail(node, *(f"{key}1" for key in KEYS))
    assert HttpQueue([node], "mail").call("POST", "/topics/mail/redrive?consumer=mail&to=ordered")[0] == 200
    _check_follows(node, "ordered", 0, 1)

    _fail(node, *(f"{key}2" for key in KEYS))
    node.run("queue", "redrive", "mail", "--to=plain")
    assert _by_key(node, "plain") == {key: [(0, f"{key}2")] for key in KEYS}
