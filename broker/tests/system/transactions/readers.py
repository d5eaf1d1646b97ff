"""The HTTP API and `broker consume` read committed records, unless they are told otherwise."""

import json
from collections.abc import Callable

from cluster import Cluster
from compacted import difference
from http_client import Http
from report import Report
from transactions.raw import WITHIN, Producer, unkeyed
from until import until

from . import views

TOPIC = "gateway"
# More records and more bytes than one read returns.
BATCHES, RECORDS, VALUE = 12, 1000, "aborted".ljust(900, ".")
UNCOMMITTED = "read_uncommitted"


class _HttpConsumer:
    def __init__(self, cluster: Cluster, name: str, query: str = "") -> None:
        self._http, self._query, self._ack = Http(cluster), f"consumer={name}{query}", ""
        status, answer = self._http.send("POST", "/consumers", json.dumps({"topic": TOPIC, "consumer": name}))
        assert status == 201, answer

    def get(self, what: str, query: str = "") -> tuple[int, dict]:
        return self._http.send("GET", f"/topics/{TOPIC}/{what}?{self._query}{query}")

    def read(self) -> list[str]:
        """It returns the last `ack`, as a program should."""
        status, answer = self.get("messages", "&max=500&wait_ms=100" + (f"&ack={self._ack}" if self._ack else ""))
        assert status == 200, answer
        self._ack = answer["ack"]
        return [message["value"] for message in answer["messages"]]

    def read_until(self, is_enough: Callable[[list[str]], bool]) -> list[str]:
        """Reads until a condition holds for the values, and once more."""
        values: list[str] = []
        until("the HTTP consumer has read enough", lambda: values.extend(self.read()) or is_enough(values), WITHIN, 0)
        return values + self.read()

    def read_to(self, last: str) -> list[str]:
        return self.read_until(lambda values: last in values)


def play(report: Report, cluster: Cluster) -> None:
    producer = Producer(cluster, TOPIC, views.create(cluster, TOPIC))
    producer.write(unkeyed("first"))
    producer.finish(True)
    for _ in range(BATCHES):
        producer.write(unkeyed(*[VALUE] * RECORDS))
    producer.finish(False)
    producer.write(unkeyed("second"))
    producer.finish(True)
    producer.write(unkeyed("open"))
    stable, everything = ["first", "second"], ["first", *[VALUE] * (BATCHES * RECORDS), "second", "open"]

    def consumed(*words: str) -> list[str]:
        return cluster.broker("consume", TOPIC, *words).splitlines()

    careful, hasty = _HttpConsumer(cluster, "careful"), _HttpConsumer(cluster, "hasty", f"&isolation={UNCOMMITTED}")
    for law, found, expected in [
        (
            f"HTTP passes {BATCHES * RECORDS} aborted records, and ends at an open one",
            careful.read_to("second"),
            stable,
        ),
        (f"with isolation={UNCOMMITTED} it returns all but the markers", hasty.read_to("open"), everything),
        ("`broker consume` prints only committed records, and ends", consumed("--from-beginning"), stable),
        ("it does so in a group, too", consumed("--group", "printer"), stable),
        (
            f"with --isolation {UNCOMMITTED} it prints all",
            consumed("--from-beginning", "--isolation", UNCOMMITTED),
            everything,
        ),
    ]:
        report.check_none(law, [problem[:300] for problem in difference(found, expected)])
    status, answer = careful.get("messages", "&isolation=nope")
    report.check("HTTP refuses an unknown isolation", status == 400 and UNCOMMITTED in str(answer), str(answer))

    producer.finish(True)
    found = [careful.read_to("open"), consumed("--group", "printer")]
    report.check(
        "after the commit, both go on with the record that was open", found == [["open"]] * 2, str(found)[:300]
    )
    producer.write(unkeyed("aborted"))
    producer.finish(False)
    found = consumed("--from-beginning")
    report.check("`broker consume` ends when a topic ends in an abort", found == [*stable, "open"], str(found)[:300])
    found = careful.read_until(lambda _: careful.get("size") == (200, {"size": 0}))
    report.check_none("an HTTP consumer reaches that end, too", found)
