"""Three nodes on 127.0.0.1, each with a broker and a manager, and the commands that connect to them."""

import os
import socket
import ssl
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TypeVar

from .wire import Failed, expect

NODES = (1, 2, 3)
LISTENERS = ("kafka", "listen", "manager-listen", "manager-http", "http")
TIMEOUT_SECONDS = 120
Result = TypeVar("Result")


def eventually(attempt: Callable[[], Result]) -> Result:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        try:
            return attempt()
        except Failed:
            time.sleep(0.3)
    return attempt()


class Cluster:
    def __init__(self, program: Path, folder: Path, base_port: int, io_threads: int, has_tls: bool) -> None:
        self.program = program
        self.folder = folder
        self.base_port = base_port
        self.io_threads = io_threads
        self.certs = ["--certs=certs"] if has_tls else []
        self.tls: ssl.SSLContext | None = None
        self.servers: dict[int, subprocess.Popen[bytes]] = {}
        self.counts: list[Path] = []
        folder.mkdir(parents=True)

        if has_tls:
            self.run("certs init")
            self.run("certs node 1 2 3 101 102 103")
            self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            self.tls.load_verify_locations(folder / "certs/ca.pem")

    def port(self, listener: str, node: int) -> int:
        return self.base_port + len(NODES) * LISTENERS.index(listener) + node - 1

    def address(self, listener: str, node: int) -> str:
        return f"127.0.0.1:{self.port(listener, node)}"

    def connect(self, node: int, listener: str = "kafka") -> socket.socket:
        stream = socket.create_connection(("127.0.0.1", self.port(listener, node)), TIMEOUT_SECONDS)
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return self.tls.wrap_socket(stream, server_hostname="127.0.0.1") if self.tls else stream

    def environment(self, counts: str) -> dict[str, str]:
        """Leaves out the user's own settings and profiles, which could point to another cluster."""
        return {"PATH": os.defpath, "HOME": str(self.folder), "LLVM_PROFILE_FILE": f"{self.folder}/{counts}.profraw"}

    def run(self, command: str, *flags: str, lines: bytes = b"") -> bytes:
        done = subprocess.run(
            [self.program, *command.split(), *flags],
            input=lines,
            capture_output=True,
            cwd=self.folder,
            # With %m, all commands add their counts to one file.
            env=self.environment("commands-%m"),
            timeout=TIMEOUT_SECONDS,
        )
        if done.returncode:
            raise Failed(f"flotilla {command}: {(done.stdout[-500:] + done.stderr).decode(errors='replace')}")
        return done.stdout

    def client(self, command: str, lines: bytes = b"") -> bytes:
        return self.run(command, f"--bootstrap={self.address('kafka', 1)}", *self.certs, lines=lines)

    def check_health(self) -> None:
        for node, server in self.servers.items():
            if server.poll() is not None:
                raise ChildProcessError(f"node {node} has exited with status {server.returncode}")

        self.run("cluster status", f"--http={self.address('manager-http', 1)}", *self.certs)

    def start(self, node: int) -> None:
        managers = ",".join(f"{100 + other}={self.address('manager-listen', other)}" for other in NODES)
        flags = [f"--id={node}", f"--data=data-{node}", f"--managers={managers}", f"--io-threads={self.io_threads}"]
        flags += [f"--{listener}={self.address(listener, node)}" for listener in LISTENERS]

        with (self.folder / f"node-{node}.log").open("ab") as log:
            self.servers[node] = subprocess.Popen(
                [self.program, "serve", *flags, *self.certs],
                stdout=log,
                stderr=log,
                cwd=self.folder,
                env=self.environment("node-%p"),
            )
        self.counts.append(self.folder / f"node-{self.servers[node].pid}.profraw")

    def stop(self, *nodes: int) -> None:
        for node in nodes:
            self.servers[node].terminate()
        for node in nodes:
            expect(f"the exit status of node {node}", self.servers[node].wait(TIMEOUT_SECONDS), 0)

    @contextmanager
    def running(self) -> Iterator[None]:
        try:
            for node in NODES:
                self.start(node)
            eventually(self.check_health)
            eventually(lambda: self.client("topic create ready --if-not-exists --replicas 3"))
            yield
            self.stop(*NODES)
        finally:
            for server in self.servers.values():
                server.kill()
                server.wait()

    def check_counts(self) -> None:
        """An instrumented program creates an empty file when it starts, and fills the file when it exits."""
        for counts in self.counts:
            if not counts.exists() or not counts.stat().st_size:
                raise Failed(f"a node did not write {counts}: build with -Cprofile-generate, or pass --no-counts")
