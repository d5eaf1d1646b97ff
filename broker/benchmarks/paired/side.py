"""One of the two clusters of a comparison: its topics, and what it uses of CPU and disk."""

import itertools
import os
import ssl
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import flow
from cluster import NOT_YET, Cluster
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic
from kafka_nodes import NODES, KafkaNodes
from stage import Process, Stage, binary, run
from until import until

REPLICAS = 3
WITHIN = 120
# What a broker may not have written to its segments yet.
JOURNAL_BYTES = 32 << 20
RETRIABLE = (*NOT_YET, KafkaException)
# Clusters count as idle when together they use less than this share of a core.
IDLE_SHARE = 0.2


class Servers:
    """The processes of one side."""

    def __init__(self, name: str, stage: Stage) -> None:
        self.name, self.stage = name, stage

    def cpu_seconds(self) -> float:
        return sum(map(_cpu_seconds, self.stage.processes))

    def compiler_seconds(self) -> float:
        """The part of `cpu_seconds` that Java's just-in-time compilers have used."""
        ticks = 0
        for process in self.stage.processes:
            for thread in Path(f"/proc/{process.pid}/task").iterdir():
                with suppress(OSError):  # The thread has ended.
                    name, _, fields = (thread / "stat").read_text().rpartition(")")
                    ticks += sum(map(int, fields.split()[11:13])) if "CompilerThre" in name else 0
        return ticks / os.sysconf("SC_CLK_TCK")

    def read_bytes(self) -> int:
        """What the processes have read from files, also from the page cache."""
        return sum(map(read_bytes, self.stage.processes))

    def disk_read_bytes(self) -> int:
        """What the processes have caused the disk to read."""
        return sum(_io_counter(process, "read_bytes") for process in self.stage.processes)

    def written_bytes(self) -> int:
        """What the processes have caused the disk to write."""
        return sum(_io_counter(process, "write_bytes") for process in self.stage.processes)

    def peak_memory_bytes(self) -> int:
        """The most resident memory that one of the processes has had."""
        return 1024 * max(process.status("VmHWM") for process in self.stage.processes)


class Side(Servers):
    def __init__(self, name: str, stage: Stage, bootstrap: str, authority: Path | None = None) -> None:
        super().__init__(name, stage)
        self.bootstrap = bootstrap
        # The HTTP address of each broker, by its Kafka address.
        self.http: dict[str, str] = {}
        self.tls = ssl.create_default_context(cafile=authority) if authority else None
        security = {"security.protocol": "ssl", "ssl.ca.location": str(authority)} if authority else {}
        self.admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0, **security})
        self._numbers = itertools.count()
        until(f"{name} has three brokers", self._has_all_brokers, WITHIN, ignoring=RETRIABLE)

    def create_topic(self, partitions: int, on_one_broker: bool = False) -> flow.Topic:
        """Creates a topic, and waits until all its partitions have leaders."""
        name = f"load-{next(self._numbers)}"
        placement = {"replica_assignment": [[1]] * partitions} if on_one_broker else {"replication_factor": REPLICAS}
        self.admin.create_topics([NewTopic(name, partitions, **placement)])[name].result(WITHIN)
        return self.topic(name, partitions)

    def topic(self, name: str, partitions: int) -> flow.Topic:
        """Waits until all partitions of a topic have leaders."""

        def leaders() -> dict[str, list[int]] | None:
            cluster = self.admin.list_topics(name, timeout=5)
            found: dict[str, list[int]] = {}
            for number, partition in cluster.topics[name].partitions.items():
                broker = cluster.brokers[partition.leader]
                found.setdefault(f"{broker.host}:{broker.port}", []).append(number)
            return found if sum(map(len, found.values())) == partitions else None

        return flow.Topic(name, lambda: until(f"{name} has leaders", leaders, WITHIN, ignoring=RETRIABLE), self.tls)

    def delete_topic(self, topic: flow.Topic, written_bytes: float) -> None:
        """Deletes a topic, and waits until nearly all that was written to it has left the disk."""
        left = self._disk_bytes() - 0.9 * REPLICAS * max(0, written_bytes - JOURNAL_BYTES)

        try:
            self.admin.delete_topics([topic.name])[topic.name].result(WITHIN)
        except KafkaException as error:
            # A broker of Kafka can forward the request twice if its controller is slow.
            if error.args[0].code() != KafkaError.UNKNOWN_TOPIC_OR_PART:
                raise

        until(f"{self.name} removes the files of {topic.name}", lambda: self._disk_bytes() <= left, WITHIN)

    def _has_all_brokers(self) -> bool:
        return len(self.admin.list_topics(timeout=5).brokers) == REPLICAS

    def _disk_bytes(self) -> int:
        def total() -> int:
            # A node's directory can be a link into memory, which a recursive pattern would not enter.
            files = (file for home in self.stage.dir.iterdir() for file in home.rglob("*"))
            return sum(file.stat().st_blocks * 512 for file in files)

        return until("no file disappears while they are counted", total, WITHIN, ignoring=(FileNotFoundError,))


def flotilla(
    name: str,
    stage: Stage,
    programs: Path | None = None,
    is_encrypted: bool = False,
    wrapper: Sequence[str] = (),
) -> Side:
    """Starts our programs, or those in the folder `programs`. `wrapper` runs each node."""
    cluster = Cluster(stage)
    for node in cluster.nodes:
        cluster.install(node, programs)
        cluster.nodes[node].argv[:0] = wrapper
    if is_encrypted:
        certs = cluster.encrypt()
        side = Side(name, stage, cluster.start().wait_healthy(certs).bootstrap, certs / "ca.pem")
    else:
        side = Side(name, stage, cluster.start().wait_ready().bootstrap)
    side.http = {cluster.kafka(node): cluster.queue(node) for node in cluster.brokers}
    return side


def kafka(stage: Stage) -> Side:
    return _kafka_side(stage, KafkaNodes(stage))


def kafka_with_tls(stage: Stage) -> tuple[Side, Side]:
    """One cluster, as clients see it without TLS and with TLS. Its brokers replicate without TLS."""
    keystore = kafka_keystore(stage)
    nodes = KafkaNodes(stage, keystore=keystore)
    return _kafka_side(stage, nodes), Side("Kafka", stage, nodes.tls_bootstrap, keystore.with_name("ca.pem"))


def kafka_keystore(stage: Stage, hosts: Sequence[str] = ()) -> Path:
    """Creates a file with a key and a certificate for loopback and `hosts`. ca.pem is in the same folder."""
    certs = stage.dir / "certs"
    run([binary("manager"), "certs", "init", "--dir", certs], check=True)
    run([binary("manager"), "certs", "node", 1, "--dir", certs, *(f"--host={it}" for it in hosts)], check=True)

    keystore = certs / "keystore.pem"
    keystore.write_text((certs / "node-1.key").read_text() + (certs / "node-1.pem").read_text())
    return keystore


def _kafka_side(stage: Stage, nodes: KafkaNodes) -> Side:
    side = Side("Kafka", stage, nodes.bootstrap)
    # By default the files of a deleted topic stay for a minute, and are written back during the other side's turn.
    delay = ConfigEntry("log.segment.delete.delay.ms", "200", incremental_operation=AlterConfigOpType.SET)
    for node in NODES:
        broker = ConfigResource("broker", str(node), incremental_configs=[delay])
        side.admin.incremental_alter_configs([broker])[broker].result(WITHIN)
    return side


def settle(sides: list[Side]) -> None:
    """Writes back all dirty pages, and gives the clusters up to three seconds to become idle."""
    os.sync()
    step = 0.1
    for _ in range(30):
        before = sum(side.cpu_seconds() for side in sides)
        time.sleep(step)
        if sum(side.cpu_seconds() for side in sides) - before < IDLE_SHARE * step:
            return


def read_bytes(process: Process) -> int:
    return _io_counter(process, "rchar")


def _io_counter(process: Process, name: str) -> int:
    counters = dict(line.split(": ") for line in Path(f"/proc/{process.pid}/io").read_text().splitlines())
    return int(counters[name])


def _cpu_seconds(process: Process) -> float:
    # The clock that clock_getcpuclockid(3) returns. The ticks in /proc are too coarse for short rounds.
    return time.clock_gettime(~process.pid << 3 | 2)
