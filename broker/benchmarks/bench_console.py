"""Measures how soon each page of the console shows its first rows, beside a million jobs and 1,000 queues."""

import json
import statistics
import time

from beside_kafka import spread
from browser import Browser
from console.visitor import Api
from stage import Stage
from system.console.steps import produce, reject
from system.harness.node import Node
from until import until

JOBS = 1_000_000
QUEUES = 1_000
TARGET_MS = 1000
WITHIN = 120
DAY_MS = 86_400_000
# A producer's buffer holds 100,000 records.
CHUNK = 50_000

ROW = "#page tbody tr"
RECORD = ".records summary"
DETAILS = ".job-details dd"
# Each page's address, and the selector of its first row. `{last}` is the offset of the newest job.
PAGES = {
    "overview": ("", "#queues tbody tr"),
    "topics": ("#/topics", ROW),
    "the newest records": ("#/topics/mail", RECORD),
    "the oldest records": ("#/topics/mail/records?from=oldest", RECORD),
    "groups": ("#/groups", ROW),
    "queues": ("#/queues", ROW),
    "jobs by id": ("#/queues/mail/jobs", ROW),
    "the newest jobs": ("#/queues/mail/jobs?order=newest", ROW),
    "the jobs that are due next": ("#/queues/mail/jobs?order=due", ROW),
    "the scheduled jobs that are due next": ("#/queues/mail/jobs?order=due&state=scheduled", ROW),
    "one job by its id": ("#/queues/mail/jobs?job=0:{last}", DETAILS),
    "one job by its deduplication id": ("#/queues/mail/jobs?job=invoice", DETAILS),
    "the newest failed jobs of a queue": ("#/queues/mail/failed?order=newest", ROW),
    "the failed jobs of all queues": ("#/failed", ROW),
    "transactions": ("#/transactions", ".table:not(.loading)"),
    "brokers": ("#/brokers", ROW),
    "one broker": ("#/brokers/1", ROW),
    "clients": ("#/clients", ".table:not(.loading)"),
    "users": ("#/users", ".table:not(.loading)"),
    "ACLs": ("#/acls", ".table:not(.loading)"),
}
# A queue without an order has no index of keys, so this search reads every job, and has no target.
SEARCHES = {"the only job of a key, which is the newest job": ("#/queues/mail/jobs?q=ann", ROW)}

# Runs before the page's own scripts, and notes the milliseconds from the start of the navigation to the first row.
STOPWATCH = """new MutationObserver(() => {
    if (document.querySelector(SELECTOR)) window.firstRowMs ??= performance.now();
}).observe(document, { subtree: true, childList: true, attributes: true })"""


def measure(rounds: int, scale: float) -> bool:
    """Prints the medians, with the least and the most in brackets. Returns whether every page meets the target."""
    jobs = max(1000, round(JOBS * scale))
    queues = max(10, round(QUEUES * scale))
    is_met = True

    with Stage("bench-console") as stage:
        node = Node(stage, default_ports=True).start()
        _fill(node, jobs, queues)
        browser = Browser(stage)

        print(f"One node, {queues:,} queues, and {jobs:,} jobs in one of them:\n")
        print(f"| page | first row, ms | within {TARGET_MS:,} ms |\n|---|---|---|")
        for name, (address, selector) in (PAGES | SEARCHES).items():
            url = f"{node.url('manager-http')}/{address.format(last=jobs - 1)}"
            times = [_first_row_ms(browser, url, selector) for _ in range(rounds)]

            is_fast = statistics.median(times) <= TARGET_MS
            is_met &= is_fast or name in SEARCHES
            verdict = "no target" if name in SEARCHES else "yes" if is_fast else "**no**"
            print(f"| {name} | {spread(times)} | {verdict} |", flush=True)
    return is_met


def _fill(node: Node, jobs: int, queues: int) -> None:
    """A hundredth of the jobs in `mail` have failed, and a tenth are scheduled. Every tenth queue has a failed job."""
    api = Api(node.ports["http"], node.host)
    for number in range(1, queues):
        name = f"queue-{number}"
        api("POST", "/queues", name=name)
        api("POST", f"/topics/{name}/messages", n=number)
        if number % 10 == 0:
            reject(api, name)

    api("POST", "/queues", name="mail", max_fetch=0)
    now_ms = int(time.time() * 1000)
    for first in range(0, jobs - 1, CHUNK):
        numbers = range(first, min(first + CHUNK, jobs - 1))
        times = (now_ms + DAY_MS - number if number % 10 == 9 else now_ms for number in numbers)
        produce(node, "mail", ({"value": "x" * 100, "timestamp": due_ms} for due_ms in times))

    node.run("queue", "send", "mail", "--id", "invoice", "--key", "ann", "the newest job")
    reject(api, "mail", jobs // 100)
    until("the dead letters are written", lambda: api("GET", "/groups/mail")["awaiting_redrive"] == jobs // 100, WITHIN)


def _first_row_ms(browser: Browser, url: str, selector: str) -> float:
    browser.open("about:blank")
    source = STOPWATCH.replace("SELECTOR", json.dumps(selector))
    added = browser.devtools("Page.addScriptToEvaluateOnNewDocument", source=source)

    browser.open(url)
    took = until(f"{url} shows {selector}", lambda: browser.run("return window.firstRowMs"), WITHIN, every=0.25)
    browser.devtools("Page.removeScriptToEvaluateOnNewDocument", **added)
    return took
