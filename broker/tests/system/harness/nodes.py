"""One to five nodes of `flotilla serve`, and the commands of their operator."""

import json
import secrets
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from cluster import STRICT
from stage import Process, Stage, binary, run
from until import TimedOut, until

from .volumes import Volume

IDS = (1, 2, 3, 4, 5)
WITHIN = 120
# Every certificate of `flotilla certs` covers 127.0.0.1, so a renewal can only lose a different host.
TLS_HOST = "127.0.0.2"


class NoStatus(Exception):
    """No manager has answered `cluster status`."""


class Nodes:
    """A context manager that starts `count` nodes. The first three nodes run managers, or else only the first node."""

    def __init__(
        self,
        stage: Stage,
        count: int,
        *,
        on_volumes: bool = False,
        with_tls: bool = False,
        restore_after: int = 5,
        racks: Sequence[str] = (),
    ) -> None:
        self.stage = stage
        self.on_volumes = on_volumes
        self.restore_after = restore_after
        self.host = TLS_HOST if with_tls else "127.0.0.1"
        self.certs = stage.dir / "certs" if with_tls else None
        self.with_manager = IDS[:3] if count >= 3 else IDS[:1]
        self.kafka_port = {node: stage.port() for node in IDS}
        self.admin_port = {node: stage.port() for node in self.with_manager}
        self.brokers: dict[int, Process] = {}
        self.volumes: dict[int, Volume] = {}

        self._count = count
        self._racks = racks
        self._managers = ",".join(f"{100 + node}=127.0.0.1:{stage.port()}" for node in self.with_manager)
        self._token = stage.dir / "admin-token"

    def __enter__(self) -> "Nodes":
        self._token.touch(0o600)
        self._token.write_text(secrets.token_hex(32))
        if self.certs:
            self.offline("certs", "init", "--dir", self.certs)

        self.start(*(self._prepare() for _ in range(self._count)))
        self.wait_healthy()
        return self

    def __exit__(self, *_: object) -> None:
        self.stage.kill_all()
        for volume in self.volumes.values():
            volume.unmount()

    @property
    def bootstrap(self) -> str:
        return ",".join(f"{self.host}:{self.kafka_port[node]}" for node in self.running())

    def running(self) -> list[int]:
        return [node for node in IDS if node in self.brokers and self.brokers[node].alive]

    def data(self, node: int) -> Path:
        return self.stage.dir / f"disk-{node}" / "data"

    def add(self) -> int:
        node = self._prepare()
        self.start(node)
        return node

    def start(self, *nodes: int) -> None:
        for node in nodes:
            self.brokers[node].start()
        self.wait_ready(*nodes)

    def stop(self, node: int) -> None:
        self.brokers[node].terminate(WITHIN)

    def stop_with_empty_journal(self, node: int) -> None:
        """Small batches may exist only in the journal, until a start moves them to their segments."""
        self.stop(node)
        self.start(node)
        self.stop(node)

    def output(self, node: int) -> str:
        """The log of the node's latest run."""
        return self.brokers[node].log_since().rpartition("--- start")[2]

    def wait_ready(self, *nodes: int) -> None:
        def is_ready(node: int) -> bool:
            assert self.brokers[node].alive, f"node {node} has exited: {self.output(node)[-500:]}"
            return "Flotilla is ready" in self.output(node)

        until(f"the nodes {nodes} are ready", lambda: all(map(is_ready, nodes)), WITHIN, every=0.1)

    def offline(self, *words: object, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Runs a command that connects to no node."""
        return run([binary("flotilla"), *words], WITHIN, check=check)

    def topic(self, *words: object) -> subprocess.CompletedProcess[str]:
        argv = [binary("flotilla"), "topic", *words, "--bootstrap", self.bootstrap, *self._tls_flags()]
        return run(argv, WITHIN, check=True)

    def cluster(self, *words: object, check: bool = True) -> subprocess.CompletedProcess[str]:
        return run(self._cluster_argv(*words), WITHIN, check=check)

    def begin_drain(self, node: int) -> Process:
        """The command runs until the broker is empty."""
        return self.stage.process(f"drain-{node}", self._cluster_argv("drain", node)).start()

    def replicas(self, topic: str) -> list[set[int]]:
        """The assigned brokers of each partition."""
        described = json.loads(self.topic("describe", topic, "--json").stdout)
        return [set(partition["replicas"]) for partition in described["partitions"]]

    def status(self) -> dict[str, Any]:
        done = self.cluster("status", "--json", check=False)
        status = json.loads(done.stdout or "{}")
        if "problems" not in status:
            raise NoStatus(done.stdout + done.stderr)
        return status

    def wait_status(self, what: str, holds: Callable[[dict[str, Any]], Any]) -> Any:
        """Returns the first true result of `holds`."""
        latest: dict[str, Any] = {}

        def check() -> Any:
            latest.update(self.status())
            return holds(latest)

        try:
            return until(what, check, WITHIN, every=0.5, ignoring=NoStatus)
        except TimedOut as error:
            error.add_note(f"the last status: {latest}")
            raise

    def wait_problem(self, *parts: str) -> str:
        return self.wait_status(f"a problem contains {parts}", lambda status: find_problem(status, *parts))

    def wait_healthy(self) -> None:
        self.wait_status("the cluster is healthy, and no replica moves", is_healthy)

    def _prepare(self) -> int:
        node = IDS[len(self.brokers)]
        disk = self.data(node).parent
        disk.mkdir()
        if self.on_volumes:
            self.volumes[node] = Volume(disk)
        if self.certs:
            self.offline("certs", "node", node, 100 + node, "--host", self.host, "--dir", self.certs)

        kafka = f"{self.host}:{self.kafka_port[node]}"
        argv = [binary("flotilla"), "serve", "--id", node, "--data", self.data(node), "--managers", self._managers]
        argv += ["--kafka", kafka, "--advertise", kafka, "--listen", self.stage.port(), "--http", self.stage.port()]
        if node in self.with_manager:
            argv += ["--manager-http", self.admin_port[node], "--token-file", self._token]
            argv += ["--restore-after", self.restore_after]
        if self._racks:
            argv += ["--rack", self._racks[node - 1]]

        self.brokers[node] = self.stage.process(f"node-{node}", [*argv, *self._tls_flags()], env=STRICT)
        return node

    def _cluster_argv(self, *words: object) -> list[object]:
        admin = ",".join(f"127.0.0.1:{port}" for port in self.admin_port.values())
        return [binary("flotilla"), "cluster", *words, "--http", admin, "--token-file", self._token, *self._tls_flags()]

    def _tls_flags(self) -> list[object]:
        return ["--certs", self.certs] if self.certs else []


def is_healthy(status: dict[str, Any]) -> bool:
    return not (status["problems"] or status["partitions"] or status["moving"])


def is_emptied(status: dict[str, Any], node: int) -> bool:
    """Whether all replicas of a broker have arrived on other brokers."""
    return broker_of(status, node)["partitions"] == 0 and not status["moving"]


def broker_of(status: dict[str, Any], node: int) -> dict[str, Any]:
    return next(broker for broker in status["brokers"] if broker["id"] == node)


def find_problem(status: dict[str, Any], *parts: str) -> str | None:
    return next((problem for problem in status["problems"] if all(part in problem for part in parts)), None)


def advises_recovery(status: dict[str, Any]) -> bool:
    """Just after a start, the broker still counts as down, and that problem mentions the same command."""
    is_up = all(broker["state"] == "up" for broker in status["brokers"])
    return is_up and bool(find_problem(status, "flotilla log recover"))


def problem_kinds(status: dict[str, Any]) -> set[str]:
    return {problem["kind"] for problem in status["problem_details"]}
