"""Machines that reach each other through a router, over links with a limited rate. Needs root, `ip` and `tc`.

The calling process moves into a new network namespace, so no packet can leave this network, and several networks can
exist side by side. That process reaches each machine over a separate cable without a limit, as a nearby client would.
"""

import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

import namespaces
from soak.machine import NETWORK, Machine, make_bridge
from stage import Process, Stage, run
from until import until

from .rate import token_bucket

ROUTER = 250
GATEWAY = "198.18.1.1"
# The addresses of the machines. The router and the calling process are in the other half of the network.
ROUTED = f"{NETWORK}.0/25"


class Network:
    """The links have no limit and no delay at first."""

    def __init__(self, stage: Stage, nodes: Iterable[int] = (1, 2, 3)) -> None:
        namespaces.enter_new()
        make_bridge()

        self._stage = stage
        self._relay: Process | None = None
        self._router = Machine(stage, ROUTER)
        with namespaces.inside(self._router.pid):
            Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
            # A delayed packet returns through another device than the one that leads to its sender.
            for devices in ("all", "default"):
                Path(f"/proc/sys/net/ipv4/conf/{devices}/rp_filter").write_text("0")

        self.machines = {node: Machine(stage, node) for node in nodes}
        for node, machine in self.machines.items():
            self._connect(node, machine)

    def limit(self, mbit: float) -> None:
        """Lets each machine send this many Mbit/s to the other machines, and receive as many from them."""
        for node, machine in self.machines.items():
            _run(machine, f"tc qdisc replace dev wan root {token_bucket(mbit)}")
            _run(self._router, f"tc qdisc replace dev wan{node} root {token_bucket(mbit)}")

    def delay(self, round_trip_ms: float) -> None:
        """Sets the time that is added to each round trip between two machines."""
        self._relay = self._relay or self._start_relay()
        self._relay.child.stdin.write(f"{round_trip_ms / 2000}\n".encode())
        self._relay.child.stdin.flush()

    def received(self, *nodes: int) -> int:
        """The bytes that these machines have received from other machines, with headers. The default is all."""
        total = 0
        for node in nodes or self.machines:
            devices = Path(f"/proc/{self.machines[node].pid}/net/dev").read_text()
            total += int(devices.partition("wan:")[2].split()[0])
        return total

    @contextmanager
    def on(self, node: int) -> Iterator[None]:
        """The sockets, threads and processes that this thread creates in the block belong to the node's machine."""
        with namespaces.inside(self.machines[node].pid):
            yield

    def _connect(self, node: int, machine: Machine) -> None:
        _run(self._router, f"ip link add wan{node} up type veth peer name wan netns {machine.pid}")
        _run(self._router, f"ip address add {GATEWAY} peer {machine.address} dev wan{node}")

        _run(machine, "ip link set wan up")
        _run(machine, f"ip address add {machine.address} peer {GATEWAY} dev wan")
        # CUBIC is the default of most distributions. Results should not depend on the choice of this kernel.
        _run(machine, f"ip route add {ROUTED} via {GATEWAY} congctl cubic")

    def _start_relay(self) -> Process:
        # A real network does not slow down when the servers are busy, so the relay has the highest priority.
        command = ["nice", "-n", "-20", sys.executable, Path(__file__).with_name("relay.py"), "relay"]
        relay = self._stage.process("relay", [*self._router.enter, *command], stdin=subprocess.PIPE).start()
        until("the relay is ready", lambda: "\nready" in relay.log_since(), 30)

        _run(self._router, "ip link set relay up txqueuelen 10000")
        _run(self._router, "ip route add default dev relay table 1")
        for node in self.machines:
            _run(self._router, f"ip rule add iif wan{node} table 1")
        return relay


def _run(machine: Machine, command: str) -> None:
    run([*machine.enter, *command.split()], check=True)
