"""The commands of `flotilla queue` that send, hold back and delete jobs."""

import pytest

from stage import Stage
from system.queues.mail import WITHIN, Mail
from until import until


@pytest.fixture
def mail(start_node) -> Mail:
    return Mail(start_node())


def test_a_file_is_one_job_and_each_job_has_an_id(stage: Stage, mail: Mail) -> None:
    image = stage.dir / "image"
    image.write_bytes(b"\x89PNG\r\n" + bytes(range(256)) + b"\n")

    assert "cannot read file" in mail.run("send", f"--file={image}", f"--file={image}.absent", status=1)
    assert 'file "-" is too long' in mail.run("send", "--file=-", data=bytes(2 << 20), status=1)
    assert mail.json("send", f"--file={image}") == {"topic": "mail", "partition": 0, "records": 1, "ids": ["0:0"]}
    mail.run("work", "--count=1", "--", "sh", "-c", 'cat > "$0"', f"{image}.copy")
    assert image.with_suffix(".copy").read_bytes() == image.read_bytes()

    assert mail.run("send", data="é\nb\n".encode()) == "sent 2 records to mail, partition 0\nJob ids: 0:1 0:2\n"
    for whole in (image.read_bytes(), b'{\n  "a": 1\n}\n'):
        assert mail.run("send", data=whole).count("use --file") == 1

    mail.run("delete")
    mail.run("create", "--partitions=3")
    ids = mail.json("send", "--key-separator=:", *(f"{key}:{key}" for key in "abcdefgh"))["ids"]
    values = {job["id"]: job["value"] for job in mail.json("jobs")["jobs"]}
    assert [values[job] for job in ids] == list("abcdefgh")


def test_a_purge_spares_running_failed_and_later_jobs(stage: Stage, mail: Mail) -> None:
    mail.fail("broken")
    gate = stage.dir / "gate"
    script = 'until [ -e "$0" ]; do sleep 0.1; done; echo "ran $(cat)"'
    worker = stage.process("worker", mail.argv("work", "--", "sh", "-c", script, str(gate))).start()
    mail.run("send", "long")
    until("the job runs", lambda: mail.jobs("running") == ["long"], WITHIN)

    for _ in range(2):
        assert mail.json("pause")["paused"]
    assert "is paused" in mail.run("send", "a", "b")
    assert "is paused" in mail.run("describe")
    mail.run("send", "--delay=1d", "tomorrow")
    mail.run("cancel", *mail.json("send", "unwanted")["ids"])

    assert "now 3 jobs" in mail.answer("n", "purge")
    assert (mail.jobs("WAITING"), mail.jobs("DELAYED")) == (["a", "b"], ["tomorrow"])
    assert [mail.json("purge")["purged"] for _ in range(2)] == [3, 0]
    assert (mail.jobs("running"), mail.jobs("failed")) == (["long"], ["broken"])

    gate.touch()
    mail.run("send", "later")
    for _ in range(2):
        assert not mail.json("resume")["paused"]
    until("the later job runs", lambda: "ran later" in worker.log_since(), WITHIN)
    assert [line for line in worker.log_since().splitlines() if line.startswith("ran ")] == ["ran long", "ran later"]
    assert mail.json("describe")["dropped"] == 0


def test_discarded_jobs_are_never_redriven(mail: Mail) -> None:
    # The ids of the failed jobs now differ from the offsets of their dead letters.
    mail.run("cancel", *mail.json("send", "unwanted")["ids"])
    mail.fail("a", "b", "c")
    assert "no such user" in mail.run("jobs", "--state=failed")

    mail.run("discard", status=2)
    assert "3 failed jobs" in mail.answer("n", "discard", "--all")
    assert "failed job 0:2" in mail.answer("y", "discard", "0:2")
    assert "no failed job 0:2" in mail.run("discard", "0:2", status=1)
    assert mail.jobs("failed") == ["a", "c"]
    assert [mail.json("discard", "--all")["discarded"] for _ in range(2)] == [2, 0]

    mail.fail("d")
    mail.run("redrive")
    assert mail.jobs("waiting") == ["d"]


def test_retention_covers_dead_letters_and_only_an_expiry_deletes_jobs_with_consent(mail: Mail) -> None:
    mail.fail("broken")
    mail.run("send", "a", "b")
    assert "1 hour each time" in mail.run("create", "--retention=60d", "--backoff=1h")
    assert mail.keeps_days(60)

    until("the jobs are a second old", lambda: mail.json("describe")["oldest_waiting_ms"] > 1_000, WITHIN)
    assert "add --yes" in mail.run("create", "--expire-after=1s", "--retention=30d", status=1)
    assert "3 of 3 records" in mail.answer("n", "create", "--expire-after=1s")
    mail.run("create", "--expire-after=1s", "--yes", "--attempts=1001", status=1)
    assert "invalid --expire-after" in mail.run("create", "--expire-after=0", "--yes", status=1)
    assert mail.keeps_days(60)
    assert mail.json("describe")["expire_after_ms"] is None

    mail.node.run("topic", "alter", "mail.dead", "--config", "retention.ms=90d")
    assert "60 days (dead letters: 90 days)" in mail.run("create", "--retention=60d")
    assert "(dead letters: 14 days)" in mail.run("create", "--retention=0")

    assert "expire-after  1 second" in mail.run("create", "--expire-after=1s", "--yes")
    until("the jobs count as dropped", lambda: "has dropped 2 jobs" in mail.run("describe"), WITHIN, every=0.5)
    assert mail.jobs("failed") == ["broken"]
    assert "expire-after" not in mail.run("create", "--expire-after=never")


def test_a_stall_is_reported_and_a_deleted_queue_leaves_nothing(mail: Mail) -> None:
    mail.fail("broken")
    mail.node.run("group", "alter", "mail", "--config", "share.partition.max.delayed.records=2")
    for days in (1, 2, 3):
        mail.run("send", f"--delay={days}d", "reminder")
    assert "share.partition.max.delayed.records" in mail.run("send", "urgent", status=1)

    mail.node.run("produce", "mail", "urgent")
    until("the stall is shown", lambda: "is stalled" in mail.run("describe"), WITHIN, every=0.5)

    mail.run("pause")
    assert "4 unfinished jobs and 1 failed job" in mail.answer("n", "delete")
    assert "4 unfinished jobs and 1 failed job" in mail.run("delete")
    assert "does not exist" in mail.run("pause", status=1)

    mail.run("create")
    queue = mail.json("describe")
    assert not any(queue[field] for field in ("waiting", "delayed", "failed", "paused", "stalled", "dropped"))
