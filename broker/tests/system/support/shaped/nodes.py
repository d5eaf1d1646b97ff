"""A cluster of Flotilla on the machines of a network, with or without TLS."""

import json
import ssl
import urllib.request
from collections.abc import Mapping, Sequence
from pathlib import Path

from cluster import NOT_YET, Cluster
from soak.machine import Machine
from stage import Stage, binary, run
from system.harness.status import is_healthy
from until import until

from .network import Network

WITHIN = 120


class Nodes(Cluster):
    """Machine N runs broker N and manager 100 + N. With `tls`, all ports use TLS."""

    def __init__(self, stage: Stage, network: Network, tls: bool, brokers: Sequence[int] = (1, 2, 3)) -> None:
        managers = [100 + broker for broker in brokers]
        machines = {node: network.machines[node % 100] for node in (*brokers, *managers)}
        super().__init__(stage, managers, brokers, machines=machines)

        self.certs = certify(stage, machines) if tls else None
        self.authority = self.certs / "ca.pem" if self.certs else None
        self.tls_flags = ["--certs", str(self.certs)] if tls else []
        self._tls = ssl.create_default_context(cafile=self.authority) if tls else None
        if tls:
            for process in self.nodes.values():
                process.argv.remove("--insecure-listen")
                process.argv += self.tls_flags

    def wait_ready(self) -> "Nodes":
        def is_complete() -> bool:
            if self.certs:
                # A new cluster with certificates on a network starts closed, and the clients have no login.
                token = self.data(min(self.managers)) / "admin-token"
                self.manager("access", "off", "--token-file", token, *self.tls_flags)

            status = json.loads(self.manager("status", "--json", *self.tls_flags).stdout)
            return is_healthy(status) and len(status["brokers"]) == len(self.brokers)

        until("the cluster is healthy, and has all brokers", is_complete, WITHIN, every=0.3, ignoring=NOT_YET)
        return self

    def metric(self, name: str, node: int) -> int:
        """The value of a series without labels."""
        return int(self.metrics(node)[name])

    def metrics(self, node: int) -> dict[str, float]:
        """The values of all series, by their names with their labels."""
        address = self.queue(node) if node in self.brokers else self.http(node)
        url = f"{'https' if self._tls else 'http'}://{address}/metrics"
        with urllib.request.urlopen(url, timeout=WITHIN, context=self._tls) as response:
            lines = response.read().decode().splitlines()

        series = (line.rpartition(" ") for line in lines if line and not line.startswith("#"))
        return {name: float(value) for name, _, value in series}

    def elections(self) -> int:
        """How often the brokers and managers have requested votes."""
        return sum(self.metric("flotilla_elections_total", node) for node in self.nodes)


def certify(stage: Stage, machines: Mapping[int, Machine]) -> Path:
    """Creates a certificate for each node and its machine's address. Returns the folder."""
    certs = stage.dir / "certs"
    run([binary("manager"), "certs", "init", "--dir", certs], check=True)
    for node, machine in machines.items():
        run([binary("manager"), "certs", "node", node, "--host", machine.address, "--dir", certs], check=True)
    return certs
