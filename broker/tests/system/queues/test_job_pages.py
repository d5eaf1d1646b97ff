"""Jobs and failed jobs can be listed in pages to their end, in each order, over HTTP and with the command."""

import json
import time
from collections.abc import Callable
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest

from system.harness.node import Node
from until import until

from .http_queue import WITHIN, HttpQueue, Job

JOBS = "/topics/mail/jobs?consumer=mail"
LETTERS = "/topics/mail/dead-letters?consumer=mail"
CREATE = ("queue", "create", "mail", "--attempts=1", "--max-fetch=0", "--lock=1h")
HOUR_MS = 3_600_000


def _pages(ask: Callable[[str | None], Any], field: str, size: int) -> list[Job]:
    """The jobs of all pages. Checks that only the last page is short, and that it is not empty."""
    pages = [ask(None)]
    while cursor := pages[-1]["next_cursor"]:
        assert len(pages[-1][field]) == size
        pages.append(ask(cursor))

    assert len(pages) == 1 or 0 < len(pages[-1][field]) <= size
    return [job for page in pages for job in page[field]]


def _over_http(node: Node, path: str, size: int) -> list[Job]:
    field = "jobs" if path.startswith(JOBS) else "dead_letters"
    return _pages(lambda cursor: node.get(f"{path}&max={size}" + (f"&cursor={cursor}" if cursor else "")), field, size)


def _by_command(node: Node, size: int, *flags: str) -> list[Job]:
    words = ("queue", "jobs", "mail", f"--max={size}", *flags)
    return _pages(lambda cursor: node.json(*words, *(["--cursor", cursor] if cursor else [])), "jobs", size)


def _ids(jobs: list[Job]) -> list[str]:
    return [job["id"] for job in jobs]


def _send(queue: HttpQueue, timestamps: list[int], partitions: int, key: str | None = None) -> list[Job]:
    """Deals out one job for each timestamp."""
    jobs = [{"partition": number % partitions, "timestamp_ms": it} for number, it in enumerate(timestamps)]
    for first in range(0, len(jobs), 1000):
        some = jobs[first : first + 1000]
        for job, result in zip(some, queue.send(*({**it, "key": key, "value": "job"} for it in some)), strict=True):
            job.update(offset=result["offset"], id=f"{job['partition']}:{result['offset']}")
    return jobs


def _now_ms() -> int:
    return int(time.time()) * 1000


def _sorted(jobs: list[Job], *fields: str) -> list[str]:
    return _ids(sorted(jobs, key=lambda job: [job[field] for field in (*fields, "partition", "offset")]))


@pytest.mark.parametrize("backlog", [0, 33_000])
def test_each_order_lists_every_job_once(start_node, backlog):
    """Without workers, a group reads none of the scheduled jobs behind a large backlog."""
    node = start_node()
    node.run(*CREATE, "--partitions=3")
    queue = HttpQueue([node], "mail")
    now_ms = _now_ms()

    _send(queue, [now_ms - HOUR_MS] * backlog, 3)
    scheduled = _send(queue, [now_ms + HOUR_MS + number * 37 % 101 * 1000 for number in range(1500)], 3)
    by_time = _sorted(scheduled, "timestamp_ms")

    assert _ids(_over_http(node, f"{JOBS}&state=scheduled", 400)) == _sorted(scheduled)
    assert _ids(_over_http(node, f"{JOBS}&state=scheduled&order=due", 70)) == by_time
    assert _ids(_by_command(node, 1200, "--state=delayed", "--order=due")) == by_time
    assert node.get(f"{JOBS}&state=retrying&order=due")["jobs"] == []

    newest = _over_http(node, f"{JOBS}&state=delayed&order=newest", 400)
    for partition in range(3):
        own = [job for job in scheduled if job["partition"] == partition]
        assert _ids([job for job in newest if job["partition"] == partition]) == _ids(own)[::-1]


def test_the_orders_merge_partitions_and_states_and_follow_a_key(start_node):
    node = start_node()
    node.run(*CREATE, "--partitions=3")
    queue = HttpQueue([node], "mail")
    now_ms = _now_ms()

    due = _send(queue, [now_ms - HOUR_MS + number for number in range(20)], 3)
    keyed = _send(queue, [now_ms + 2 * HOUR_MS, now_ms + HOUR_MS], 1, "ann")
    later = _send(queue, [now_ms + 3 * HOUR_MS - number * 1000 for number in range(10)], 2)
    until("some jobs run", lambda: queue.lease(2, 200), WITHIN)

    for size in 1, 7, 20, 32:
        assert _ids(_over_http(node, JOBS, size)) == _sorted(due + keyed + later)
        assert _ids(_over_http(node, f"{JOBS}&order=due", size)) == _sorted(due + keyed + later, "timestamp_ms")
    assert _ids(_by_command(node, 1, "--key=ann", "--order=due")) == _ids(keyed)[::-1]

    node.run("queue", "cancel", "mail", *_ids(keyed + later))
    assert _ids(_over_http(node, f"{JOBS}&order=newest", 3)) == _ids(due)[::-1]


def test_the_newest_jobs_are_found_behind_a_gap(start_node):
    node = start_node()
    node.run(*CREATE, "--partitions=1")
    queue = HttpQueue([node], "mail")
    now_ms = _now_ms()

    scheduled = _send(queue, [now_ms + HOUR_MS + number * 1000 for number in range(50)], 1)
    queue.wait_counts(delayed=50)
    _send(queue, [now_ms - HOUR_MS] * 900, 1)

    assert _ids(_over_http(node, f"{JOBS}&state=scheduled&order=newest", 4)) == _ids(scheduled)[::-1]


def test_jobs_that_arrive_or_finish_between_pages_shift_nothing(start_node):
    node = start_node()
    node.run(*CREATE, "--partitions=2")
    queue = HttpQueue([node], "mail")
    now_ms = _now_ms()
    newest = _ids(_send(queue, [now_ms - HOUR_MS + number for number in range(8)], 2))[::-1]

    first = node.get(f"{JOBS}&order=newest&max=3")
    node.run("queue", "cancel", "mail", newest[0], newest[3])
    _send(queue, [now_ms] * 4, 2)
    second = node.get(f"{JOBS}&order=newest&cursor={first['next_cursor']}")

    assert (_ids(first["jobs"]), first["more"]) == (newest[:3], True)
    assert (_ids(second["jobs"]), second["more"], second["next_cursor"]) == (newest[4:], False, None)


def test_failed_jobs_are_listed_in_pages_with_the_held_jobs_first(start_node):
    node = start_node()
    node.run(*CREATE, "--ordered", "--on-failure=hold", "--partitions=1")
    queue = HttpQueue([node], "mail")
    queue.send_keyed("a", "b", "c")
    queue.ack("reject", *queue.take("a", "b", "c"))
    for number in range(8):
        queue.send({"value": f"job {number}"})
        queue.ack("reject", *queue.take(f"job {number}"))
    until("the dead letters are written", lambda: len(node.get(LETTERS)["dead_letters"]) == 8, WITHIN)
    node.run("queue", "discard", "mail", "0:6", "--yes")

    held = ["0:0", "0:1", "0:2"]
    letters = [f"0:{offset}" for offset in range(3, 11) if offset != 6]
    for size in 2, 3, 10:
        assert _ids(_over_http(node, f"{LETTERS}&order=due", size)) == letters
        assert _ids(_over_http(node, f"{LETTERS}&order=newest", size)) == letters[::-1]
        assert _ids(_by_command(node, size, "--state=failed")) == held + letters
    assert _ids(_by_command(node, 2, "--state=failed", "--order=newest")) == held[::-1] + letters[::-1]

    cursor = node.run("queue", "jobs", "mail", "--state=failed", "--max=9").stderr.split()[-1]
    rest = node.run("queue", "jobs", "mail", "--state=failed", "--cursor", cursor).stdout
    assert [line.split()[0] for line in rest.splitlines()] == ["ID", "0:10"]


def test_a_cursor_is_refused_by_every_other_list(start_node):
    node = start_node()
    node.run(*CREATE)
    queue = HttpQueue([node], "mail")
    queue.send({"value": "first"}, {"value": "second"})
    cursor = node.get(f"{JOBS}&max=1")["next_cursor"]

    def is_refused(path: str) -> bool:
        status, answer = queue.call("GET", path)
        return status == 400 and "invalid cursor" in answer["error"]

    assert not is_refused(f"{JOBS}&cursor={cursor}")
    for bad in "", "0:1", cursor[:-2], cursor[1:]:
        assert is_refused(f"{JOBS}&cursor={bad}")
    for other in f"{JOBS}&order=newest", f"{JOBS}&state=waiting", f"{JOBS}&key=ann", LETTERS:
        assert is_refused(f"{other}&cursor={cursor}")
    for path in f"{JOBS}&order=oldest", f"{LETTERS}&order=newest&partition=0&offset=0":
        assert queue.call("GET", path)[0] == 400

    refused = node.run("queue", "jobs", "mail", "--state=failed", "--cursor", cursor, check=False)
    assert refused.returncode == 1 and "invalid cursor" in refused.stderr

    node.run("queue", "delete", "mail", "--yes")
    node.run(*CREATE)
    assert is_refused(f"{JOBS}&cursor={cursor}")


def test_a_list_fails_while_a_partition_has_no_leader_and_its_cursor_stays_valid(start_nodes):
    nodes = start_nodes(3, restore_after=3600)
    nodes.run(*CREATE, "--partitions=3", "--replicas=1")
    leader = nodes.json("topic", "describe", "mail")["partitions"][1]["leader"]
    other = nodes[leader % 3 + 1]
    queue = HttpQueue([other], "mail")
    jobs = _send(queue, [_now_ms() - HOUR_MS + number for number in range(9)], 3)
    cursor = queue.call("GET", f"{JOBS}&order=due&max=2")[1]["next_cursor"]
    path = f"{JOBS}&order=due&cursor={cursor}"

    nodes[leader].process.kill()
    with pytest.raises(HTTPError) as refusal:
        urlopen(other.url() + path, timeout=WITHIN)
    assert refusal.value.code == 503, json.load(refusal.value)

    nodes.start(leader)
    assert _ids(queue.call("GET", path)[1]["jobs"]) == _ids(jobs[2:])


def test_the_list_of_queues_has_all_their_settings(start_node):
    node = start_node()
    flags = ("--ordered", "--on-failure=hold", "--retention=3d", "--expire-after=5d", "--backoff=2s")
    settings = node.json(*CREATE, *flags, "--rate=60/m", "--max-running=40")["settings"]
    node.post("/consumers", b'{"topic": "mail", "consumer": "mail.dead"}')

    (listed,) = node.json("queue", "list")["queues"]
    assert settings.items() <= listed.items()
    assert [queue["name"] for queue in node.get("/queues")["queues"]] == ["mail"]
