"""Clusters of `flotilla serve`."""

import secrets
from collections.abc import Mapping, Sequence
from typing import Any, Self

from cluster import STRICT
from stage import Process, Stage

from .commands import Commands
from .node import LOCALHOST, Node
from .volumes import Volume

# Every certificate of `flotilla certs` covers 127.0.0.1, so a renewal can only lose a different host.
TLS_HOST = "127.0.0.2"


class NodeGroup(Commands):
    """Nodes by their ids, which begin at 1."""

    def __init__(self, stage: Stage) -> None:
        self.stage = stage
        self.members: dict[int, Node] = {}

    def __getitem__(self, node: int) -> Node:
        return self.members[node]

    @property
    def brokers(self) -> dict[int, Process]:
        return {node: member.process for node, member in self.members.items()}

    @property
    def kafka_port(self) -> dict[int, int]:
        return {node: member.ports["kafka"] for node, member in self.members.items()}

    @property
    def bootstrap(self) -> str:
        return ",".join(self[node].bootstrap for node in self.running())

    def running(self) -> list[int]:
        return [node for node, process in self.brokers.items() if process.alive]

    def start(self, *nodes: int) -> None:
        """Launches all these nodes before it waits, because a node needs a majority of the managers to get ready."""
        for node in nodes:
            self[node].launch()
        for node in nodes:
            self[node].wait_ready()


class Nodes(NodeGroup):
    """A context manager that starts `count` nodes, and waits until the cluster is healthy.

    The first three nodes run managers, or else only the first node. Each `Node` gets `flags`, `env` and `options`.
    Unless these override `STRICT`, topics are not created on first use. The managers replace the replicas of a broker
    that is down for `restore_after` seconds.
    """

    def __init__(
        self,
        stage: Stage,
        count: int,
        *flags: object,
        name: str = "node",
        env: Mapping[str, str] | None = None,
        on_volumes: bool = False,
        with_tls: bool = False,
        restore_after: int = 5,
        racks: Sequence[str] = (),
        **options: Any,
    ) -> None:
        super().__init__(stage)
        self.on_volumes = on_volumes
        self.restore_after = restore_after
        self.certs = stage.dir / f"{name}-certs" if with_tls else None
        self.with_manager = (1, 2, 3) if count >= 3 else (1,)
        self.volumes: dict[int, Volume] = {}

        self._count = count
        self._flags = flags
        self._name = name
        self._options = {"env": {**STRICT, **(env or {})}, "certs": self.certs, **options}
        self._racks = racks
        self._token = stage.dir / f"{name}-admin-token"

    def __enter__(self) -> Self:
        nodes = [self._create() for _ in range(self._count)]
        self._token.touch(0o600)
        self._token.write_text(secrets.token_hex(32))
        if self.certs:
            self.run("certs", "init", "--dir", self.certs)

        for node in nodes:
            self._configure(node)
        self.start(*nodes)
        self.wait_healthy()
        return self

    def __exit__(self, *_: object) -> None:
        self.stage.kill_all()
        for volume in self.volumes.values():
            volume.unmount()

    def add(self) -> int:
        """Starts another broker, and returns its id."""
        node = self._create()
        self._configure(node)
        self.start(node)
        return node

    def client_env(self) -> dict[str, str]:
        return {
            "FLOTILLA_BOOTSTRAP": self.bootstrap,
            "FLOTILLA_ADMIN": ",".join(self[node].address("manager-http") for node in self.with_manager),
            "FLOTILLA_CERTS": str(self.certs or ""),
            "FLOTILLA_TOKEN_FILE": str(self._token),
        }

    def _create(self) -> int:
        node = len(self.members) + 1
        name = f"{self._name}-{node}"
        disk = self.stage.dir / f"{name}-disk"
        disk.mkdir()
        if self.on_volumes:
            self.volumes[node] = Volume(disk)

        member = Node(self.stage, "--id", node, *self._flags, name=name, data=disk / "data", **self._options)
        # The dictionary is replaced, because a load in another thread may be iterating over it.
        self.members = self.members | {node: member}
        return node

    def _configure(self, node: int) -> None:
        member = self[node]
        managers = ",".join(f"{100 + other}={self[other].address('manager-listen')}" for other in self.with_manager)
        member.flags += ["--managers", managers]
        if node in self.with_manager:
            member.flags += ["--token-file", self._token, "--restore-after", self.restore_after]
        if self._racks:
            member.flags += ["--rack", self._racks[node - 1]]

        if self.certs:
            if member.host == LOCALHOST:
                member.host = TLS_HOST
                member.flags += ["--advertise", member.bootstrap]
            self.run("certs", "node", node, 100 + node, "--host", member.host, "--dir", self.certs)
