"""A queue through the HTTP API of whichever node answers."""

import http.client
import json
import random
from collections.abc import Sequence
from typing import Any

from system.harness.node import Node
from until import until

WITHIN = 90
Job = dict[str, Any]


class HttpQueue:
    def __init__(self, nodes: Sequence[Node], name: str) -> None:
        self.nodes = nodes
        self.name = name

    def call(
        self, method: str, path: str, body: object = None, headers: dict[str, str] | None = None
    ) -> tuple[int, Any]:
        """Repeats the request until a node gives an answer other than 503 or 504."""

        def ask() -> tuple[int, Any] | None:
            node = random.choice(self.nodes)
            connection = http.client.HTTPConnection(node.address("http"), timeout=WITHIN)
            try:
                content = body if body is None or isinstance(body, bytes) else json.dumps(body)
                connection.request(method, path, content, headers or {})
                response = connection.getresponse()
                return None if response.status in (503, 504) else (response.status, json.loads(response.read()))
            finally:
                connection.close()

        return until(f"{method} {path}", ask, WITHIN, ignoring=(OSError, http.client.HTTPException))

    def send(self, *messages: dict[str, Any]) -> list[dict[str, Any]]:
        status, answer = self.call("POST", f"/topics/{self.name}/batch", {"messages": messages})
        assert status == 201, answer
        return answer["results"]

    def send_keyed(self, *jobs: str) -> None:
        """The key of a job is its first character."""
        self.send(*({"key": job[0], "value": job} for job in jobs))

    def lease(self, most: int = 1, wait_ms: int = 0) -> list[Job]:
        status, answer = self.call(
            "POST", f"/topics/{self.name}/leases?consumer={self.name}&max={most}&wait_ms={wait_ms}"
        )
        assert status == 200, answer
        return answer["messages"]

    def take(self, *values: str) -> list[Job]:
        """Leases these jobs, and checks that no other job is available. Returns the jobs in the given order."""
        jobs: list[Job] = []
        until(f"{values} are leased", lambda: jobs.extend(self.lease(100, 200)) or len(jobs) >= len(values), WITHIN)
        jobs += self.lease(100)

        assert sorted(job["value"] for job in jobs) == sorted(values)
        return sorted(jobs, key=lambda job: values.index(job["value"]))

    def ack(self, verdict: str, *jobs: Job, **remarks: object) -> list[str]:
        receipts = [job["receipt"] for job in jobs]
        _, answer = self.call("POST", f"/topics/{self.name}/acks?consumer={self.name}", {verdict: receipts, **remarks})
        return [answer["results"][receipt] for receipt in receipts]

    def accept(self, *jobs: Job) -> None:
        assert self.ack("accept", *jobs) == ["done"] * len(jobs)

    def counts(self) -> dict[str, Any]:
        return until("the leaders count", lambda: self.call("GET", f"/groups/{self.name}")[1].get("jobs"), WITHIN)

    def wait_counts(self, **expected: object) -> None:
        until(f"the counts are {expected}", lambda: expected.items() <= self.counts().items(), WITHIN, every=0.2)
