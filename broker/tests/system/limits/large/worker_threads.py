"""A program that runs many HTTP workers. Each worker waits for one job, accepts it and ends.

Usage: worker_threads.py ADDRESS TOPIC COUNT. For each line of input, it prints `state` and a JSON object.

The workers need their own Python interpreter. Beside a thread that decodes a large response, a worker can wait for the
interpreter's lock for so long that the broker closes its silent connection.
"""

import http.client
import json
import sys
import threading
import time
from collections.abc import Callable
from contextlib import closing
from typing import Any

BACKOFF_SECONDS = 5


def post(address: str, path: str, body: Any = None, on_sent: Callable[[], None] = lambda: None) -> Any:
    """Raises OSError if the broker refuses the request."""
    with closing(http.client.HTTPConnection(address, timeout=90)) as connection:
        connection.request("POST", path, body and json.dumps(body))
        on_sent()

        response = connection.getresponse()
        if response.status >= 300:
            raise OSError(f"status {response.status}: {response.read().decode()}")
        return json.loads(response.read())


class Crowd:
    """The workers of the shared consumer that is named after the topic."""

    def __init__(self, address: str, topic: str) -> None:
        self._address = address
        self._topic = topic
        self._waiting: set[int] = set()
        self._refusals: list[str] = []
        self._done: dict[int, str] = {}

    def state(self) -> str:
        done = list(self._done.values())
        return json.dumps({"waiting": len(self._waiting), "refusals": self._refusals, "done": done})

    def work(self, number: int) -> None:
        while number not in self._done:
            try:
                for job in self._lease(number):
                    post(self._address, self._path("acks"), {"accept": [job["receipt"]]})
                    self._done[number] = job["value"]
            except (OSError, http.client.HTTPException) as error:
                self._refusals.append(str(error)[:200])
                time.sleep(BACKOFF_SECONDS)

    def _lease(self, number: int) -> Any:
        path = f"{self._path('leases')}&wait_ms=30000"
        try:
            return post(self._address, path, on_sent=lambda: self._waiting.add(number))["messages"]
        finally:
            self._waiting.discard(number)

    def _path(self, resource: str) -> str:
        return f"/topics/{self._topic}/{resource}?consumer={self._topic}"


def main() -> None:
    address, topic, count = sys.argv[1:]
    crowd = Crowd(address, topic)
    for number in range(int(count)):
        threading.Thread(target=crowd.work, args=[number], daemon=True).start()

    for _ in sys.stdin:
        print("state", crowd.state(), flush=True)


if __name__ == "__main__":
    main()
