"""A machine for one node: a network namespace on a bridge.

The caller runs in a network namespace of its own, so names and addresses here meet no others.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager

from shaped.rate import token_bucket
from stage import run
from until import until

NETWORK = "198.18.0"  # RFC 2544 reserves it for benchmarks.


def make_bridge():
    """Makes the network of the machines and their clients."""
    for words in ("link set lo up", "link add hub up type bridge", f"address add {NETWORK}.254/24 dev hub"):
        run(["ip", *words.split()], check=True)


class Machine:
    def __init__(self, stage, node):
        self.address = f"{NETWORK}.{node}"
        self._bridge_port = f"to{node}"
        # This process keeps the namespace while the node is down.
        keeper = stage.process(f"machine-{node}", ["unshare", "--net", "sleep", "infinity"]).start()
        self.pid = keeper.pid
        space = f"/proc/{keeper.pid}/ns/net"
        until("the namespace exists", lambda: os.readlink(space) != os.readlink("/proc/self/ns/net"), 30)
        self.enter = ["nsenter", f"--net={space}"]
        run(f"ip link add {self._bridge_port} up master hub type veth peer name eth netns {keeper.pid}".split(), check=True)
        for words in ("link set lo up", "link set eth up", f"address add {self.address}/24 dev eth"):
            self._run(f"ip {words}")

    def drop_packets_to(self, other):
        """Sends them to a hardware address that no machine has. Neither end gets an error."""
        self._run(f"ip neighbour replace {other.address} dev eth lladdr 02:00:00:00:00:01 nud permanent")

    def deliver_packets(self):
        self._run("ip neighbour flush dev eth nud permanent")

    def limit_rate(self, kbit):
        self._run(f"tc qdisc replace dev eth root tbf rate {kbit}kbit burst 16kb latency 300ms")

    def lift_limit(self):
        self._run("tc qdisc delete dev eth root")

    @contextmanager
    def limited_both_ways(self, mbit: float) -> Iterator[None]:
        self._run(f"tc qdisc replace dev eth root {token_bucket(mbit)}")
        run(f"tc qdisc replace dev {self._bridge_port} root {token_bucket(mbit)}".split(), check=True)
        yield
        self.lift_limit()
        run(f"tc qdisc delete dev {self._bridge_port} root".split(), check=True)

    def _run(self, command):
        run([*self.enter, *command.split()], check=True)
