"""The load that compares clusters on limited links. Rates are bytes of record batches per second."""

import itertools
import select
import time
from collections import deque
from contextlib import ExitStack, closing

import flow
import wire
from paired import loads, traffic
from paired.side import WITHIN, Side
from shaped.network import Network
from until import until

PARTITIONS = 24
# Kafka works on one request of a connection at a time, so each request in flight has its own connection.
CONNECTIONS_PER_PARTITION = 4
# The requests in flight keep the links busy for this long.
IN_FLIGHT_SECONDS = 0.3
# Such a batch still fits the default max.message.bytes.
MAX_BATCH_RECORDS = 1000
# The links count as idle if they carry less than this share of the allowed rate for this long.
IDLE_SHARE = 0.05
IDLE_SECONDS = 0.05


class Producers:
    """Writes to a new topic, of which each broker leads a third. `allowed` is the rate that the links allow."""

    def __init__(self, side: Side, network: Network, allowed: float) -> None:
        self.side = side
        self._network = network
        self._allowed = allowed
        self._written = 0

        records = allowed * IN_FLIGHT_SECONDS / (PARTITIONS * CONNECTIONS_PER_PARTITION * loads.RECORD_BYTES)
        self._batch = loads.batch(min(max(1, round(records)), MAX_BATCH_RECORDS))

        self._topic = side.create_topic(PARTITIONS)
        until(f"the leaders of {side.name} are balanced", self._is_ready, WITHIN, every=0.2, ignoring=flow.Refused)

    def close(self) -> None:
        self.side.delete_topic(self._topic, self._written)

    def full_rate(self, seconds: float) -> float:
        done = traffic.closed_loop(self._topic, self._batch, self._senders(), seconds, self.side.tls)
        written = done.records // self._batch.records * len(self._batch.bytes)
        self._written += written

        # Flotilla acknowledges after two copies. Without the time for the third copy, it could exceed the links.
        return written / (done.seconds + self._seconds_until_idle())

    def latencies(self, rate: float, seconds: float, least: int) -> list[float]:
        """Sends at a fixed rate for `seconds`, and at least `least` requests.

        Each latency begins when its request was due, even if the client was late.
        """
        interval = len(self._batch.bytes) / rate
        count = max(1, least, round(seconds / interval))
        self._written += count * len(self._batch.bytes)

        with ExitStack() as stack:
            requests = self._connect(stack)
            turns = itertools.cycle(requests)
            waiting: dict[traffic.Connection, deque[float]] = {connection: deque() for connection in requests}

            begin = time.monotonic()
            due = deque(begin + number * interval for number in range(count))
            latencies: list[float] = []
            while len(latencies) < count:
                if due and due[0] <= time.monotonic():
                    connection = next(turns)
                    waiting[connection].append(due.popleft())
                    connection.socket.sendall(requests[connection])

                busy = {connection.socket: connection for connection, times in waiting.items() if times}
                ready, _, _ = select.select(list(busy), [], [], max(0, due[0] - time.monotonic()) if due else WITHIN)
                if not ready and not due:
                    raise TimeoutError(f"{self.side.name} has not responded for {WITHIN} s")

                for connection in (busy[socket] for socket in ready):
                    for answer in connection.answers():
                        connection.check_produced(answer, 1)
                        latencies.append(time.monotonic() - waiting[connection].popleft())
            return latencies

    def _is_ready(self) -> bool:
        self._topic.leaders = self._topic.find_leaders()
        flow.write_each(self._topic, [loads.batch(1).bytes])
        return all(len(led) == PARTITIONS // len(self._network.machines) for led in self._topic.leaders.values())

    def _senders(self) -> list[traffic.Sender]:
        """Neighbours in this list use different brokers."""
        by_broker = [[(address, [partition]) for partition in led] for address, led in self._topic.leaders.items()]
        return CONNECTIONS_PER_PARTITION * list(itertools.chain(*zip(*by_broker, strict=True)))

    def _connect(self, stack: ExitStack) -> dict[traffic.Connection, bytes]:
        """Returns each connection with the request that it repeats."""
        name = self._topic.name
        requests = {}
        for address, [partition] in self._senders():
            connection = stack.enter_context(closing(traffic.Connection(address, name, self.side.tls)))
            connection.socket.sendall(wire.produce_request(name, {partition: loads.batch(1).bytes}))
            requests[connection] = wire.produce_request(name, {partition: self._batch.bytes})

        # The first response ends the setup of a connection, which must not count as latency.
        for connection in requests:
            connection.check_produced(connection.answer(), 1)
        return requests

    def _seconds_until_idle(self) -> float:
        begin = time.monotonic()
        while (waited := time.monotonic() - begin) < WITHIN:
            before = self._network.received()
            time.sleep(IDLE_SECONDS)
            if self._network.received() - before < IDLE_SHARE * self._allowed * IDLE_SECONDS:
                return waited
        raise TimeoutError(f"{self.side.name} still uses the links {WITHIN} s after the last record")
