"""On a single node, the console agrees with `flotilla queue list`, and shows why the jobs of a queue do not run."""

import time

import pytest

from browser import Browser
from console.visitor import MARKUP, WITHIN, Api, Visitor
from report import Report
from stage import Stage
from system.harness.node import Node
from until import until

COUNTS = ("waiting", "delayed", "running", "failed", "workers")
HOUR_MS = 3_600_000


@pytest.mark.timeout(300)
def test_the_console_shows_queues_as_the_commands_do(stage: Stage, start_node, report: Report) -> None:
    node = start_node(default_ports=True)
    visitor = Visitor(Browser(stage), report, node.url("manager-http"))
    for name in ("archive", "billing", "mail", "reminders", "spare"):
        node.run("queue", "create", name)
    node.run("queue", "delete", "spare", "--yes")

    visitor.visit("")
    visitor.reads("no warning about the only broker", "#problems", "This cluster has a single broker")
    visitor.reads("the event of a new queue", "#events span", "group 'reminders'")
    visitor.reads("the event of a deleted queue", "#events span", "group 'spare': all")
    report.check_none("the events are short", [it for it in visitor.browser.texts("#events span") if len(it) > 120])

    _figures(visitor, node)
    _discard(visitor, node)
    _warnings(visitor, node)
    _blocked_jobs(visitor, node)
    _held_jobs(visitor, node)
    _running_jobs(visitor, node)
    _controls(visitor, node)
    visitor.check_no_complaints()


def _figures(visitor: Visitor, node: Node) -> None:
    """Each figure has another value, so that two figures cannot be swapped unnoticed."""
    api = Api(node.ports["http"], node.host)
    node.run("queue", "send", "billing", "a", "b", "c", "d", "e", "f")
    node.run("queue", "send", "mail", "a", "b", "c", "d", "--delay", "1d")
    for number in range(10):
        api("POST", f"/topics/mail/messages?timestamp_ms={int(time.time() * 1000) - 48 * HOUR_MS}", n=number)
    for _ in range(3):
        jobs = until("a job", lambda: api("POST", "/topics/mail/leases?consumer=mail&max=1")["messages"], WITHIN)
        api("POST", "/topics/mail/acks?consumer=mail", reject=[jobs[0]["receipt"]], reason="no such mailbox")
    node.spawn("worker", "queue", "work", "mail", "--concurrency", 2, "--", "sleep", 300)

    counts = [5, 4, 2, 3, 1]
    until("queue list has the figures", lambda: [*map(_listed(node, "mail").get, COUNTS)] == counts, WITHIN)
    assert _listed(node, "mail")["oldest_waiting_ms"] // HOUR_MS == 48
    titles = [title.capitalize() for title in node.run("queue", "list").stdout.split()[1:7]]
    values = [*map(str, counts), "2 d"]

    visitor.sees("the titles of queue list", lambda: visitor.browser.texts("#queues th")[1:], titles)
    visitor.sees("the values of queue list", lambda: visitor.rows(*range(1, 7), within="#queues")[:1], [values])
    visitor.sees("failed and waiting jobs first", lambda: _names(visitor), ["mail", "billing", "archive", "reminders"])
    visitor.visit("#/groups/mail")
    visitor.sees("only these titles on the queue's page", lambda: visitor.browser.texts(".figures dt"), titles)
    visitor.sees("the same values", lambda: visitor.browser.texts(".figures dd"), values)


def _discard(visitor: Visitor, node: Node) -> None:
    visitor.visit("#/groups/mail/failed")
    visitor.click("Discard")
    visitor.click("Keep the job")
    assert _listed(node, "mail")["failed"] == 3

    visitor.click("Discard")
    visitor.completes("that a job is discarded", "Discarded 1 failed job.")
    visitor.sees("the other jobs", lambda: visitor.browser.texts(".job-id"), ["job 0:5", "job 0:6"])
    visitor.sees("their number", lambda: visitor.figure("Failed"), "2")
    assert [*map(_listed(node, "mail").get, ("failed", "waiting"))] == [2, 5]


def _warnings(visitor: Visitor, node: Node) -> None:
    api = Api(node.ports["http"], node.host)
    node.run("queue", "pause", "billing")
    node.run("group", "alter", "reminders", "--config", "share.partition.max.delayed.records=2")
    node.run("queue", "send", "reminders", "a", "b", "c", "--delay", "1d")
    node.run("produce", "reminders", "now")
    api("POST", "/topics/reminders/leases?consumer=reminders")
    node.run("queue", "send", "archive", "a", "b", "c")
    node.run("topic", "trim", "archive", "--to", "end", "--yes")

    visitor.visit("")
    labelled = ["billingpaused", "remindersstalled", "mail", "archive3 dropped"]
    visitor.sees("paused and stalled queues first", lambda: _names(visitor), labelled)
    visitor.visit("#/groups/archive")
    visitor.sees("the dropped jobs", lambda: visitor.figure("Dropped"), str(_listed(node, "archive")["dropped"]))
    visitor.visit("#/groups/reminders")
    visitor.reads("the remedy for a stall", ".warnings", "Raise share.partition.max.delayed.records")
    node.run("group", "alter", "reminders", "--config", "share.partition.max.delayed.records=10")
    visitor.sees("that the remedy ends the stall", lambda: visitor.browser.text(".warnings"), "")

    visitor.visit("#/groups/billing")
    visitor.reads("how to end a pause", ".warnings", "To continue, choose Resume.")
    node.run("queue", "resume", "billing")
    visitor.sees("that the pause has ended", lambda: visitor.browser.text(".warnings"), "")


def _blocked_jobs(visitor: Visitor, node: Node) -> None:
    key = "<img src=x onerror=alert(1)>"
    node.run("queue", "create", "orders", "--ordered")
    node.run("queue", "send", "orders", "--key", key, "a", "b", "c")
    node.run("queue", "send", "orders", "--key", "ann", "d", "e")

    visitor.visit("")
    visitor.sees("the order and the blocked jobs", lambda: "ordersordered3 blocked" in _names(visitor), True)
    visitor.visit("#/groups/orders/jobs")
    visitor.sees("them apart from the waiting jobs", lambda: [*map(visitor.figure, ("Waiting", "Blocked"))], ["2", "3"])
    visitor.sees("their age", lambda: bool(visitor.figure("Oldest blocked")), True)
    visitor.reads("which job blocks a job", ".reason", "behind job 0:3")

    visitor.click("Keys", ".tabs a")
    keys = [[key, "job 0:0waiting", "2"], ["ann", "job 0:3waiting", "1"]]
    visitor.sees("the keys as text, with their first jobs", lambda: visitor.rows(0, 1, 2, within=".backlogs"), keys)
    visitor.check_no_markup("the keys")
    visitor.click("ann", ".backlogs a")
    visitor.sees("the jobs of one key", lambda: visitor.browser.texts(".job-id"), ["job 0:3", "job 0:4"])


def _held_jobs(visitor: Visitor, node: Node) -> None:
    node.run("queue", "create", "payments", "--ordered", "--on-failure=hold", "--attempts=1")
    node.run("queue", "send", "payments", "--key", "ann", "pay", "ship")
    node.run("queue", "send", "payments", "--key", "bob", "pay")
    node.run("queue", "work", "payments", "--count=2", "--", "sh", "-c", "echo card declined >&2; exit 1")

    visitor.visit("#/failed")
    visitor.reads("held jobs among the failed jobs of all queues", ".reason", "heldexit status 1: card declined")
    visitor.visit("#/queues/payments/keys")
    visitor.reads("what a held job is", ".warnings", "2 held jobs")
    visitor.sees("that held jobs count as failed", lambda: visitor.figure("Failed"), "2")
    visitor.sees("the held keys", lambda: visitor.rows(0, 1), [["ann", "job 0:0held"], ["bob", "job 0:2held"]])
    visitor.click("Retry", ".backlogs button")
    visitor.completes("that the held job is due", "Job 0:0 is due now.")

    visitor.click("Failed jobs", ".tabs a")
    visitor.sees("the other held job", lambda: visitor.browser.texts(".job-id"), ["job 0:2"])
    visitor.click("Discard")
    visitor.completes("that the held job is discarded", "Job 0:2 was discarded.")
    assert [*map(_listed(node, "payments").get, ("failed", "waiting", "blocked"))] == [0, 1, 1]


def _running_jobs(visitor: Visitor, node: Node) -> None:
    api = Api(node.ports["http"], node.host)
    node.run("queue", "create", "videos", "--lock=1h")
    node.run("queue", "send", "videos", "a")
    until("a job", lambda: api("POST", "/topics/videos/leases?consumer=videos")["messages"], WITHIN)

    visitor.visit("#/queues/videos/jobs")
    visitor.reads("when the lock ends", ".reason", "lock ends in")
    visitor.click("End lock")
    visitor.completes("that the running job is due", "Job 0:0 is due now.")
    assert [*map(_listed(node, "videos").get, ("waiting", "running"))] == [1, 0]


def _controls(visitor: Visitor, node: Node) -> None:
    node.run("queue", "create", "reports", "--attempts=2", "--backoff=1d")
    node.run("queue", "send", "reports", "x" * 900 + MARKUP, "b", "c")
    failing = ("--", "sh", "-c", 'printf "a frame\\n%.0s" $(seq 30) >&2; echo "KeyError: $0" >&2; exit 1', MARKUP)
    node.run("queue", "work", "reports", "--count=1", "--reject-status=1", *failing)
    node.run("queue", "work", "reports", "--count=2", *failing)

    visitor.visit("#/queues?q=reports")
    visitor.sees("a queue's figures", lambda: visitor.rows(0, 1, 2, 4), [["reports", "0", "2", "1"]])
    visitor.click("Pause", "#page td button")
    visitor.completes("that the queue is paused", "was paused")
    visitor.click("reports", "#page td a")
    visitor.sees("that a queue opens on its jobs", lambda: visitor.browser.texts(".job-id"), ["job 0:1", "job 0:2"])
    visitor.reads("why a job waits", ".reason", f"KeyError: {MARKUP}")
    assert visitor.browser.texts(".heading button.danger:not([hidden])") == ["Purge", "Delete queue"]

    visitor.click("Run now")
    visitor.completes("that one job is due", "Job 0:1 is due now.")
    visitor.click("Retry", ".heading button")
    visitor.completes("that the other job is due", "Made 1 job due now.")

    visitor.click("Failed jobs", ".tabs a")
    visitor.reads("the end of a reason", ".reason", f"KeyError: {MARKUP}")
    visitor.click("job 0:0", ".job-id")
    visitor.reads("the whole job", ".job-details dd", "x" * 900 + MARKUP)
    visitor.check_no_markup("a job and its reason")
    visitor.click("Close")

    for button, said in (("Redrive", "Redrove 1 job."), ("Purge", "Purged 3 jobs."), ("Resume", "was resumed")):
        visitor.click(button, ".heading button")
        visitor.completes(f"the result of {button}", said)
    assert not any(map(_listed(node, "reports").get, ("waiting", "delayed", "failed", "paused")))


def _listed(node: Node, name: str) -> dict:
    return next(queue for queue in node.json("queue", "list")["queues"] if queue["name"] == name)


def _names(visitor: Visitor) -> list[str]:
    """The queues of the overview, each with its labels."""
    return visitor.browser.texts("#queues td:first-child")
