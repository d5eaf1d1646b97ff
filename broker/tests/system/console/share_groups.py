"""A share group whose name has markup, and a group of KIP-848."""

from contextlib import closing
from typing import Any
from urllib.parse import quote

from confluent_kafka import Consumer

from console.visitor import MARKUP, WITHIN
from until import until

GROUP = f"workers {MARKUP}"
NAME = quote(GROUP, safe="")
TOPIC = "jobs"


def play(visitor, api, bootstrap):
    api("POST", "/topics", name=TOPIC, partitions=1)
    api("POST", "/topics", name="failed", partitions=1, configs={"errors.deadletterqueue.group.enable": True})
    # The locks are held while the browser loads several pages, so they last as long as the test may run.
    api("POST", "/consumers", topic=TOPIC, consumer=GROUP, shared=True, lock_ms=600_000, dead_letter_topic="failed")
    for _ in range(10):
        api("POST", f"/topics/{TOPIC}/messages", n=1)
    _share_group(visitor, api)
    _single_jobs(visitor, api)
    settings = {"group.id": "modern", "client.id": MARKUP, "group.protocol": "consumer"}
    with closing(Consumer({"bootstrap.servers": bootstrap, "max.poll.interval.ms": 900_000, **settings})) as consumer:
        consumer.subscribe([TOPIC])
        until("the consumer has its partition", lambda: [consumer.poll(0.1), consumer.assignment()][1], WITHIN)
        visitor.visit("#/groups/modern")
        visitor.sees("the type of a KIP-848 group", lambda: visitor.figure("Type"), "consumer")
        visitor.sees("the client of its partition", lambda: visitor.rows(0, 2), [[TOPIC, MARKUP]])


def _share_group(visitor, api):
    def leased(most):
        messages = api("POST", f"/topics/{TOPIC}/leases?consumer={NAME}&max={most}")["messages"]
        return [message["receipt"] for message in messages]

    receipts = leased(6)
    api("POST", f"/topics/{TOPIC}/acks?consumer={NAME}", reject=receipts[:1], release=receipts[1:3])
    visitor.visit(f"#/groups/{NAME}")
    counts = [["1", "10", "6", "0", "3"]]
    visitor.sees("the records of a share group's partition", lambda: visitor.rows(*range(2, 7)), counts)
    titles = ("Waiting", "Running", "Failed")
    visitor.sees("their sums", lambda: [*map(visitor.figure, titles)], ["6", "3", "1"])
    visitor.check_no_markup("the name of a share group")
    visitor.click("Dead letters", "#page a")
    visitor.click("failed", ".heading h2")
    visitor.sees("the dead letter", lambda: len(visitor.values()), 1)
    visitor.reads("its queue and its attempts", ".records .failure", f"Failed in {GROUP} after 1 attempt: Rejected")
    visitor.browser.click(".records summary")
    visitor.click("The original record")
    original = f"#/topics/{TOPIC}/records?from=offset&offset=0&partition=0"
    visitor.sees("its original", lambda: [visitor.address(), visitor.browser.count(".record")], [original, 1])
    visitor.visit("")
    visitor.sees("a queue in the overview", lambda: visitor.rows(0, 1, 3, within="#queues"), [[GROUP, "6", "3"]])
    visitor.visit(f"#/topics/{TOPIC}/groups")
    visitor.sees("a share group in a list", lambda: visitor.rows(0, 1, 4), [[GROUP, "share", "9"]])

    visitor.visit(f"#/groups/{NAME}")
    api("POST", f"/topics/{TOPIC}/acks?consumer={NAME}", release=receipts[3:4], delay_ms=7_200_000)
    visitor.sees("a delayed record", lambda: visitor.rows(5, 7), [["1", "2 h"]])
    visitor.click("Redrive failed jobs")
    visitor.completes("that a dead letter is redriven", "Redrove 1 job.")

    visitor.visit(f"#/groups/{NAME}/configs?q=count.limit")
    visitor.click("Change", "#page td button")
    visitor.completes("that a config of a group is changed", "was changed", value=7)
    visitor.sees("its new value", lambda: visitor.rows(1, 2), [["7", "set"]])
    visitor.click("Reset offsets")
    visitor.submit(to="latest")
    visitor.reads("what a reset of a share group would do", ".preview", "Its locks are released")
    visitor.completes("that a share group is reset", "were reset")
    visitor.sees("that nothing waits any more", lambda: visitor.figure("Waiting"), "0")


def _single_jobs(visitor: Any, api: Any) -> None:
    """All jobs of a queue fail. A person redrives one of them, and cancels it."""
    api("POST", "/topics", name="images", partitions=1)
    api("POST", "/consumers", topic="images", consumer="resizers", shared=True, dead_letter_topic="failed")
    for number in range(3):
        api("POST", "/topics/images/messages", n=number)
    receipts = [job["receipt"] for job in api("POST", "/topics/images/leases?consumer=resizers&max=3")["messages"]]
    api("POST", "/topics/images/acks?consumer=resizers", reject=receipts, reason=MARKUP)

    visitor.visit("")
    visitor.sees("that all jobs failed", lambda: visitor.rows(0, 1, 4, within="#queues")[:1], [["resizers", "0", "3"]])
    visitor.report.check("a redrive's position is no lagging group", "redrive" not in visitor.browser.text("#groups"))
    visitor.click("Failed jobs")
    visitor.sees("the failed jobs", lambda: visitor.rows(0, 2, 3), [["resizers", MARKUP, "1"]] * 3)
    visitor.check_no_markup("the reason of a failure")
    visitor.click("Redrive", "#page td button")
    visitor.completes("that one job is redriven", "Redrove 1 job.")

    visitor.visit("#/groups/resizers/failed")
    visitor.sees("the other two", lambda: [visitor.figure("Failed"), len(visitor.rows(0))], ["2", 2])
    visitor.click("Jobs", ".tabs a")
    visitor.sees("the redriven job", lambda: visitor.rows(1, 2), [["waiting", "0"]])
    visitor.click("Cancel job")
    visitor.completes("that a job is cancelled", "was cancelled")
    visitor.reads("that no job is left", ".jobs .hint", "There are no unfinished jobs.")
