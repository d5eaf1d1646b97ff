"""Operations that ask about many queues at once, or skip the queues and the dead letters that they do not concern."""

import json

import pytest

from system.queues.mail import Mail


@pytest.fixture
def mail(start_node) -> Mail:
    return Mail(start_node())


def test_a_list_gives_each_queue_its_own_settings_and_counts(mail: Mail) -> None:
    mail.fail("a", "b")
    for number in range(101):
        mail.node.post("/queues", json.dumps({"name": f"jobs{number:03}", "attempts": number + 2}).encode())
    mail.node.run("queue", "send", "jobs100", "c")

    queues = mail.node.json("queue", "list")["queues"]
    assert [queue["attempts"] for queue in queues] == [*range(2, 103), 1]
    assert [(queue["waiting"], queue["failed"]) for queue in queues[-3:]] == [(0, 0), (1, 0), (0, 2)]


def test_a_deletion_and_a_redrive_notice_every_other_user_of_the_topics(mail: Mail) -> None:
    node = mail.node
    mail.fail("a")
    for flags in (["--share"], []):
        node.run("group", "reset-offsets", "audit", *flags, "--topic", "mail", "--to", "earliest")
        assert "group 'audit' also reads topic 'mail'" in mail.run("delete", status=1)
        assert "other groups read topic 'mail' ('audit')" in mail.run("redrive", status=1)
        node.run("group", "delete", "audit", "--yes")

    node.run("queue", "create", "images")
    node.run("group", "reset-offsets", "gallery", "--topic", "images", "--to", "earliest")
    node.run("group", "alter", "images", "-c", "errors.deadletterqueue.topic.name=mail.dead")
    assert mail.json("delete")["topics"] == ["mail"]


def test_a_look_up_finds_jobs_that_have_failed_since_the_last_look_up(mail: Mail) -> None:
    def fate(job: str) -> tuple[str, bool]:
        shown = mail.node.get(f"/queues/mail/jobs/{job}")
        return shown["state"], shown["awaits_redrive"]

    mail.fail("a")
    mail.run("cancel", *mail.json("send", "b")["ids"])
    assert [fate("0:0"), fate("0:1")] == [("failed", True), ("finished", False)]

    mail.fail("c")
    mail.run("discard", "0:0")
    assert [fate("0:0"), fate("0:1"), fate("0:2")] == [("failed", False), ("finished", False), ("failed", True)]
