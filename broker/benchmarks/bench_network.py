"""Compares sustained producing with Apache Kafka and with plain TCP, on links with a limited rate and a delay.

Both clusters start once, on the same three machines, and take turns.
"""

import itertools
import os
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from statistics import median

import flow
from beside_kafka import spread
from kafka_nodes import NODES, KafkaNodes, install
from network_loads import plain_tcp
from network_loads.producing import Producers
from network_loads.stalls import Stalls
from paired import side
from shaped.network import Network
from shaped.nodes import Nodes
from shaped.rate import payload_rate
from stage import Stage

# Each record crosses the links once for each follower.
COPIES = side.REPLICAS - 1
# Kafka's default buffers of 64 and 100 KiB would limit a connection to a few MB/s at 30 ms. With -1, Linux sizes them.
KAFKA_SETTINGS = """\
socket.send.buffer.bytes=-1
socket.receive.buffer.bytes=-1
replica.socket.receive.buffer.bytes=-1
log.segment.delete.delay.ms=200
log.initial.task.delay.ms=200
"""
KAFKA_TLS_SETTINGS = """\
inter.broker.listener.name=SSL
ssl.truststore.type=PEM
ssl.truststore.location={authority}
"""
# Small batches give Java's compiler many requests for few bytes on the disk.
WARM_UP_MBIT = 20
HEAD = """\
| links | round trip | system | MB/s | share of links | cores busy | p50 | p99 | requests | TCP timeouts | slow syncs |
|---|---|---|---|---|---|---|---|---|---|---|"""


@dataclass(frozen=True)
class Options:
    rounds: int
    seconds: float
    warm: float
    mbits: Sequence[float]
    round_trips_ms: Sequence[float]
    tls: bool
    # The least number of latencies from each system on each kind of link.
    samples: int
    is_in_memory: bool


@dataclass
class Figures:
    """The rounds of one system on one kind of link."""

    rates: list[float] = field(default_factory=list)
    busy_shares: list[float] = field(default_factory=list)
    latencies: list[float] = field(default_factory=list)
    # What has happened while the latencies were measured.
    stalls: Stalls = field(default_factory=Stalls)

    def add_rate(self, run: Callable[[], float]) -> None:
        begin = time.monotonic()
        idle = _idle_seconds()
        self.rates.append(run())
        self.busy_shares.append(1 - (_idle_seconds() - idle) / (time.monotonic() - begin))

    def cells(self, allowed: float) -> list[str]:
        cells = [spread([rate / 1e6 for rate in self.rates])]
        cells += [f"{median(self.rates) / allowed:.2f}", f"{100 * median(self.busy_shares):.0f} %"]

        times = sorted(self.latencies)
        if not times:
            return cells + 5 * [""]

        cells += [f"{1e3 * times[len(times) * rank // 100]:.1f} ms" for rank in (50, 99)]
        return cells + [f"{len(times):,}", *self.stalls.cells()]


def measure(options: Options) -> bool:
    """Prints the table link by link. Returns whether all rounds have succeeded."""
    install()  # The namespace of the network cannot reach Maven's repository.
    failures = []

    with Stage("bench-network") as machines, Stage("bench-kafka") as theirs, Stage("bench") as ours:
        network = Network(machines)
        for node in NODES if options.is_in_memory else ():
            (theirs.dir / f"kafka-{node}").symlink_to(theirs.memory_directory())
        kafka = _kafka(theirs, network, options.tls)
        with closing(Producers(kafka, network, _allowed(WARM_UP_MBIT))) as producers:
            producers.full_rate(options.warm)

        cluster = Nodes(ours, network, options.tls)
        for node in cluster.brokers if options.is_in_memory else ():
            home = ours.dir / f"data-{node}"
            home.rmdir()
            home.symlink_to(ours.memory_directory())
        cluster.start().wait_ready()
        sides = [side.Side("Flotilla", ours, cluster.bootstrap, cluster.authority), kafka]

        print(HEAD, flush=True)
        for mbit, round_trip in itertools.product(options.mbits, options.round_trips_ms):
            link = f"{mbit:,g} Mbit/s | {round_trip:g} ms"
            network.limit(mbit)
            network.delay(round_trip)

            figures: dict[str, Figures] = defaultdict(Figures)
            for number in range(options.rounds):
                try:
                    _play_round(network, cluster, sides[::-1] if number % 2 else sides, mbit, options, figures)
                except flow.Refused as error:  # For example, a leader has changed. The other rounds still count.
                    failures.append(f"FAILED: round {number + 1} at {mbit:g} Mbit/s and {round_trip:g} ms: {error}")

            for name, measured in figures.items():
                if measured.rates:
                    print(f"| {link} | {name} | {' | '.join(measured.cells(_allowed(mbit)))} |", flush=True)

    print("", *failures, sep="\n")
    return not failures


def _play_round(
    network: Network, ours: Nodes, sides: list[side.Side], mbit: float, options: Options, figures: dict[str, Figures]
) -> None:
    seconds = options.seconds
    side.settle(sides)
    figures["plain TCP"].add_rate(lambda: plain_tcp.bytes_per_second(network, seconds / 2) / COPIES)

    with ExitStack() as stack:
        both = [stack.enter_context(closing(Producers(one, network, _allowed(mbit)))) for one in sides]
        try:
            for producers in both:
                side.settle(sides)
                figures[producers.side.name].add_rate(partial(producers.full_rate, seconds))

            # Latencies are comparable only under the same load.
            half = min(figures[one.name].rates[-1] for one in sides) / 2
            for producers in both:
                side.settle(sides)
                measured = figures[producers.side.name]
                with measured.stalls.counting(network, None if producers.side.name == "Kafka" else ours):
                    measured.latencies += producers.latencies(half, seconds / 2, -(-options.samples // options.rounds))
        except flow.Refused as error:
            raise flow.Refused(f"{producers.side.name}: {error}") from error


def _kafka(stage: Stage, network: Network, tls: bool) -> side.Side:
    if not tls:
        return side.Side("Kafka", stage, KafkaNodes(stage, KAFKA_SETTINGS, machines=network.machines).bootstrap)

    keystore = side.kafka_keystore(stage, [machine.address for machine in network.machines.values()])
    authority = keystore.with_name("ca.pem")
    settings = KAFKA_SETTINGS + KAFKA_TLS_SETTINGS.format(authority=authority)
    nodes = KafkaNodes(stage, settings, keystore=keystore, machines=network.machines)
    return side.Side("Kafka", stage, nodes.tls_bootstrap, authority)


def _allowed(mbit: float) -> float:
    """The bytes per second that producers can write, if each broker leads the same number of partitions."""
    return side.REPLICAS * payload_rate(mbit) / COPIES


def _idle_seconds() -> float:
    """How long the average core has been idle, or has waited for the disk."""
    ticks = Path("/proc/stat").read_text().split()[4:6]
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK") / os.cpu_count()
