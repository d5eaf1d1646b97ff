"""A network that delays an EndTxn until the client has repeated it and begun its next transaction (KAFKA-17754)."""

import socket
import socketserver
import struct
import threading
from contextlib import suppress
from dataclasses import dataclass

from cluster import Cluster
from report import Report
from transactions import raw

from . import views
from .programs import V2, Program

END_TXN = 26


@dataclass(frozen=True)
class Held:
    frame: bytes
    is_released: threading.Event
    is_handled: threading.Event

    @property
    def version(self) -> int:
        return struct.unpack_from(">h", self.frame, 2)[0]

    def deliver(self) -> None:
        """Returns when the broker has answered, or has closed the connection."""
        self.is_released.set()
        assert self.is_handled.wait(raw.WITHIN), "the broker does not react to the delayed EndTxn"


class Proxy:
    """Stands before the `--outside` listener of each broker. Create it before the cluster starts."""

    def __init__(self, cluster: Cluster) -> None:
        self.is_armed = False
        self.held: list[Held] = []
        self._servers = {}
        for node, process in cluster.brokers.items():
            port = cluster.stage.port()
            process.argv += ["--outside", f"127.0.0.1:{port}"]
            server = socketserver.ThreadingTCPServer(
                ("127.0.0.1", cluster.stage.port()), lambda client, *_, port=port: self._serve(client, port)
            )
            server.daemon_threads = True
            threading.Thread(target=server.serve_forever, daemon=True).start()
            self._servers[node] = server
        addresses = {node: f"127.0.0.1:{server.server_address[1]}" for node, server in self._servers.items()}
        for process in cluster.brokers.values():
            process.argv += ["--outside-brokers", ",".join(f"{node}={it}" for node, it in addresses.items())]
        self.bootstrap = ",".join(addresses.values())

    def close(self) -> None:
        for server in self._servers.values():
            server.shutdown()
            server.server_close()

    def _serve(self, client: socket.socket, port: int) -> None:
        """When armed, it keeps the next EndTxn and disconnects the client, which sends another.

        The broker notices nothing until the request is released, on the connection that it was meant for.
        """
        with (
            suppress(OSError),
            socket.create_connection(("127.0.0.1", port)) as broker,
            client.makefile("rb") as frames,
        ):
            responses = threading.Thread(target=_pump, args=(broker, client), daemon=True)
            responses.start()
            while length := frames.read(4):
                frame = frames.read(int.from_bytes(length))
                if self.is_armed and int.from_bytes(frame[:2]) == END_TXN:
                    self.is_armed = False
                    self.held.append(held := Held(frame, threading.Event(), threading.Event()))
                    client.shutdown(socket.SHUT_RDWR)
                    held.is_released.wait()
                    broker.sendall(length + frame)
                    responses.join()
                    held.is_handled.set()
                    break
                broker.sendall(length + frame)
            broker.shutdown(socket.SHUT_RDWR)


def _pump(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(1 << 16):
            target.sendall(data)
        target.shutdown(socket.SHUT_RDWR)


def play(report: Report, cluster: Cluster, proxy: Proxy, program: Program) -> None:
    """`program` is connected through the proxy."""
    topic = views.create(cluster, program.label)
    program.do("init", "it", topic, 600_000)
    for late, next_one in (("commit", "abort"), ("abort", "commit")):
        program.do("begin", "it")
        program.do("send", "it", topic, 1, f"held-{late}")
        proxy.is_armed = True
        program.do(late, "it")
        program.do("begin", "it")
        program.do("send", "it", topic, 1, f"{next_one}-1")
        held = proxy.held.pop()
        held.deliver()
        state = raw.describe(cluster, topic)["TransactionState"]
        report.check(
            f"{program.name}: a delayed {late} leaves the next transaction open",
            (held.version == 5, state) == (program.name in V2, "Ongoing"),
            f"EndTxn {held.version} has arrived, and the state is {state}",
        )
        program.do("send", "it", topic, 1, f"{next_one}-2")
        program.do(next_one, "it")
    raw.wait_state(cluster, topic, "CompleteCommit")
    problems = views.differs(cluster, topic, ["held-commit", "commit-1", "commit-2"])
    report.check_none(f"{program.name}: each transaction has its own outcome", problems)
