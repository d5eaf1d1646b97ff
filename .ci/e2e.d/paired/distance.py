"""Compares a cluster whose nodes are 2 ms apart with one whose nodes are not.

The peer connections of both pass through this process, so only the delay differs.
"""

import queue
import socket
import threading
import time
from contextlib import closing, suppress

from stage import Stage
from switchboard import Switchboard

from . import loads, side, turns

ROUND_TRIP_SECONDS = 0.002


class Distant(Switchboard):
    def __init__(self, stage: Stage, round_trip: float) -> None:
        self._delay = round_trip / 2
        super().__init__(stage)

    def _carry(self, _link: frozenset[int], source: socket.socket, target: socket.socket) -> None:
        under_way: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()

        def deliver() -> None:
            with suppress(OSError):
                target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                while (sent := under_way.get())[1]:
                    time.sleep(max(0, sent[0] + self._delay - time.monotonic()))
                    target.sendall(sent[1])
                target.shutdown(socket.SHUT_RDWR)

        delivery = threading.Thread(target=deliver, daemon=True)
        delivery.start()
        with suppress(OSError):
            while data := source.recv(1 << 20):
                under_way.put((time.monotonic(), data))
        under_way.put((0, b""))
        delivery.join()


def measure(seconds: float, rounds: int) -> str:
    lines = ["| load | no delay: records/s | 2 ms | ratio |", "|---|---|---|---|"]
    with (
        Stage("bench") as first,
        Stage("bench-distant") as second,
        closing(Distant(first, 0)) as near,
        closing(Distant(second, ROUND_TRIP_SECONDS)) as far,
    ):
        sides = [side.Side("Flotilla", one.stage, one.start().wait_ready().bootstrap) for one in (near, far)]
        for both in zip(*map(_loads, sides), strict=True):
            fast, slowed = turns.median_rates(turns.take(both, seconds, rounds))
            lines.append(f"| {both[0].name} | {fast:,.0f} | {slowed:,.0f} | {slowed / fast:.2f} |")
    return "\n".join(lines)


def _loads(one: side.Side) -> list[loads.Load]:
    large = loads.batch(loads.LARGE)
    return [loads.Produce(one, 1, large), loads.Produce(one, 16, large), loads.ManyProducers(one)]
