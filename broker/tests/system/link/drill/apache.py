"""Three small brokers of Apache Kafka, of which the drill stops two at will. Broker 1 is also the only controller.

The drill's own clients are superusers. The link logs in on a second listener, as a user with few rights.
"""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

from jars import short_lived
from kafka_nodes import CLUSTER, NODES, install
from linked import WITHIN, is_in_sync
from raw_client import Client
from stage import Process, Stage, run
from until import until

from .side import Side

USER = "link"
PASSWORD = "a password for the drill"
STOPPABLE = (2, 3)
OFFSETS_TOPIC = "__consumer_offsets"
PLAIN_LOGIN = "org.apache.kafka.common.security.plain.PlainLoginModule"
SETTINGS = f"""\
controller.listener.names=CONTROLLER
inter.broker.listener.name=PLAINTEXT
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,LOGIN:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
sasl.enabled.mechanisms=PLAIN
listener.name.login.plain.sasl.jaas.config={PLAIN_LOGIN} required user_{USER}="{PASSWORD}";
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
auto.create.topics.enable=false
default.replication.factor=3
leader.imbalance.check.interval.seconds=10
unclean.leader.election.interval.ms=1000
broker.heartbeat.interval.ms=500
log.cleaner.backoff.ms=500
log.cleaner.dedupe.buffer.size=4000000
log.index.size.max.bytes=100000
log.segment.delete.delay.ms=1000
offsets.topic.num.partitions={len(STOPPABLE)}
transaction.state.log.num.partitions=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.num.partitions=1
share.coordinator.state.topic.min.isr=1
"""


class ApacheKafka:
    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self._ports = {node: stage.port() for node in NODES}
        self._login_ports = {node: stage.port() for node in NODES}
        self._controller = f"127.0.0.1:{stage.port()}"
        self.bootstrap = ",".join(f"127.0.0.1:{port}" for port in self._ports.values())
        self.login_bootstrap = ",".join(f"127.0.0.1:{port}" for port in self._login_ports.values())

        password_file = stage.dir / "password"
        password_file.write_text(PASSWORD)
        self.login_flags = ("--from-user", USER, "--from-password-file", str(password_file), "--from-sasl", "plain")

        java = short_lived(f"{install()}/*", "-Xmx400M")
        files = {node: self._write_settings(node) for node in NODES}
        formats = [[*java, "kafka.tools.StorageTool", "format", "-t", CLUSTER, "-c", file] for file in files.values()]
        with ThreadPoolExecutor() as all_at_once:
            list(all_at_once.map(lambda command: run(command, WITHIN, check=True), formats))
        self._brokers: dict[int, Process] = {
            node: stage.process(f"kafka-{node}", [*java, "kafka.Kafka", file]) for node, file in files.items()
        }

        self.side = Side(self)
        self.start(*NODES)
        # With one replica for each partition, a group has no coordinator while its broker is down.
        assignment = [[node] for node in STOPPABLE]
        self.side.create(OFFSETS_TOPIC, len(assignment), {"cleanup.policy": "compact"}, replica_assignment=assignment)

    def raw_client(self) -> Client:
        return Client(SimpleNamespace(kafka_port=self._ports, brokers=self._brokers))

    @property
    def is_whole(self) -> bool:
        return all(broker.alive for broker in self._brokers.values())

    def start(self, *nodes: int) -> None:
        for node in nodes:
            self._brokers[node].start()
        self._wait_listed()

    def stop(self, node: int) -> None:
        self._brokers[node].terminate(WITHIN)
        self._wait_listed()

    def heal(self) -> None:
        """Starts the brokers that are down, and waits until all replicas are in sync."""
        self.start(*(node for node, broker in self._brokers.items() if not broker.alive))

        until("all replicas of Kafka are in sync", lambda: is_in_sync(self.side.metadata()), WITHIN, every=0.3)

    def _wait_listed(self) -> None:
        running = {node for node, broker in self._brokers.items() if broker.alive}
        until(f"Kafka lists the brokers {running}", lambda: set(self.side.metadata().brokers) == running, WITHIN, 0.3)
        self.side.reconnect()

    def _write_settings(self, node: int) -> Path:
        roles = "broker"
        listeners = f"PLAINTEXT://127.0.0.1:{self._ports[node]},LOGIN://127.0.0.1:{self._login_ports[node]}"
        if node not in STOPPABLE:
            roles += ",controller"
            listeners += f",CONTROLLER://{self._controller}"

        own = {
            "node.id": node,
            "process.roles": roles,
            "listeners": listeners,
            "controller.quorum.voters": f"1@{self._controller}",
            "log.dirs": self._stage.dir / f"kafka-{node}",
        }
        file: Path = self._stage.dir / f"kafka-{node}.properties"
        file.write_text(SETTINGS + "".join(f"{name}={value}\n" for name, value in own.items()))
        return file
