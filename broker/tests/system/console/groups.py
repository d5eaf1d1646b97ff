"""A consumer group and a transaction, whose names have markup."""

import time
from urllib.parse import quote

from confluent_kafka import Consumer, Producer, TopicPartition

from console.visitor import MARKUP, WITHIN
from until import until

GROUP = f"a/b?c#d %41 {MARKUP}"
PATH = f"/groups/{quote(GROUP, safe='')}"
TOPIC = "invoices"


def play(visitor, api, bootstrap):
    api("POST", "/topics", name=TOPIC, partitions=2)
    hours_ago = int(time.time() - 3 * 3600) * 1000
    for partition in (0, 1) * 10:
        api("POST", f"/topics/{TOPIC}/messages?partition={partition}&timestamp_ms={hours_ago}", n=1)
    settings = {"group.id": GROUP, "client.id": MARKUP, "enable.auto.commit": False, "max.poll.interval.ms": 900_000}
    consumer = Consumer({"bootstrap.servers": bootstrap, **settings})
    try:
        consumer.subscribe([TOPIC])
        until("the consumer has its partitions", lambda: [consumer.poll(0.1), consumer.assignment()][1], WITHIN)
        _uncommitted(visitor)
        consumer.commit(offsets=[TopicPartition(TOPIC, 0, 4)], asynchronous=False)
        _partly_committed(visitor)
        consumer.commit(offsets=[TopicPartition(TOPIC, 0, 4), TopicPartition(TOPIC, 1, 9)], asynchronous=False)
        _running(visitor, api)
    finally:
        consumer.close()
    _stopped(visitor, api)
    _transaction(visitor, bootstrap)


def _uncommitted(visitor):
    visitor.visit("#/groups")
    visitor.sees("the lag before the first commit", lambda: visitor.rows(3, 5), [[TOPIC, "20"]])
    visitor.click(GROUP, "#page a")
    visitor.sees("it in each partition", lambda: [visitor.figure("Lag"), visitor.column(5)], ["20", ["10", "10"]])
    visitor.reads("why all records count", ".warnings", "no committed offset in 2 partitions")


def _partly_committed(visitor):
    visitor.sees("the lag with one commit", lambda: visitor.column(5), ["6", "10"])
    visitor.click("Reset offsets")
    visitor.submit(to="latest")
    visitor.sees("that a reset covers both partitions", lambda: visitor.rows(2, within="dialog"), [["10"], ["10"]])
    visitor.reads("that the records without a commit count", ".preview", "skip 16 records")
    visitor.click("Cancel", "dialog button")


def _running(visitor, api):
    browser = visitor.browser
    visitor.visit("")
    visitor.reads("a group in the overview", "#group-list li", GROUP)
    visitor.reads("the age of its lag", "#group-list li", "7 behind, 3 h")
    visitor.check_no_markup("the overview")
    visitor.visit(f"#/topics/{TOPIC}/groups")
    visitor.sees("the groups of a topic", lambda: visitor.rows(0, 4), [[GROUP, "7"]])
    visitor.visit("#/groups?q=ONERROR")
    listed = [[GROUP, "classic", "Stable", TOPIC, "1", "7"]]
    visitor.sees("a group by a part of its name", lambda: visitor.rows(0, 1, 2, 3, 4, 5), listed)
    visitor.click(GROUP, "#page a")
    lags = [["0", MARKUP, "4", "10", "6"], ["1", MARKUP, "9", "10", "1"]]
    visitor.sees("the lag of each partition", lambda: visitor.rows(1, 2, 3, 4, 5), lags)
    visitor.sees(
        "the lag as an age", lambda: [visitor.figure("Oldest unread"), visitor.column(6)], ["3 h", ["3 h", "3 h"]]
    )
    visitor.click("9", "#page td a")
    visitor.sees("the record at a committed offset", lambda: browser.texts(".records summary .offset"), ["9"])
    browser.run("history.back()")
    visitor.reads("the group again", ".chart figcaption", "7 now")
    for _ in range(5):
        api("POST", f"/topics/{TOPIC}/messages?partition=0", n=1)
    visitor.reads("that the lag grows", ".chart figcaption", "12 now")
    visitor.sees("a scale that reaches it", lambda: browser.texts(".chart .level"), ["0", "5", "10", "15"])
    heights = browser.run("return [...document.querySelector('.chart polyline').points].map((it) => it.y)")
    visitor.report.check("the line rises", heights[0] > heights[-1], heights)
    visitor.visit(f"#{PATH}/members")
    visitor.sees(
        "a member with its assignment", lambda: visitor.rows(1, 2, 3), [["127.0.0.1", f"{TOPIC} 0\u20131", "12"]]
    )
    visitor.click("Reset offsets")
    visitor.submit(to="latest")
    visitor.reads("what a reset would do", ".preview", "skip 12 records")
    visitor.is_refused("that a running group is not reset", "has members")
    visitor.check_no_markup("the names of groups and clients")


def _stopped(visitor, api):
    def committed():
        return [partition["committed"] for partition in api("GET", PATH)["partitions"]]

    check = visitor.report.check
    visitor.visit(f"#{PATH}")
    visitor.sees("a group without members", lambda: visitor.figure("State"), "Empty")
    visitor.click("Reset offsets")
    visitor.submit(to="earliest")
    visitor.sees("the offsets before and after", lambda: visitor.rows(1, 2, within="dialog"), [["4", "0"], ["9", "0"]])
    visitor.submit(topic=TOPIC, partition=1, to="shift", shift=-2)
    visitor.reads("a new preview after a field has changed", ".preview:not([hidden])", "read 2 records again")
    check("a preview changes nothing", committed() == [4, 9], committed())
    visitor.completes("that offsets are reset", "were reset")
    check("only that partition has moved", committed() == [4, 7], committed())
    visitor.click("Reset offsets")
    visitor.submit(to="time")
    visitor.reads("a reset to an hour ago", ".preview:not([hidden])", "skip 9 records")
    visitor.click("Cancel", "dialog button")

    visitor.click("Delete group")
    visitor.reads("a question before a group is deleted", "dialog h2", GROUP)
    check("the group is still there", committed() == [4, 7], committed())
    visitor.completes("that it is deleted", "was deleted")
    check("the group is gone", api("GET", PATH) is None)


def _transaction(visitor, bootstrap):
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": MARKUP, "transaction.timeout.ms": 600_000})
    producer.init_transactions(WITHIN)
    producer.begin_transaction()
    producer.produce(TOPIC, "undecided", partition=0)
    producer.flush(WITHIN)
    visitor.visit(f"#/topics/{TOPIC}/records?filter=undecided")
    visitor.reads("that a search misses records", ".progress", "No committed records. 1 record is held back by an")
    visitor.reads("for which transaction", ".warnings .warning", f"1 record is held back by transaction {MARKUP}, open")
    visitor.check_no_markup("that warning")
    visitor.click("Partitions")
    visitor.sees("in which partition", lambda: visitor.column(6), ["1", "0"])
    visitor.click(MARKUP, ".warning a")
    wanted = [[MARKUP, "Ongoing", TOPIC, "1", "10 min"]]
    visitor.sees("an open transaction", lambda: visitor.rows(0, 1, 2, 3, 6), wanted)
    visitor.check_no_markup("transactional ids")
    visitor.click("Abort")
    visitor.completes("that it is aborted", "was aborted")
    visitor.reads("that it has ended", ".card .hint", "No transaction is open")
    visitor.visit(f"#/topics/{TOPIC}/records?filter=undecided")
    visitor.reads("no record of an aborted transaction", ".progress", "No records. The search is complete")
