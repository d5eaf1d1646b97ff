"""One or more nodes of `flotilla serve` with a bucket. Several such clusters can share a stage."""

import json
import shutil
import subprocess
from collections.abc import Iterable
from contextlib import closing
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from confluent_kafka import KafkaException, Producer, TopicPartition

import linked
from clients import consumer
from cluster import NOT_YET, STRICT
from raw_client import Client
from stage import Stage, binary, http_get, run
from system.harness.node import Node, free_ports
from until import until

from .bucket import WITHIN, Bucket, now_ms
from .contents import Pair, Partition, read_topic

# The timestamp with which ListOffsets asks for the start of the local log.
EARLIEST_LOCAL = -4
# The exit code of a node whose stop has not completed the backup.
INCOMPLETE_BACKUP = 75
# For each node, the port of each listener.
Ports = dict[int, dict[str, int]]


class Site:
    """Node N runs broker N and manager 100 + N. A change of `bucket` or `env` applies from a node's next start on."""

    def __init__(
        self,
        stage: Stage,
        name: str,
        bucket: Bucket | None = None,
        size: int = 1,
        interval: str = "1s",
        configs: dict[str, object] | None = None,
        program: Path | None = None,
    ) -> None:
        self.stage = stage
        self.bucket = bucket
        self.interval = interval
        self.dir = stage.dir / name
        self.dir.mkdir(exist_ok=True)

        # Cluster configs are passed as variables, which a release that does not know them ignores.
        variables = {f"FLOTILLA_{key.upper().replace('.', '_')}": str(value) for key, value in (configs or {}).items()}
        options = {"env": STRICT | variables, "program": program}
        self._members = {
            node: Node(stage, "--id", node, name=f"{name}-{node}", data=self.data(node), **options)
            for node in range(1, size + 1)
        }
        self.nodes = {node: member.process for node, member in self._members.items()}
        self.ports = {node: member.ports for node, member in self._members.items()}

    def free_ports(self) -> Ports:
        return {node: free_ports(self.stage) for node in self.nodes}

    def address(self, node: int, listener: str) -> str:
        return f"127.0.0.1:{self.ports[node][listener]}"

    @property
    def bootstrap(self) -> str:
        return ",".join(self.address(node, "kafka") for node in self.nodes)

    def raw_client(self) -> Client:
        ports = {node: listeners["kafka"] for node, listeners in self.ports.items()}
        return Client(SimpleNamespace(kafka_port=ports, brokers=self.nodes))

    def data(self, node: int) -> Path:
        return self.dir / f"data-{node}"

    def launch(self, nodes: Iterable[int], *flags: str) -> None:
        """Starts nodes without waiting for them."""
        managers = ",".join(f"{100 + node}={self.address(node, 'manager-listen')}" for node in self.nodes)
        backup = [f"--bucket={self.bucket.url}", f"--backup-interval={self.interval}"] if self.bucket else []

        for node in nodes:
            member = self._members[node]
            member.ports = self.ports[node]
            if self.bucket:
                member.process.env |= self.bucket.env
            member.launch("--managers", managers, *backup, *flags)

    def start(self, *flags: str) -> "Site":
        """Starts all nodes that are down, and waits until the cluster works."""
        self.launch([node for node, process in self.nodes.items() if not process.alive], *flags)
        self.wait_caught_up()
        return self

    def stop(self, *nodes: int) -> list[int]:
        """Stops these nodes one after the other, and returns their exit codes. The default is all nodes."""
        codes = []
        for node in nodes or self.nodes:
            # Many tests stop a node while its bucket fails, or while a transaction is open.
            self.nodes[node].expect_exit(INCOMPLETE_BACKUP)
            codes.append(self.nodes[node].terminate(WITHIN))
        return codes

    def restart(self, *nodes: int) -> None:
        self.stop(*nodes)
        self.start()

    def kill(self) -> None:
        for process in self.nodes.values():
            process.kill()

    def lose_disks(self) -> None:
        self.kill()
        shutil.rmtree(self.dir)
        self.dir.mkdir()

    def discard(self) -> None:
        """Ends a site that has served its purpose, so that a later failure does not print its logs."""
        self.lose_disks()
        for process in self.nodes.values():
            self.stage.processes.remove(process)

    def attempt(self, *words: object) -> "subprocess.CompletedProcess[str]":
        """Runs a command of `flotilla` for this cluster."""
        admin = ",".join(self.address(node, "manager-http") for node in self.nodes)
        addresses = {"FLOTILLA_BOOTSTRAP": self.bootstrap, "FLOTILLA_ADMIN": admin}
        return run([binary("flotilla"), *words], WITHIN, addresses)

    def command(self, *words: object) -> str:
        """Returns the output of a command that must succeed."""
        done = self.attempt(*words)
        if done.returncode != 0:
            raise ValueError(f"`flotilla {' '.join(map(str, words))[:200]}` has failed: {done.stderr}")
        return done.stdout

    def insist(self, *words: object) -> None:
        """Repeats a command until it succeeds."""
        until(f"{words} succeeds", lambda: self.command(*words) or True, WITHIN, every=0.5, ignoring=NOT_YET)

    def create(self, topic: str, *configs: str, partitions: int = 1) -> None:
        flags = [f"--config={config}" for config in configs]
        self.insist("topic", "create", topic, "--if-not-exists", "--partitions", partitions, *flags)

    def delete(self, topic: str) -> None:
        """A cluster refuses the deletion while the topic's last uploads take too long."""

        def is_gone() -> bool:
            self.attempt("topic", "delete", topic, "--yes")
            return all(topic not in self.topics(self.address(node, "kafka")) for node in self.nodes)

        until(f"{topic} is deleted", is_gone, WITHIN, every=0.2, ignoring=NOT_YET)

    def produce(self, topic: str, *values: str) -> None:
        self.command("produce", topic, *values)

    def send(self, topic: str, *pairs: Pair, timestamps: list[int] | None = None) -> None:
        """Writes records with keys to partition 0, in as few batches as possible."""
        settings = {"enable.idempotence": True, "linger.ms": 1_000, "log_level": 0}
        producer = Producer({"bootstrap.servers": self.bootstrap, **settings})
        producer.list_topics(topic, WITHIN)

        errors = []
        for (key, value), timestamp in zip(pairs, timestamps or [0] * len(pairs), strict=True):
            producer.produce(topic, value, key, 0, lambda error, _: errors.append(error), timestamp=timestamp)
        if producer.flush(WITHIN) > 0 or any(errors):
            raise ValueError(f"cannot write to {topic}: {next(filter(None, errors), 'no answer')}")

    def topics(self, bootstrap: str | None = None) -> set[str]:
        listed = json.loads(self.command("topic", "list", "--json", "--bootstrap", bootstrap or self.bootstrap))
        return {entry["topic"] for entry in listed if not entry["topic"].startswith("__")}

    def read(self, topic: str) -> list[Partition]:
        reading = partial(read_topic, self.bootstrap, topic)
        return until(f"{topic} is read", reading, WITHIN, every=0.3, ignoring=KafkaException)

    def values(self, topic: str) -> list[str | None]:
        """The values of all partitions, one partition after the other."""
        return [value for partition in self.read(topic) for _, value in partition.records.values()]

    def bounds(self, topic: str, number: int = 0) -> tuple[int, int]:
        """The start offset and the high watermark of a partition."""

        def ask() -> tuple[int, int] | None:
            with closing(consumer(self.bootstrap, {"isolation.level": "read_uncommitted"})) as reader:
                return reader.get_watermark_offsets(TopicPartition(topic, number), 10)

        return until(f"{topic}/{number} has a leader", ask, WITHIN, every=0.3, ignoring=KafkaException)

    def local_start(self, topic: str) -> int:
        """The first offset of partition 0 that the disks have."""
        asked = [{"Name": topic, "Partitions": [{"CurrentLeaderEpoch": -1, "Timestamp": EARLIEST_LOCAL}]}]
        with closing(self.raw_client()) as client:
            answer = client.ask_leader(topic, 0, "ListOffsets", 8, ReplicaId=-1, Topics=asked)
        return answer["Topics"][0]["Partitions"][0]["Offset"]

    def wait_tiered(self, topic: str) -> None:
        """Waits until the records of partition 0 are only in the bucket."""
        _, end = self.bounds(topic)
        until(f"the disks drop {topic}", lambda: self.local_start(topic) >= end, WITHIN, every=0.3)

    def position(self, group: str, topic: str) -> tuple[int, str | None]:
        """The offset and the metadata that a group has committed for partition 0. The offset is negative if none."""
        asking = partial(linked.position, self.bootstrap, group, topic)
        return until(f"{group} has a coordinator", asking, WITHIN, every=0.3, ignoring=KafkaException)[:2]

    def metric(self, name: str, node: int = 1) -> float:
        page = http_get(f"http://{self.address(node, 'http')}/metrics", 30)[1]
        values = [float(line.split()[-1]) for line in page.splitlines() if line.startswith((f"{name} ", f"{name}{{"))]
        if not values:
            raise KeyError(name)
        return sum(values)

    def status(self, node: int | None = None) -> dict[str, Any]:
        """The status that a node's manager reports. The default is the first node that runs."""
        node = node or next((node for node, process in self.nodes.items() if process.alive), 1)
        return json.loads(http_get(f"http://{self.address(node, 'manager-http')}/v1/status", 30)[1])

    def cluster_id(self) -> str:
        return json.loads(http_get(f"http://{self.address(1, 'manager-http')}/cluster", 30)[1])["cluster"]

    def recovery_point_ms(self, node: int | None = None) -> int:
        """0 while the status shows no recovery point."""
        return (self.status(node)["backup"] or {}).get("recovery_point_ms") or 0

    def wait_caught_up(self) -> None:
        """Waits until all nodes serve and no replica is behind. The backup may still have problems."""

        def is_caught_up() -> bool:
            for node, process in self.nodes.items():
                if not process.alive:
                    raise RuntimeError(f"{process.name} has ended: {process.log_since()[-500:]}")

                status = self.status(node)
                live = [broker for broker in status["brokers"] if broker["state"] == "up"]
                if len(live) < len(self.nodes) or status["partitions"] or status["managers_down"]:
                    raise ValueError(status["problems"], status["partitions"])
            return self.attempt("topic", "list").returncode == 0

        until(f"{self.dir.name} has caught up", is_caught_up, WITHIN, every=0.3, ignoring=NOT_YET)

    def backup_after(self, time_ms: int) -> dict[str, Any]:
        """The `backup` of the status. Raises unless its recovery point is between this time and now."""
        status = self.status()
        backup = status["backup"] or {}
        if not time_ms < (backup.get("recovery_point_ms") or 0) <= now_ms():
            raise ValueError(status["problems"], backup)
        return backup

    def wait_backed_up(self, more_ms: int = 0) -> dict[str, Any]:
        """Waits until the recovery point is `more_ms` after now. Returns the `backup` of the status."""
        passed = partial(self.backup_after, now_ms() + more_ms)
        return until(f"the recovery point of {self.dir.name} passes", passed, WITHIN, every=0.3, ignoring=NOT_YET)

    def wait_bucket(self) -> None:
        until(f"{self.dir.name} has a bucket", lambda: self.status()["backup"], WITHIN, every=0.2, ignoring=NOT_YET)

    def wait_problem(self, *words: str) -> str:
        """Waits for a problem in the status that contains one of the words, in any letter case, and returns it."""

        def find() -> str:
            problems = self.status()["problems"]
            found = [problem for problem in problems if any(word.lower() in problem.lower() for word in words)]
            if not found:
                raise ValueError(problems)
            return found[0]

        return until(f"the status reports {' or '.join(words)}", find, WITHIN, every=0.3, ignoring=NOT_YET)
