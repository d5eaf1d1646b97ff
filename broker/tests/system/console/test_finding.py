"""Any job or record can be found, however many there are, and the address contains the search."""

import time
from datetime import UTC, datetime

import pytest

from .records import search
from .steps import listed, produce, reject

pytestmark = pytest.mark.timeout(300)

DAY_MS = 86_400_000


def _ids(offsets):
    return [f"0:{offset}" for offset in offsets]


def _find_key(visitor, key):
    visitor.fill("#page", q=key)
    visitor.browser.press("[name=q]", "Enter")


def test_a_job_is_found_among_thousands_by_its_id_its_key_or_its_time(node, visitor):
    node.run("queue", "create", "mail")
    last_due_ms = int(time.time() * 1000) + 2 * DAY_MS
    jobs = [{"value": f"job {number}", "timestamp": last_due_ms - number * 1000} for number in range(5000)]
    jobs[4321]["key"] = "ann"
    produce(node, "mail", jobs)
    node.run("queue", "send", "mail", "invoice", "--id", "invoice/17")

    visitor.visit("#/queues/mail/jobs")
    visitor.sees("the first page", visitor.jobs, _ids(range(50)))
    visitor.click("Next")
    visitor.sees("the second page", visitor.jobs, _ids(range(50, 100)))
    visitor.click("Previous")
    visitor.sees("the first page again", visitor.jobs, _ids(range(50)))

    visitor.fill("#page", order="due", state="scheduled")
    visitor.sees("the jobs that run next", visitor.jobs, _ids(range(4999, 4949, -1)))
    assert visitor.address() == "#/queues/mail/jobs?order=due&state=scheduled"
    visitor.visit(visitor.address())
    visitor.sees("the same jobs from a shared link", visitor.jobs, _ids(range(4999, 4949, -1)))
    _find_key(visitor, "ann")
    visitor.sees("the job of a key", visitor.jobs, ["0:4321"])

    visitor.fill("#page", job="0:3777")
    visitor.click("Open")
    visitor.reads("a job by its id", ".job-details dd", "job 3777")
    visitor.click("Cancel job", "dialog button")
    visitor.completes("that this job is cancelled", "Job 0:3777 was cancelled.")
    assert node.get("/queues/mail/jobs/0:3777")["state"] == "finished"

    visitor.fill("#page", job="invoice/17")
    visitor.click("Open")
    visitor.reads("a job by its deduplication id", ".job-details dd", "0:5000")
    visitor.visit("#/queues/mail/jobs?job=0:9999")
    visitor.reads("that an id is unknown", "dialog .notice", "has no job 0:9999")
    visitor.check_no_complaints()


def test_a_failed_job_is_found_among_more_than_a_thousand(node, api, visitor):
    api("POST", "/queues", name="mail", max_fetch=100)
    produce(node, "mail", [{"key": f"user-{number}", "value": "job"} for number in range(1200)])
    reject(api, "mail", 1200)

    visitor.visit("#/queues/mail")
    visitor.sees("that all jobs have failed", lambda: visitor.figure("Failed"), "1,200")
    visitor.reads("their dead letters", ".failures", "1,200 failed jobs")
    newest = [it["id"] for it in api("GET", "/topics/mail/dead-letters?consumer=mail&order=newest")["dead_letters"]]
    assert "0:1199" in newest

    for page in ("#/queues/mail/failed", "#/failed"):
        visitor.visit(page)
        visitor.fill("#page", order="newest")
        visitor.sees("the newest failed jobs", visitor.jobs, newest[:50])
        visitor.click("Next")
        visitor.sees("the jobs before those", visitor.jobs, newest[50:])
        _find_key(visitor, "user-110")
        visitor.sees("the failed job of a key", visitor.jobs, ["0:110"])

    visitor.visit("#/queues/mail/failed?job=0:1111")
    visitor.click("Redrive", "dialog button")
    visitor.completes("that a job is redriven by its id", "Redrove 1 job.")
    assert [*map(listed(node, "mail").get, ("waiting", "failed"))] == [1, 1199]


def test_a_record_is_found_by_its_exact_key(node, api, visitor):
    api("POST", "/topics", name="orders", partitions=3)
    produce(node, "orders", [{"key": str(number), "value": f"order {number}."} for number in range(30_000)])

    visitor.visit("#/topics/orders")
    search(visitor, key=42)
    visitor.reads("the end of the search", ".progress", "1 record. The search is complete.")
    assert visitor.values() == ["order 42."]
    assert visitor.address() == "#/topics/orders?key=42"

    search(visitor, key="", filter='"order 4242."')
    visitor.sees("a quoted text without its quotes", visitor.values, ["order 4242."])
    search(visitor, filter="key = 42")
    visitor.reads("which field finds a key", ".panel .hint", "use the field Exact key")


def test_the_pages_of_a_search_are_in_the_order_of_time(node, api, visitor):
    start = int(time.time()) - 1000
    names = [f"n{number:03}" for number in range(180)]
    # Each partition has its own stretch of time, so equal shares of all partitions are not the earliest records.
    records = [
        {"value": name, "partition": 5 - number // 30, "timestamp": (start + number) * 1000}
        for number, name in enumerate(names)
    ]
    api("POST", "/topics", name="orders", partitions=6)
    produce(node, "orders", records)

    since = datetime.fromtimestamp(start + 10, UTC).strftime("%FT%TZ")
    visitor.visit(f"#/topics/orders/records?from=time&time={since}")
    for shown in (50, 100, 150):
        visitor.sees(f"the first {shown} records", visitor.values, names[10:][:shown])
        visitor.click("Show more")
    visitor.sees("all records", visitor.values, names[10:])
    visitor.reads("the end of the search", ".progress", "170 records. The search is complete.")


def test_a_tail_reads_a_partition_that_is_added_meanwhile(node, api, visitor):
    api("POST", "/topics", name="orders", partitions=1)
    visitor.visit("#/topics/orders/records?from=live&filter=new", "watch.js")
    visitor.sees("a tail that has begun", lambda: visitor.browser.run("return watch.answered > 1"))

    api("PATCH", "/topics/orders", partitions=2)
    produce(node, "orders", [{"value": "new", "partition": 1}])
    visitor.sees("the first record of the new partition", visitor.values, ["new"])


def test_a_second_visit_downloads_no_script_unless_the_version_differs(visitor):
    scripts = "return performance.getEntriesByType('resource').filter(it => it.name.endsWith('.js'))"
    for _ in range(2):
        visitor.browser.open("about:blank")
        visitor.visit("#/topics")
        visitor.reads("the page", ".card .hint", "There are no topics")

    assert set(visitor.browser.run(f"{scripts}.map(it => it.transferSize)")) == {0}
    other = "return fetch('/files/0/console.js').then(response => response.headers.get('cache-control'))"
    assert visitor.browser.run(other) == "no-cache"
