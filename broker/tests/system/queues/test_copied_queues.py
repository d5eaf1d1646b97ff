"""A backup and a link carry a queue with many scheduled jobs, and a queue with held keys."""

import json
import os
import random
import time
from typing import Any

import pytest
from confluent_kafka import Producer

from cluster import NOT_YET
from linked import Link, flotilla
from stage import Stage, binary, run
from system.backup.case import Case
from until import until

# The default needs about twenty pages, and three requests to install them.
SCHEDULED = int(os.environ.get("E2E_SCHEDULED_JOBS", "10000"))
WITHIN = 120 + SCHEDULED // 1_000
DAY_MS = 86_400_000
# The positions of groups are a few state files older than the recovery point.
POSITIONS_MS = 2_000
# The offsets of scheduled jobs at the start, in the middle and at the end of the queue.
FIRST, MIDDLE, LAST = 0, SCHEDULED // 2 * 2, 2 * SCHEDULED - 2

pytestmark = pytest.mark.timeout(300 + SCHEDULED // 500)


def _take(bootstrap: str, count: int) -> list[str]:
    """Finishes this many jobs, and returns their values."""
    argv = [binary("flotilla"), "consume", "mail", "--share", "mail", "--count", count, "--bootstrap", bootstrap]
    return run(argv, within=WITHIN, check=True).stdout.split()


def _fill_with_reminders(bootstrap: str) -> None:
    """Leaves scheduled jobs with random times at the even offsets, and finished jobs between them."""
    flotilla(bootstrap, "queue", "create", "mail")
    flotilla(bootstrap, "group", "alter", "mail", "--config", "share.fetch.max.records=1000")
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    now_ms = int(time.time() * 1_000)

    for job in range(SCHEDULED):
        producer.produce("mail", f"reminder-{job}", timestamp=now_ms + random.randrange(DAY_MS, 6 * DAY_MS))
        producer.produce("mail", "due")
        if job % 10_000 == 0:
            assert producer.flush(WITHIN) == 0
    assert producer.flush(WITHIN) == 0
    assert set(_take(bootstrap, SCHEDULED)) == {"due"}


def _jobs(bootstrap: str) -> list[tuple[Any, ...]]:
    jobs = json.loads(flotilla(bootstrap, "queue", "jobs", "mail", "--json"))["jobs"]
    return [(job["value"], job["state"], job["attempts"], job.get("due_ms"), job.get("reason")) for job in jobs]


def _change_reminders(bootstrap: str) -> None:
    flotilla(bootstrap, "queue", "cancel", "mail", f"0:{FIRST}", f"0:{LAST}")
    flotilla(bootstrap, "queue", "retry", "mail", f"0:{MIDDLE}")


def _check_reminders(bootstrap: str, first_jobs: list[tuple[Any, ...]]) -> None:
    assert _jobs(bootstrap) == first_jobs

    flotilla(bootstrap, "queue", "send", "mail", "new")
    assert _take(bootstrap, 2) == [f"reminder-{MIDDLE // 2}", "new"]

    words = ["group", "reset-offsets", "mail", "--to", "earliest", "--dry-run", "--bootstrap", bootstrap]
    reset = run([binary("flotilla"), *words], within=WITHIN, check=True)
    assert f"up to {SCHEDULED + 4} finished jobs" in reset.stderr.replace(",", "")


def _hold_keys(bootstrap: str) -> None:
    """The first jobs of ann, bob and eve fail at the offsets 0 to 2, and block the second jobs."""
    flotilla(bootstrap, "queue", "create", "mail", "--ordered", "--on-failure", "hold")
    jobs = [f"{key}:{key}-{step}" for step in ("pays", "ships") for key in ("ann", "bob", "eve")]
    flotilla(bootstrap, "queue", "send", "mail", "--key-separator=:", *jobs)
    _reject(bootstrap, 3, "card declined")


def _reject(bootstrap: str, count: int, reason: str) -> None:
    worker = ["queue", "work", "mail", "-b", bootstrap, "--count", count, "--reject-status", 3]
    run([binary("flotilla"), *worker, "--", "sh", "-c", f"echo {reason} >&2; exit 3"], within=WITHIN, check=True)


def _await_same_jobs(link: Link) -> None:
    until("the standby follows", lambda: _jobs(link.here) == _jobs(link.source), WITHIN, every=0.5, ignoring=NOT_YET)


def _succeeds(link: Link, *words: str) -> None:
    done = run(link.argv(*words, "--json"), within=WITHIN)
    assert done.returncode == 0, done.stdout + done.stderr
    assert json.loads(done.stdout)["warnings"] == []


@pytest.fixture
def link(stage: Stage, start_node) -> Link:
    return Link(stage, start_node(name="source").bootstrap, start_node().bootstrap)


def test_a_standby_follows_many_scheduled_jobs(link: Link) -> None:
    _fill_with_reminders(link.source)
    link.start()
    _await_same_jobs(link)
    until("the clusters are equal", lambda: link.command("verify").returncode == 0, WITHIN, every=1)

    _change_reminders(link.source)
    _await_same_jobs(link)
    _succeeds(link, "promote")

    _check_reminders(link.here, _jobs(link.source))


def test_a_restore_brings_back_many_scheduled_jobs(case: Case) -> None:
    site = case.start()
    _fill_with_reminders(site.bootstrap)
    site.wait_backed_up(POSITIONS_MS)
    _change_reminders(site.bootstrap)
    site.wait_backed_up(POSITIONS_MS)
    first_jobs = _jobs(site.bootstrap)
    site.kill()

    newest = max((case.dir / "bucket").rglob("state/*-broker-*.json"))
    assert newest.stat().st_size < 2 * SCHEDULED, "a state file contains only the changes"

    spare = case.spare()
    assert case.restore(spare)["warnings"] == []
    _check_reminders(spare.bootstrap, first_jobs)

    for file in (case.dir / "bucket").rglob("state/*-jobs-*.bin"):
        file.unlink()
    case.refuses("a missing job file is a gap", case.bucket.check(), "-jobs-", "it is missing")


def test_a_standby_follows_held_jobs(link: Link) -> None:
    _hold_keys(link.source)
    link.start()
    _await_same_jobs(link)
    assert [job[1] for job in _jobs(link.here)] == ["held"] * 3 + ["blocked"] * 3

    flotilla(link.source, "queue", "retry", "mail", "0:2")
    _reject(link.source, 1, "card expired")
    flotilla(link.source, "queue", "retry", "mail", "0:0")
    flotilla(link.source, "queue", "cancel", "mail", "0:1")
    _await_same_jobs(link)
    _succeeds(link, "promote")

    assert "card expired" in flotilla(link.here, "queue", "show", "mail", "0:2")
    assert sorted(_take(link.here, 3)) == ["ann-pays", "ann-ships", "bob-ships"]
    assert [job[:2] for job in _jobs(link.here)] == [("eve-pays", "held"), ("eve-ships", "blocked")]


def test_a_restore_brings_back_held_jobs(case: Case) -> None:
    site = case.start()
    _hold_keys(site.bootstrap)
    site.command("queue", "retry", "mail", "0:0")
    site.wait_backed_up(POSITIONS_MS)

    spare = case.spare()
    assert case.restore(spare)["warnings"] == []

    assert _take(spare.bootstrap, 2) == ["ann-pays", "ann-ships"]
    assert [job[1] for job in _jobs(spare.bootstrap)] == ["held"] * 2 + ["blocked"] * 2
    assert "card declined" in spare.command("queue", "show", "mail", "0:1")


def test_a_restored_queue_knows_how_each_job_has_ended(case: Case) -> None:
    site = case.start()
    site.command("queue", "create", "mail")
    for state in ("failed", "cancelled", "finished"):
        site.command("queue", "send", "mail", f"--id={state}", "job")
    _reject(site.bootstrap, 1, "card declined")
    site.command("queue", "cancel", "mail", "--id=cancelled")
    _take(site.bootstrap, 1)
    site.wait_backed_up(POSITIONS_MS)

    spare = case.spare()
    case.restore(spare)
    for state in ("failed", "cancelled", "finished"):
        assert f'"state":"{state}"' in spare.command("queue", "send", "mail", f"--id={state}", "job", "--json")
