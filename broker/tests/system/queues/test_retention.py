"""A queue deletes its finished jobs, and keeps the others."""

import json
import time
import urllib.error
import urllib.request

import pytest

from linked import Link
from system.harness.node import Node
from system.queues.mail import DAY_MS, WITHIN
from system.queues.stored import first_offset, wait_for_start
from until import until

pytestmark = pytest.mark.long


def work(node: Node, queue: str, count: int, command: str = "true") -> None:
    node.run("queue", "work", queue, f"--count={count}", "--", command)


def values(node: Node, queue: str) -> list[str]:
    return sorted(job["value"] for job in node.json("queue", "jobs", queue)["jobs"])


def send_old(node: Node, topic: str, value: bytes) -> None:
    node.post(f"/topics/{topic}/messages?timestamp_ms={int(time.time() * 1000) - 15 * DAY_MS}", value)


def wait_for_a_round(node: Node) -> None:
    """Returns when retention has deleted a job that was finished after all earlier steps."""
    node.run("queue", "create", "clock", "--retention=0")
    end = first_offset(node, "clock") + 1
    node.run("queue", "send", "clock", "tick")
    work(node, "clock", 1)
    wait_for_start(node, "clock", end)


@pytest.mark.parametrize("retention", ["0", "1s"])
def test_retention_deletes_no_unfinished_job(start_node, retention: str) -> None:
    node = start_node()
    flags = {
        "paused": [],
        "scheduled": [],
        "retried": ["--backoff=1h"],
        "held": ["--ordered", "--on-failure=hold", "--attempts=1"],
        "old": [],
    }
    for queue, own in flags.items():
        node.run("queue", "create", queue, f"--retention={retention}", *own)
        node.run("topic", "alter", queue, "--config=segment.ms=100")
        node.run("queue", "send", queue, "done")
        work(node, queue, 1)
    node.run("queue", "create", "unread", f"--retention={retention}")
    node.run("topic", "create", "groupless", "-p1", "-cshare.delivery.delay.ms=0", f"-cretention.ms={retention}")
    node.run("topic", "create", "plain", "-p1", f"-cretention.ms={retention}")
    for queue in flags:
        wait_for_start(node, queue, 1)

    node.run("queue", "pause", "paused")
    node.run("queue", "send", "scheduled", "--delay=1d", "job")
    for queue in ("paused", "retried", "held"):
        node.run("queue", "send", queue, "--key=eve", "job")
    for queue in ("retried", "held"):
        work(node, queue, 1, "false")
    for topic in ("old", "unread", "groupless", "plain"):
        send_old(node, topic, b"job")

    wait_for_start(node, "plain", 1)
    wait_for_a_round(node)
    assert [first_offset(node, queue) for queue in (*flags, "unread", "groupless")] == [1] * len(flags) + [0, 0]
    assert [values(node, queue) for queue in (*flags, "unread")] == [["job"]] * (len(flags) + 1)

    work(node, "old", 1)
    wait_for_start(node, "old", 2)


def test_a_finished_job_keeps_its_id_and_a_failed_job_its_dead_letter(start_node) -> None:
    node = start_node()
    node.run("queue", "create", "mail", "--retention=0", "--attempts=1")
    node.run("queue", "send", "mail", "--id=invoice-7", "pay")
    work(node, "mail", 1)
    node.run("queue", "send", "mail", "broken")
    work(node, "mail", 1, "false")
    wait_for_start(node, "mail", 2)

    repeat = node.run("queue", "send", "mail", "--id=invoice-7", "pay")
    assert "finished" in repeat.stdout + repeat.stderr
    node.run("queue", "redrive", "mail")
    assert values(node, "mail") == ["broken"]


def test_http_sets_an_expiry_and_shortens_none_by_accident(start_node) -> None:
    node = start_node()

    def create(**fields: object) -> object:
        request = urllib.request.Request(f"{node.url()}/queues", json.dumps({"name": "codes", **fields}).encode())
        try:
            return json.load(urllib.request.urlopen(request, timeout=WITHIN))["expire_after_ms"]
        except urllib.error.HTTPError as error:
            return f"status {error.code}"

    assert create(expire_after_ms=0) == "status 400"
    assert [create(expire_after_ms=2_000), create(expire_after_ms=2_000), create()] == [2_000] * 3
    assert create(expire_after_ms=1_000) == "status 409"

    node.post("/topics/codes/messages", b"123456")
    wait_for_start(node, "codes", 1)


@pytest.mark.parametrize("flags", [[], ["--ordered"]], ids=["unordered", "ordered"])
def test_no_worker_gets_an_expired_job(start_node, flags: list[str]) -> None:
    node = start_node()
    node.run("queue", "create", "codes", "--expire-after=1d", *flags)
    # This job keeps all later ones in the log.
    node.run("queue", "send", "codes", "--key=bob", "--delay=1h", "later")
    expired = int(time.time() * 1000) - 2 * DAY_MS
    for code in ("first", "second"):
        node.post(f"/topics/codes/messages?key=eve&timestamp_ms={expired}", b"expired")
        node.run("queue", "send", "codes", "--key=eve", code)

    worker = node.run("queue", "work", "codes", "--count=2", "--", "cat")
    assert [worker.stdout.count(code) for code in ("expired", "first", "second")] == [0, 1, 1], worker
    assert values(node, "codes") == ["later"]
    node.wait_notice("an expiry, retention.bytes or a trim deleted the records")


def test_finished_jobs_wait_for_other_groups_and_the_status_names_what_pins_the_disk(start_node) -> None:
    node = start_node()
    node.run("queue", "create", "mail", "--retention=0")
    node.run("queue", "send", "mail", "--delay=1d", "reminder")
    node.run("group", "reset-offsets", "audit", "--topic=mail", "--to=1", "--execute")
    node.run("group", "reset-offsets", "second", "--share", "--topic=mail", "--to=1", "--execute")
    for _ in range(40):
        node.post("/topics/mail/messages", bytes(1_000_000))
    work(node, "mail", 40)

    node.wait_notice("queue 'mail'", "job 0:0 is unfinished")
    node.run("queue", "cancel", "mail", "0:0")
    wait_for_start(node, "mail", 1)
    node.wait_notice("share group 'second' has not finished job 0:1")

    node.run("group", "delete", "second", "--yes")
    wait_for_a_round(node)
    assert first_offset(node, "mail") == 1
    node.wait_notice("consumer group 'audit' has not read")

    node.run("group", "delete", "audit", "--yes")
    wait_for_start(node, "mail", 41)
    node.wait_status("the notice ends", lambda status: "queue 'mail'" not in str(status["notices"]))


def test_a_standby_misses_no_job_and_keeps_the_unfinished_ones_after_its_promotion(stage, start_node) -> None:
    source = start_node(name="source")
    standby = start_node()
    source.run("queue", "create", "mail", "--retention=0")
    source.run("queue", "send", "mail", "first")

    link = Link(stage, source.bootstrap, standby.bootstrap)
    running = link.start()
    work(source, "mail", 1)
    wait_for_start(standby, "mail", 1)
    running.terminate(WITHIN)

    source.run("queue", "send", "mail", "second")
    work(source, "mail", 1)
    send_old(source, "mail", b"third")
    wait_for_a_round(source)
    assert first_offset(source, "mail") == 1

    running.start()
    wait_for_start(standby, "mail", 2)
    promoted = link.command("promote", "--json")
    assert json.loads(promoted.stdout)["warnings"] == [], promoted
    wait_for_a_round(standby)
    assert values(standby, "mail") == ["third"]


def test_finished_jobs_wait_for_the_backup(stage, start_node) -> None:
    bucket = stage.dir / "bucket"
    bucket.mkdir()
    node = start_node(f"--bucket=file://{bucket}", "--backup-interval=1h")
    node.run("queue", "create", "plain", "--retention=0")
    node.run("topic", "alter", "plain", "--config=remote.log.copy.disable=true")
    node.run("queue", "create", "mail", "--retention=0")
    # A new leader may upload its first records at once.
    for end in (1, 2):
        for queue in ("mail", "plain"):
            node.run("queue", "send", queue, "job")
            work(node, queue, 1)
        wait_for_start(node, "plain", end)
    assert first_offset(node, "mail") < 2

    node.stop()
    node.flags[-1] = "--backup-interval=1s"
    node.start()
    wait_for_start(node, "mail", 2)


def test_the_end_of_tiering_deletes_no_unfinished_job_from_the_bucket(stage, start_node) -> None:
    bucket = stage.dir / "bucket"
    bucket.mkdir()
    node = start_node(f"--bucket=file://{bucket}", "--backup-interval=1s")
    node.run("queue", "create", "mail")
    tiering = ("topic", "alter", "mail", "-cremote.storage.enable=true", "-clocal.retention.bytes=0")
    until("the cluster knows its bucket", lambda: node.run(*tiering, check=False).returncode == 0, WITHIN, every=0.2)
    node.run("queue", "send", "mail", "done", "waiting")
    until("only the bucket has the jobs", lambda: node.metric("flotilla_log_bytes") == 0, WITHIN, every=0.5)
    work(node, "mail", 1)

    node.run("topic", "alter", "mail", "-cremote.storage.enable=false", "-cremote.log.delete.on.disable=true")
    wait_for_start(node, "mail", 1)
    assert values(node, "mail") == ["waiting"]


@pytest.mark.parametrize(("with_tls", "left"), [(True, ["b", "c"]), (False, [])])
def test_finished_jobs_are_deleted_under_access_control(stage, start_nodes, with_tls: bool, left: list[str]) -> None:
    node = start_nodes(1, with_tls=with_tls)[1]
    node.run("queue", "create", "mail", "--retention=0")
    node.run("queue", "send", "mail", "a", "b", "c")
    node.run("group", "reset-offsets", "audit", "--topic=mail", "--to=1", "--execute")

    password = stage.dir / "password"
    password.write_text("a long enough password")
    node.run("user", "create", "root", "--new-password-file", password)
    token = ("--token-file", stage.dir / "node-admin-token")
    node.run("cluster", "superuser", "root", *token)
    node.run("cluster", "access", "on", *token)
    login = ("--user", "root", "--password-file", password)

    def stored() -> list[str]:
        return node.run("consume", "mail", "--from-beginning", *login).stdout.split()

    node.run("queue", "work", "mail", "--count=3", *login, "--", "true")
    until("a job is deleted", lambda: len(stored()) < 3, WITHIN, every=0.5)
    assert stored() == left
