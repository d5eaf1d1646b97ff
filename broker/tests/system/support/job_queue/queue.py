"""A topic and its shared consumer, through each broker in turn."""

import json

from http_client import Http
from until import until

WITHIN = 60


class Queue:
    def __init__(self, cluster, topic, consumer=None):
        self.http = Http(cluster)
        self.topic = topic
        self.consumer = consumer or f"{topic}-workers"

    def send(self, method, path, **body):
        return self.http.send(method, path, json.dumps(body) if body else None)

    def create(self, partitions=1, **configs):
        status, answer = self.send("POST", "/topics", name=self.topic, partitions=partitions, configs=configs)
        assert status == 201, answer
        until("all brokers know the topic", lambda: self._all_say(200, f"/topics/{self.topic}"), WITHIN)
        return self

    def delete(self) -> None:
        """Deletes the topic. Until a broker has heard of that, it refuses a new topic with this name."""
        path = f"/topics/{self.topic}"
        self.send("DELETE", path)
        until("no broker knows the topic", lambda: self._all_say(404, path), WITHIN)

    def register(self, **settings):
        return self.send("POST", "/consumers", topic=self.topic, consumer=self.consumer, shared=True, **settings)

    def add(self, values, partition=None):
        """Adds jobs. One may be there twice if a broker fails meanwhile."""
        query = "" if partition is None else f"?partition={partition}"
        for value in values:
            status, answer = self.http.send("POST", f"/topics/{self.topic}/messages{query}", value.encode())
            assert status == 201, answer

    def post(self, value, query):
        return self.http.send("POST", f"/topics/{self.topic}/messages?{query}", value.encode())

    def try_lease(self, most=1, wait_ms=0):
        return self.send("POST", f"/topics/{self.topic}/leases?consumer={self.consumer}&max={most}&wait_ms={wait_ms}")

    def lease(self, most=1, wait_ms=0):
        status, answer = self.try_lease(most, wait_ms)
        assert status == 200, answer
        return answer["messages"]

    def ack(self, remarks=(), **messages):
        """Returns the status, and the result for each message in the order of the arguments."""
        receipts = {verdict: [message["receipt"] for message in listed] for verdict, listed in messages.items()}
        body = receipts | dict(remarks)
        status, answer = self.send("POST", f"/topics/{self.topic}/acks?consumer={self.consumer}", **body)
        return status, [answer.get("results", {}).get(receipt) for listed in receipts.values() for receipt in listed]

    def group(self):
        return self.send("GET", f"/groups/{self.consumer}")[1]

    def records(self):
        """The counts that are not 0, or None while a leader does not answer."""
        counts = [partition["records"] for partition in self.group()["partitions"]]
        if None in counts:
            return None
        sums = {state: sum(count[state] for count in counts) for state in counts[0]}
        return {state: count for state, count in sums.items() if count}

    def messages(self):
        """All messages of the topic."""
        return self.send("POST", f"/topics/{self.topic}/search", max=1000)[1]["messages"]

    def _all_say(self, status, path):
        return all(self.send("GET", path)[0] == status for _ in range(3))


def values(messages):
    return sorted(message["value"] for message in messages)


def same(report, law, found, wanted):
    report.check(law, found == wanted, "" if found == wanted else f"{found!r:.600} instead of {wanted!r:.600}")


def soon(report, law, look, wanted):
    """Checks that `look` comes to return `wanted`."""

    def matches():
        if (found := look()) != wanted:
            raise ValueError(found)
        return True

    report.check(law, until(f"{law}: {wanted!r:.200}", matches, WITHIN, every=0.2, ignoring=ValueError))
