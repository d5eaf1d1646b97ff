"""Counts the two events that can delay a request by hundreds of milliseconds: TCP timeouts, and slow syncs."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from shaped.network import Network
from shaped.nodes import Nodes

SLOW_SECONDS = "0.05"


@dataclass
class Stalls:
    tcp_timeouts: int = 0
    # `None` for a system that does not report its syncs.
    slow_syncs: int | None = None

    @contextmanager
    def counting(self, network: Network, cluster: Nodes | None) -> Iterator[None]:
        """Adds the events that happen during the block."""
        timeouts_before = _tcp_timeouts(network)
        syncs_before = _slow_syncs(cluster) if cluster else 0

        yield

        self.tcp_timeouts += _tcp_timeouts(network) - timeouts_before
        if cluster:
            self.slow_syncs = (self.slow_syncs or 0) + _slow_syncs(cluster) - syncs_before

    def cells(self) -> list[str]:
        return [str(self.tcp_timeouts), "" if self.slow_syncs is None else f"{self.slow_syncs} over {SLOW_SECONDS} s"]


def _tcp_timeouts(network: Network) -> int:
    """The retransmission timeouts of all machines, and of the producers."""
    total = 0
    for process in ["self", *(machine.pid for machine in network.machines.values())]:
        lines = Path(f"/proc/{process}/net/netstat").read_text().splitlines()
        names, values = (line.split() for line in lines if line.startswith("TcpExt:"))
        total += int(values[names.index("TCPTimeouts")])
    return total


def _slow_syncs(cluster: Nodes) -> int:
    total = 0
    for broker in cluster.brokers:
        series = cluster.metrics(broker)
        total += int(series['flotilla_disk_sync_seconds_bucket{le="+Inf"}'])
        total -= int(series[f'flotilla_disk_sync_seconds_bucket{{le="{SLOW_SECONDS}"}}'])
    return total
