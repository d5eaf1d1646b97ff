"""A job has one id, by which commands and the HTTP API show, retry, cancel, redrive and discard it."""

import base64
import json
import sys
import urllib.error
import urllib.request
from typing import Any

import pytest

from stage import Stage
from system.queues.mail import WITHIN, Mail
from until import until


@pytest.fixture
def mail(start_node) -> Mail:
    return Mail(start_node())


def _http(mail: Mail, method: str, path: str, **body: object) -> tuple[int, Any]:
    request = urllib.request.Request(mail.node.url() + path, json.dumps(body).encode() if body else None, method=method)
    try:
        with urllib.request.urlopen(request, timeout=WITHIN) as response:
            return response.status, json.load(response)
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)


def _states(mail: Mail, *ids: str) -> list[str]:
    return [json.loads(line)["state"] for line in mail.run("show", "--json", *ids).splitlines()]


def test_failed_jobs_are_redriven_and_discarded_by_their_ids(mail: Mail) -> None:
    # The ids of the failed jobs now differ from the offsets of their dead letters.
    mail.run("cancel", *mail.json("send", "unwanted", "unwanted")["ids"])
    mail.fail("a", "b", "c", "d", "e", "f", "g")

    assert "no failed job 0:0" in mail.run("redrive", "0:2", "0:0", status=1)
    assert "0:3" in mail.run("redrive", "0:3", "--dry-run")
    assert mail.jobs("waiting") == []
    assert "redrove 2 jobs" in mail.run("redrive", "0:4", "0:2", "0:2")
    assert mail.json("discard", "0:3", "0:5")["discarded"] == 2

    assert _http(mail, "POST", "/topics/mail/redrive?consumer=mail&job=0:6")[1]["redriven"] == 1
    assert _http(mail, "POST", "/topics/mail/discard?consumer=mail&job=0:7") == (200, {"discarded": 1})
    assert _http(mail, "POST", "/topics/mail/discard?consumer=mail&job=0:7")[0] == 404
    letters = _http(mail, "GET", "/topics/mail/dead-letters?consumer=mail")[1]["dead_letters"]
    assert [job["id"] for job in letters] == ["0:8"]
    assert mail.jobs("waiting") == ["a", "c", "e"]

    said = mail.run("cancel", "0:9", "0:0", "0:10", status=1)
    assert "cannot cancel job 0:0" in said
    assert _http(mail, "POST", "/topics/mail/cancel?consumer=mail&job=0:11")[0] == 200
    assert mail.jobs("waiting") == []


def test_show_finds_a_job_in_each_state_with_its_whole_content(stage: Stage, mail: Mail) -> None:
    mail.run("send", "done")
    mail.run("work", "--count=1", "--", "true")
    mail.fail("failed", "discarded")
    mail.run("discard", "0:2")
    image = stage.dir / "image"
    image.write_bytes(bytes(range(256)) * 9)
    mail.run("send", f"--file={image}", "--header=tenant=acme", "--key=ann")
    mail.run("send", "--delay=1d", "é" * 300)

    assert _states(mail, "0:0", "0:1", "0:2", "0:3", "0:4") == ["finished", "failed", "failed", "waiting", "scheduled"]
    assert [mail.json("show", job)["awaits_redrive"] for job in ("0:1", "0:2")] == [True, False]
    assert "exit status 1: no such user" in mail.run("show", "0:1")
    assert "\x1b" not in mail.run("show", "0:3")
    assert mail.run("show", "0:4", "--raw") == "é" * 300

    shown = mail.json("show", "0:3")
    assert base64.b64decode(shown["value_base64"]) == image.read_bytes()
    assert shown["headers"] == [{"key": "tenant", "value": "acme"}]
    generation = _http(mail, "GET", "/topics/mail/jobs?consumer=mail")[1]["generation"]
    assert _http(mail, "GET", "/queues/mail/jobs/0:3") == (200, {**shown, "generation": generation})
    assert [_http(mail, "GET", f"/queues/mail/jobs/{job}")[0] for job in ("0:5", "7:0", "x")] == [404, 404, 400]
    assert "has no job 0:5" in mail.run("show", "0:5", status=1)

    listed = mail.json("jobs", "--state=scheduled")["jobs"][0]
    assert (listed["value"], listed["truncated"]) == ("é" * 100 + "…", True)
    assert "é…" in mail.run("jobs")

    mail.node.run("topic", "trim", "mail", "--to", 2, "--yes")
    assert _states(mail, "0:0", "0:1") == ["deleted", "failed"]
    assert mail.json("show", "0:1")["value"] == "failed"


def test_a_retry_makes_only_the_chosen_jobs_due_and_outlasts_a_restart(mail: Mail) -> None:
    mail.run("create", "--attempts=3", "--backoff=1d")
    mail.run("send", "a", "b", "c")
    mail.run("work", "--count=3", "--", "sh", "-c", "echo database is down >&2; exit 1")
    mail.run("send", "due")
    mail.run("send", "--delay=1d", "x", "y", "z")

    counts = mail.json("describe")
    assert (counts["waiting"], counts["delayed"]) == (1, 6)
    assert "exit status 1: database is down" in mail.run("jobs", "--state=retrying")

    for _ in range(2):
        assert mail.json("retry", "0:1", "0:5")["retried"] == 2
    assert "0:99" in mail.run("retry", "0:99", status=1)
    mail.node.restart()
    until("the same jobs are due", lambda: mail.jobs("waiting") == ["b", "due", "y"], WITHIN)

    assert "scheduled jobs keep their times" in mail.run("retry")
    assert mail.jobs("scheduled") == ["x", "z"]
    assert _http(mail, "POST", "/queues/mail/retry?all=true") == (200, {"queue": "mail", "retried": 2, "not_ready": []})
    ran = mail.run("work", "--count=7", "--", "sh", "-c", 'echo "$(cat)$JOB_ATTEMPT"')
    assert ran.split() == ["a2", "b2", "c2", "due1", "x1", "y1", "z1"]


def test_a_list_of_failed_jobs_shows_the_error_without_colours(mail: Mail) -> None:
    mail.run("send", "python", "http")
    script = "import sys; print('\\x1b[31mred\\x1b[0m', file=sys.stderr); {}['recipient']"
    mail.run("work", "--count=1", "--", sys.executable, "-c", script)

    (job,) = _http(mail, "POST", "/topics/mail/leases?consumer=mail&wait_ms=20000")[1]["messages"]
    trace = "\x1b[1mTraceback\x1b[0m\n" + "  a frame\n" * 200 + "ValueError: no address"
    _http(mail, "POST", "/topics/mail/acks?consumer=mail", reject=[job["receipt"]], reason=trace)
    until("both jobs have failed", lambda: len(mail.jobs("failed")) == 2, WITHIN)

    first, second = mail.run("jobs", "--state=failed").splitlines()[1:3]
    assert "exit status 1: red | " in first
    assert "KeyError: 'recipient'" in first
    assert second.startswith(job["id"])
    assert "Traceback a frame" in second
    assert "ValueError: no address" in second


def test_workers_prefer_the_earlier_queue(mail: Mail) -> None:
    node = mail.node
    node.run("queue", "create", "urgent", "--partitions=3")
    mail.run("send", "m1", "m2", "m3")
    node.run("queue", "send", "urgent", "--key-separator=:", "a:u", "b:u", "c:u")

    script = 'echo "$JOB_QUEUE"; [ "$(cat)" != m1 ] || "$0" queue send urgent late > /dev/null'
    done = node.run("queue", "work", "urgent", "mail", "--count=6", "--", "sh", "-c", script, mail.argv("work")[0])
    assert done.stdout.split() == ["urgent"] * 3 + ["mail", "urgent", "mail"]

    node.run("queue", "send", "urgent", "first")
    leases = [_http(mail, "POST", "/leases?queues=urgent,mail&wait_ms=300")[1] for _ in range(3)]
    found = [(lease.get("queue"), [job["value"] for job in lease["messages"]]) for lease in leases]
    assert found == [("urgent", ["first"]), ("mail", ["m3"]), (None, [])]
    assert [_http(mail, "POST", f"/leases?queues={names}")[0] for names in ("mail,typo", "")] == [404, 400]


def test_the_http_api_lists_pauses_and_purges_queues(mail: Mail) -> None:
    mail.run("send", "a", "b")
    assert _http(mail, "POST", "/queues/mail/pause") == (200, {"queue": "mail", "paused": True})
    assert _http(mail, "POST", "/topics/mail/leases?consumer=mail")[1]["messages"] == []

    (listed,) = _http(mail, "GET", "/queues")[1]["queues"]
    assert (listed["name"], listed["waiting"], listed["paused"]) == ("mail", 2, True)

    assert _http(mail, "POST", "/queues/mail/purge")[1]["purged"] == 2
    assert _http(mail, "POST", "/queues/mail/resume")[0] == 200
    assert not mail.json("describe")["paused"]
    assert {_http(mail, "POST", f"/queues/mail.dead/{verb}")[0] for verb in ("pause", "purge", "retry")} == {404}
