"""The console shows the queues that SQS has created, and moves their dead letters."""

import pytest

from browser import Browser
from console.visitor import Visitor
from until import until

from .clients import client, counts
from .steps import WITHIN, create, fail, receive, send

pytestmark = pytest.mark.long


def test_the_console_manages_sqs_queues(stage, start_node, report):
    node = start_node(default_ports=True)
    sqs = client(node)
    letters = create(sqs, "failed.fifo")
    mail = create(sqs, "mail.fifo", "failed.fifo")
    sqs.tag_queue(QueueUrl=mail, Tags={"team": "post"})
    send(sqs, mail, "a", "b")
    fail(sqs, mail, 2)
    until("the dead letters arrive", lambda: counts(sqs, letters) == (2, 0, 0), WITHIN)

    visitor = Visitor(Browser(stage), report, node.url("manager-http"))
    visitor.visit("")
    figures = [["0", "0", "0", "2"], ["2", "0", "0", "0"]]
    visitor.sees("the figures of both queues", lambda: visitor.rows(1, 2, 3, 4, within="#queues"), figures)

    visitor.visit("#/queues/failed.fifo/failed")
    visitor.sees("no failed job without a dead-letter queue", lambda: visitor.figure("Failed"), "0")
    visitor.visit("#/queues/failed.fifo/configs")
    visitor.reads("the limit on attempts", "#page td", "share.delivery.count.limit")
    visitor.visit("#/topics/mail.fifo/configs")
    visitor.reads("the configs of SQS", "#page td", "sqs.tags")

    visitor.visit("#/queues/mail.fifo/failed")
    visitor.click("Discard")
    visitor.completes("that a job is discarded", "Discarded 1 failed job.")
    visitor.sees("the other job", lambda: visitor.browser.texts(".job-id"), ["job 0:1"])
    visitor.click("Redrive")
    visitor.completes("that the job is redriven", "Redrove 1 job")

    assert receive(sqs, mail)[0]["Body"] == "b"
    assert counts(sqs, letters) == (0, 0, 0)
    visitor.check_no_complaints()


def test_a_dead_letter_queue_says_whose_jobs_it_purges_and_redrives(stage, start_node, report):
    node = start_node(default_ports=True)
    sqs = client(node)
    letters = create(sqs, "mail-dlq")
    mail = create(sqs, "mail", "mail-dlq")
    send(sqs, mail, "a", "b")
    fail(sqs, mail, 2)
    until("the dead letters arrive", lambda: counts(sqs, letters) == (2, 0, 0), WITHIN)

    visitor = Visitor(Browser(stage), report, node.url("manager-http"))
    visitor.visit("#/queues/mail-dlq")
    visitor.click("Purge")
    visitor.reads("what a purge removes", "dialog .warning", "now 2 jobs. These jobs are the failed jobs of mail,")
    assert "are kept" not in visitor.browser.text("dialog")
    visitor.click("Keep the jobs")

    visitor.click("Redrive")
    visitor.reads("where a redrive sends the jobs", "dialog .warning", "the failed jobs of mail back")
    visitor.reads("how many jobs it sends", "dialog .warning", "await a redrive: 2.")
    visitor.completes("that the jobs are redriven", "Redrove 2 jobs.")
    assert [counts(sqs, url) for url in (mail, letters)] == [(2, 0, 0), (0, 0, 0)]
