"""Many connections and many HTTP workers, all from one address to one broker."""

import http.client
import json
import threading
from collections import Counter
from contextlib import closing, suppress

from cluster import Cluster
from differential.codec import Message, decode_response, encode_request
from differential.connection import Connection
from raw_client import WITHIN, Client, batch, error_codes
from until import TimedOut, until


class Connections:
    """Each asks for a fetch session, as a consumer does. Together they want more of them than a broker grants."""

    COUNT, TOPIC, PARTITIONS = 10_000, "popular", 39
    title = f"{COUNT:,} connections of one user to a broker"

    def __init__(self, cluster: Cluster, broker: int) -> None:
        self._cluster, self._broker = cluster, broker
        self._held: list[Connection] = []

    def build(self) -> None:
        with closing(Client(self._cluster)) as client:
            client.create_topics([self.TOPIC], self.PARTITIONS)
            led = [index for index in range(self.PARTITIONS) if client.leader(self.TOPIC, index) == self._broker]
        wanted = [{"Topic": self.TOPIC, "Partitions": [{"Partition": it, "PartitionMaxBytes": 1 << 20} for it in led]}]
        request = encode_request("Fetch", 11, 0, "crowd", {"SessionEpoch": 0, "Topics": wanted})
        for _ in range(self.COUNT):
            connection = Connection(self._cluster.kafka_port[self._broker])
            connection.send_frame(request)
            if connection.receive_frame() is None:
                return
            self._held.append(connection)

    def problems(self) -> list[str]:
        request = encode_request("Metadata", 1, 0, "crowd", {"Topics": []})
        for connection in self._held:
            connection.send_frame(request)
        responses = Counter(connection.receive_frame() for connection in self._held)
        served = sum(count for frame, count in responses.items() if frame and _is_metadata(frame))
        return [] if served == self.COUNT else [f"{served} are served"]

    def close(self) -> None:
        for connection in self._held:
            connection.close()


def _is_metadata(frame: bytes) -> bool:
    _, response = decode_response("Metadata", 1, frame)
    return bool(response["Brokers"]) and not any(error_codes(response))


class Workers:
    """Each waits for one job, accepts it and ends."""

    COUNT, TOPIC, PARTITIONS = 1_000, "chores", 3
    title = f"{COUNT:,} HTTP workers that wait on a broker"

    def __init__(self, cluster: Cluster, broker: int) -> None:
        self._cluster, self._address = cluster, cluster.queue(broker)
        self._waiting: set[int] = set()
        self._refusals: list[str] = []
        self._done: dict[int, str] = {}
        self._closed = threading.Event()

    def build(self) -> None:
        with closing(Client(self._cluster)) as client:
            client.create_topics([self.TOPIC], self.PARTITIONS)
        consumer = {"topic": self.TOPIC, "consumer": self.TOPIC, "shared": True}
        until("the consumer is registered", lambda: self._post("/consumers", consumer), WITHIN, ignoring=OSError)
        for number in range(self.COUNT):
            threading.Thread(target=self._work, args=[number], daemon=True).start()

    def problems(self) -> list[str]:
        with suppress(TimedOut):
            until("all workers wait", lambda: len(self._waiting) == self.COUNT, 30)
            if not self._refusals:
                return []
        refusals = [f"{count} times: {text}" for text, count in Counter(self._refusals).items()]
        return [f"{len(self._waiting)} wait", *refusals]

    def feed(self) -> list[str]:
        """Adds a job for each worker. Returns what is wrong."""
        jobs = [f"job-{number}" for number in range(self.COUNT)]
        with closing(Client(self._cluster)) as client:
            for index in range(self.PARTITIONS):
                client.produce(self.TOPIC, index, batch((None, it.encode()) for it in jobs[index :: self.PARTITIONS]))
        with suppress(TimedOut):
            until("all jobs are done", lambda: len(self._done) == self.COUNT, WITHIN)
        done = sorted(self._done.values())
        return [] if done == sorted(jobs) else [f"{len(done)} workers have done {len(set(done))} different jobs"]

    def _work(self, number: int) -> None:
        path, consumer = f"/topics/{self.TOPIC}", f"consumer={self.TOPIC}"
        while number not in self._done and not self._closed.is_set():
            try:
                for job in self._post(f"{path}/leases?{consumer}&wait_ms=30000", None, number)["messages"]:
                    self._post(f"{path}/acks?{consumer}", {"accept": [job["receipt"]]})
                    self._done[number] = job["value"]
            except (OSError, http.client.HTTPException) as error:
                self._refusals.append(str(error)[:200])
                self._closed.wait(5)

    def _post(self, path: str, body: Message | None, waiter: int | None = None) -> Message:
        with closing(http.client.HTTPConnection(self._address, timeout=90)) as connection:
            connection.request("POST", path, body and json.dumps(body))
            if waiter is not None:
                self._waiting.add(waiter)
            try:
                response = connection.getresponse()
            finally:
                self._waiting.discard(waiter)
            if response.status >= 300:
                raise OSError(f"status {response.status}: {response.read().decode()}")
            return json.loads(response.read())

    def close(self) -> None:
        self._closed.set()
