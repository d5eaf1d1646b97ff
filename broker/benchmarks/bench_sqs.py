"""Measures the SQS endpoint beside our HTTP API and ElasticMQ. queue_loads/README.md has the method."""

import os
import time
from collections.abc import Collection, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager

from beside_kafka import spread
from jobs.program import program
from paired import warmup
from paired.loads import Sample
from paired.targets import HEAD, Row, ratio
from queue_loads import pacing
from queue_loads.crew import warm_briefly
from queue_loads.elasticmq import ElasticMq
from queue_loads.messages import CLIENTS, VISIBILITY_SECONDS, Cycle, Endpoint, MessageCrew, take_turns
from queue_loads.scheduled import Site
from stage import Stage
from system.harness.node import Node
from system.harness.nodes import Nodes
from system.sqs.clients import ISOLATED

PARTS = ("http", "http-cluster", "elasticmq", "in-flight", "fifo", "rate")
FEW_IN_FLIGHT = 100
MANY_IN_FLIGHT = 40_000
# The most CPU time that SQS may take against our HTTP API, and many messages in flight against few.
AGAINST_HTTP = 1.3
AGAINST_FEW = 1.5
# The least rate of one message group against ten groups, and the most by which a queue may miss its chosen rate.
AGAINST_TEN_GROUPS = 0.8
RATE_TOLERANCE = 0.05
SQS_QUEUE = "sqs"


def measure(seconds: float, rounds: int, warm: float, scale: float, parts: Collection[str]) -> str:
    """Returns a table of medians, with the least and the most in brackets. Each part starts its own servers."""
    program()
    os.environ.update(ISOLATED)
    bench = Bench(seconds, rounds, warm, max(FEW_IN_FLIGHT, round(MANY_IN_FLIGHT * scale)))
    rows = []
    for part in (part for part in PARTS if part in parts):
        for row in getattr(bench, part.replace("-", "_"))():
            print(f"<!-- {time.strftime('%X')} {row} -->", flush=True)
            rows.append(str(row))

    title = f"{CLIENTS} senders, then {CLIENTS} workers that hold one message each:"
    return "\n\n".join([title, "\n".join(HEAD + rows), *bench.notes])


class Bench:
    """Each part is a method that yields its rows."""

    def __init__(self, seconds: float, rounds: int, warm: float, many_in_flight: int) -> None:
        self.notes: list[str] = []
        self._seconds = seconds
        self._rounds = rounds
        self._warm = warm
        self._many = many_in_flight

    def http(self) -> Iterator[Row]:
        yield from self._beside_http("one node", 1)

    def http_cluster(self) -> Iterator[Row]:
        yield from self._beside_http("three nodes", 3)

    def elasticmq(self) -> Iterator[Row]:
        with _site(1) as at, _sqs_crew(at) as crew, Stage("bench-elasticmq") as stage:
            server = ElasticMq(stage)
            server.create_queue(SQS_QUEUE)
            with _crew(server, "sqs", SQS_QUEUE) as other:
                warmup.warm_up(other, self._warm, self.notes)
                ours, theirs = self._cycles("beside ElasticMQ", [crew, other])

        beside = f"ElasticMQ {server.version}"
        yield Row("one node: messages/s", _rates(ours), "", True, beside, _rates(theirs))
        yield Row("one node: us of CPU for a message", _costs(ours), "", True, beside, _costs(theirs))

    def in_flight(self) -> Iterator[Row]:
        # Each queue has its own node, which pays for whatever the locks cost between requests.
        with _site(1, "many") as busy, _site(1, "few") as calm, _sqs_crew(busy) as many, _sqs_crew(calm) as few:
            many.hold(self._many - CLIENTS)
            few.hold(FEW_IN_FLIGHT - CLIENTS)

            receives: dict[MessageCrew, list[float]] = {many: [], few: []}
            for turn in range(self._rounds):
                for crew in (few, many) if turn % 2 else (many, few):
                    receives[crew].append(crew.receive_us(self._seconds))
            ours, theirs = self._cycles("in flight", [many, few])

        what = f"{self._many:,} in flight: us of CPU for"
        beside = f"{FEW_IN_FLIGHT} in flight"
        yield _limited(f"{what} a receive", receives[many], beside, receives[few], AGAINST_FEW)
        yield Row(f"{what} a message", _costs(ours), "", True, beside, _costs(theirs))

    def fifo(self) -> Iterator[Row]:
        rates: dict[int, list[float]] = {1: [], 10: []}
        with _site(1) as at:
            for turn in range(self._rounds):
                for groups in (10, 1) if turn % 2 else (1, 10):
                    rates[groups].append(pacing.fifo_rate(at.nodes[1], groups))

        is_met = ratio(rates[1], rates[10]) >= AGAINST_TEN_GROUPS
        what = "FIFO, one worker with batches, one group: messages/s"
        yield Row(what, rates[1], f"at least {AGAINST_TEN_GROUPS}", is_met, "ten groups", rates[10])

    def rate(self) -> Iterator[Row]:
        for what, kills in (("without a fault", False), ("with the leader killed", True)):
            rates = [_limited_rate(kills) for _ in range(self._rounds)]
            is_met = all(abs(rate / pacing.RATE - 1) <= RATE_TOLERANCE for rate in rates)
            target = f"within {RATE_TOLERANCE:.0%} in each round"
            yield Row(f"--rate {pacing.RATE}/s, {what}: jobs/s", rates, target, is_met, "the limit", [pacing.RATE])

    def _beside_http(self, where: str, nodes: int) -> Iterator[Row]:
        with (
            _site(nodes) as at,
            _sqs_crew(at) as crew,
            _http_crew(at, "http-separate") as three_requests,
            _http_crew(at, "http-combined") as two_requests,
        ):
            ours, separate, combined = self._cycles(where, [crew, three_requests, two_requests])

        what = f"{where}: us of CPU for a message"
        yield _limited(what, _costs(ours), "HTTP, three requests", _costs(separate), AGAINST_HTTP)
        yield Row(what, _costs(ours), "", True, "HTTP, two requests", _costs(combined))

    def _cycles(self, title: str, crews: Sequence[MessageCrew]) -> list[list[Cycle]]:
        cycles = take_turns(crews, self._seconds, self._rounds)
        for crew, taken in zip(crews, cycles, strict=True):
            sending = [cycle.sending for cycle in taken]
            working = [cycle.working for cycle in taken]
            self.notes.append(
                f"{title}, {crew}: {spread(_rates(taken))} messages/s. "
                f"Sending: {spread(_rates(sending))}/s and {spread(_costs(sending))} us. "
                f"Working: {spread(_rates(working))}/s and {spread(_costs(working))} us. "
                f"The clients: {spread([cycle.client_us for cycle in taken])} us for a message."
            )
        return cycles


@contextmanager
def _site(nodes: int, name: str = "Flotilla") -> Iterator[Site]:
    with Stage("bench") as stage, Nodes(stage, nodes, restore_after=600) as started:
        yield Site(name, started)


@contextmanager
def _crew(side: Endpoint, client: str, queue: str) -> Iterator[MessageCrew]:
    with Stage("bench-clients") as stage, closing(MessageCrew(stage, side, client, queue)) as crew:
        warm_briefly(crew)
        yield crew


def _sqs_crew(at: Site) -> AbstractContextManager[MessageCrew]:
    _endpoint(at, at.nodes[1]).create_queue(SQS_QUEUE)
    return _crew(_endpoint(at, at.leader(SQS_QUEUE)), "sqs", SQS_QUEUE)


def _http_crew(at: Site, client: str) -> AbstractContextManager[MessageCrew]:
    """The queue has the name of the client. Like a queue from CreateQueue, it has no fetch limit."""
    at.nodes.run("queue", "create", client, "--max-fetch=0", f"--lock={VISIBILITY_SECONDS}s")
    return _crew(_endpoint(at, at.leader(client)), client, client)


def _limited_rate(kills_leader: bool) -> float:
    with _site(3) as at:
        at.nodes.run("queue", "create", SQS_QUEUE, f"--rate={pacing.RATE}/s", "--max-fetch=0")
        at.nodes.run("queue", "send", SQS_QUEUE, *range(2 * pacing.RATE * pacing.WINDOW))

        leader = at.leader(SQS_QUEUE)
        others = [node for node in at.nodes.members.values() if node is not leader]
        return pacing.limited_rate(others, SQS_QUEUE, leader.process.kill if kills_leader else lambda: None)


def _endpoint(at: Site, node: Node) -> Endpoint:
    return Endpoint(at.name, at.nodes.stage, node.address("http"))


def _limited(what: str, ours: Sequence[float], beside: str, theirs: Sequence[float], most: float) -> Row:
    return Row(what, ours, f"at most {most}", ratio(ours, theirs) <= most, beside, theirs)


def _rates(samples: Sequence[Sample]) -> list[float]:
    return [sample.rate for sample in samples]


def _costs(samples: Sequence[Sample]) -> list[float]:
    return [sample.serving_us for sample in samples]
