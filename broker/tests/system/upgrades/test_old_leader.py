"""The commands change and find jobs at a leader of the previous release, as during a rolling upgrade."""

import os
from pathlib import Path

import pytest

from system.queues.many_jobs import create, fail, ids, reminders


@pytest.mark.long
@pytest.mark.old_build
@pytest.mark.skipif("E2E_OLD_BIN" not in os.environ, reason="E2E_OLD_BIN is not set: run .ci/upgrade")
def test_an_old_leader_gets_one_job_at_a_time_and_its_dead_letters_are_read(start_node):
    node = start_node(program=Path(os.environ["E2E_OLD_BIN"]) / "flotilla")
    mail = create(node, "mail")
    fail(mail, 10)

    node.run("queue", "discard", "mail", "0:1", "0:3")
    node.run("queue", "redrive", "mail", "0:5", "0:7")
    mail.accept(*mail.take("5", "7"))
    assert node.json("queue", "describe", "mail")["failed"] == 6

    mail.send(*reminders(4, delay_ms=3_600_000))
    assert node.json("queue", "cancel", "mail", "0:12", "0:13")["jobs"] == ids(range(12, 14))
    assert node.json("queue", "retry", "mail", "0:14", "0:15")["retried"] == 2
    mail.take("job", "job")

    status, answer = mail.call("GET", "/topics/mail/jobs?consumer=mail")
    assert (status, [job["offset"] for job in answer["jobs"]]) == (200, [14, 15])
