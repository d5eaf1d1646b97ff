"""Starts each system on the loopback address, and creates its queues."""

import json
import os
import secrets
import socket
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from stage import CommandFailed, Stage, binary, run
from system.compatibility.debezium.postgres import Postgres
from system.harness.nodes import Nodes
from until import until

from . import programs
from .loads import Load

WITHIN = 120
HOST = "127.0.0.1"
POSTGRES_SETTINGS = """
fsync = on
synchronous_commit = on
shared_buffers = 512MB
# The statements are prepared while the table is empty. Their plans must use the index nevertheless.
plan_cache_mode = force_generic_plan
enable_seqscan = off
enable_bitmapscan = off
"""
# With free space in the pages and no index on `locked_until`, locking a job changes no index.
POSTGRES_QUEUE = """
CREATE TABLE {} (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    job text NOT NULL,
    locked_until timestamptz NOT NULL DEFAULT '-infinity'
) WITH (fillfactor = 80)
"""


@dataclass(frozen=True)
class System:
    """Running servers. `protocol` and `client_env` are for the clients in go/."""

    protocol: str
    stage: Stage
    # Takes the name of a new queue, and returns the address for its clients.
    create_queue: Callable[[str, Load], str]
    client_env: Mapping[str, str] = field(default_factory=dict)

    def cpu_seconds(self) -> float:
        """Includes the servers' children, because PostgreSQL starts a process for each connection."""
        servers = {process.pid for process in self.stage.processes}
        seconds = 0.0
        for stat in Path("/proc").glob("[0-9]*/stat"):
            with suppress(OSError):  # The process has ended.
                pid = int(stat.parent.name)
                fields = stat.read_text().rpartition(")")[2].split()
                if pid in servers or int(fields[1]) in servers:
                    ended_children = sum(map(int, fields[13:15])) / os.sysconf("SC_CLK_TCK")
                    seconds += process_cpu_seconds(pid) + ended_children
        return seconds


def process_cpu_seconds(pid: int) -> float:
    # The clock that clock_getcpuclockid(3) returns. The ticks in /proc are too coarse for short loads.
    return time.clock_gettime(~pid << 3 | 2)


@contextmanager
def flotilla(
    count: int, program: Path | None = None, protocol: str = "flotilla", with_login: bool = False
) -> Iterator[System]:
    with (
        Stage("bench-jobs") as stage,
        Nodes(stage, count, restore_after=600, with_tls=with_login, program=program) as nodes,
    ):
        as_root, client_env = _require_logins(nodes, program) if with_login else ([], {})

        def leader(queue: str) -> int | None:
            (partition,) = nodes.json("topic", "describe", queue, *as_root)["partitions"]
            return partition["leader"] if partition["leader"] in nodes.members else None

        def create_queue(name: str, load: Load) -> str:
            order = ["--ordered"] if load.keys else []
            nodes.run("queue", "create", name, "--replicas", count, "--max-fetch", load.batch, *order, *as_root)
            leading = until(f"{name} has a leader", lambda: leader(name), WITHIN)
            return nodes[leading % count + 1].address("http")

        yield System(protocol, stage, create_queue, client_env)


def _require_logins(nodes: Nodes, program: Path | None) -> tuple[list[object], dict[str, str]]:
    """Returns the flags of a superuser for commands, and the variables of a user with ACLs for the clients."""

    def command(*words: object) -> None:
        # An older node may lack the endpoint that a newer command asks.
        run([program or binary("flotilla"), *words], WITHIN, nodes.client_env(), check=True)

    password = secrets.token_hex(16)
    file = nodes.stage.dir / "password"
    file.write_text(password)
    for user in ("root", "worker"):
        command("user", "create", user, "--new-password-file", file)

    command("acl", "allow", "worker", "read,write", "--topic", "jobs*")
    command("acl", "allow", "worker", "read", "--group", "jobs*")
    command("cluster", "superuser", "root")
    command("cluster", "access", "on")
    until("clients must log in", lambda: nodes.run("topic", "list", check=False).returncode, WITHIN)

    client_env = {"JOBS_CA": f"{nodes.certs}/ca.pem", "JOBS_USER": "worker", "JOBS_PASSWORD": password}
    return ["--user", "root", "--password-file", file], client_env


@contextmanager
def floor() -> Iterator[System]:
    program = programs.floor()
    with Stage("bench-jobs") as stage:
        address = f"{HOST}:{stage.port()}"
        process = stage.process("floor", [program, address, stage.dir / "journal"]).start()
        until("the floor listens", lambda: "\nlistening" in process.log_since() or not process.alive, WITHIN)
        if not process.alive:
            raise RuntimeError(f"the floor has exited: {process.log_since()}")

        # The floor has one queue under all names.
        yield System("flotilla", stage, lambda _name, _load: address)


@contextmanager
def postgresql() -> Iterator[System]:
    with Stage("bench-jobs") as stage, Postgres(stage, programs.conda_servers(), POSTGRES_SETTINGS) as server:

        def create_queue(name: str, _load: Load) -> str:
            server.execute("postgres", POSTGRES_QUEUE.format(name))
            return f"{HOST}:{server.port}"

        yield System("postgresql", stage, create_queue, server.env)


@contextmanager
def redis() -> Iterator[System]:
    folder = programs.conda_servers() / "bin"
    with Stage("bench-jobs") as stage:
        port = stage.port()
        durability = ["--appendonly", "yes", "--appendfsync", "always", "--save", ""]
        argv = [folder / "redis-server", "--bind", HOST, "--port", port, "--dir", stage.dir, *durability]
        stage.process("redis", argv).start()

        def execute(*words: str) -> object:
            return run([folder / "redis-cli", "-e", "-h", HOST, "-p", port, *words], check=True)

        def create_queue(name: str, _load: Load) -> str:
            execute("XGROUP", "CREATE", name, name, "0", "MKSTREAM")
            return f"{HOST}:{port}"

        until("Redis answers", lambda: execute("PING"), WITHIN, ignoring=CommandFailed)
        yield System("redis", stage, create_queue)


@contextmanager
def nats(syncs: bool) -> Iterator[System]:
    with Stage("bench-jobs") as stage:
        ports = {f"nats-{number}": stage.port() for number in (1, 2, 3)}
        routes = {server: f"{HOST}:{stage.port()}" for server in ports}
        for server, port in ports.items():
            urls = [f"nats://{address}" for address in routes.values()]
            settings = {
                "server_name": server,
                "listen": f"{HOST}:{port}",
                "jetstream": {"store_dir": str(stage.dir / server), **({"sync_interval": "always"} if syncs else {})},
                "cluster": {"name": "jobs", "listen": routes[server], "routes": urls},
            }
            config = stage.dir / f"{server}.conf"
            config.write_text(json.dumps(settings))
            stage.process(server, [programs.nats_server(), "--config", config]).start()

        def create(subject: str, request: object) -> str:
            """Returns the server that leads the new stream or consumer. A repeated request changes nothing."""
            return until(
                f"NATS answers {subject}",
                lambda: _ask_nats(ports["nats-1"], f"$JS.API.{subject}", request)["cluster"]["leader"],
                WITHIN,
                ignoring=(OSError, KeyError, ValueError),
            )

        def create_queue(name: str, _load: Load) -> str:
            stream = {"name": name, "subjects": [name], "retention": "workqueue", "storage": "file", "num_replicas": 3}
            consumer = {"stream_name": name, "config": {"durable_name": name, "ack_policy": "explicit"}}
            leaders = {create(f"STREAM.CREATE.{name}", stream), create(f"CONSUMER.CREATE.{name}.{name}", consumer)}
            return next(f"{HOST}:{port}" for server, port in ports.items() if server not in leaders)

        yield System("nats", stage, create_queue)


def _ask_nats(port: int, subject: str, request: object) -> Any:
    body = json.dumps(request)
    commands = ['CONNECT {"verbose":false}', "SUB answer 1", f"PUB {subject} answer {len(body)}", body]
    with socket.create_connection((HOST, port), timeout=2) as connection, connection.makefile() as lines:
        connection.sendall("".join(f"{command}\r\n" for command in commands).encode())
        answer = json.loads(next((line for line in lines if line.startswith("{")), ""))

    if "error" in answer:
        raise ValueError(answer["error"])
    return answer
