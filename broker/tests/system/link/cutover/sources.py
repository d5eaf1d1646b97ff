"""Single nodes of Apache Kafka, small enough that each case can have its own."""

from pathlib import Path
from types import SimpleNamespace

from cluster import NOT_YET
from jars import short_lived
from kafka_nodes import CLUSTER, SETTINGS, install
from linked import WITHIN, flotilla
from raw_client import Client
from stage import Process, run
from system.backup.case import Case
from until import until

ONE_NODE = """\
auto.create.topics.enable=false
log.retention.hours=-1
replica.lag.time.max.ms=900000
log.cleaner.dedupe.buffer.size=4000000
group.initial.rebalance.delay.ms=0
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
transaction.state.log.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.num.partitions=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
"""
# The leader holds each fetch of the follower for ten minutes, and keeps the follower in the ISR meanwhile.
SLOW_FOLLOWER = """\
process.roles=broker
node.id=2
listeners=PLAINTEXT://127.0.0.1:{port}
log.dirs={data}
replica.fetch.min.bytes=1000000
replica.fetch.wait.max.ms=600000
replica.socket.timeout.ms=900000
request.timeout.ms=900000
"""
WITH_ZOOKEEPER = """\
broker.id=1
listeners=PLAINTEXT://127.0.0.1:{port}
log.dirs={data}
zookeeper.connect=127.0.0.1:{zookeeper}
zookeeper.connection.timeout.ms=120000
"""
ZOOKEEPER = """\
dataDir={data}
clientPortAddress=127.0.0.1
clientPort={port}
admin.enableServer=false
"""
# Kafka logs each client that it throttles only at the level `debug`.
LOGGING = """\
appender.out.type=Console
appender.out.name=out
rootLogger=error,out
logger.quotas.name=org.apache.kafka.server.quota
logger.quotas.level=debug
"""


class Source:
    """`version` is the directory whose pom.xml names the version. A new source does not run yet."""

    def __init__(self, case: Case, version: str) -> None:
        self.case = case
        self.port = case.stage.port()
        self.bootstrap = f"127.0.0.1:{self.port}"

        case.dir.mkdir(exist_ok=True)
        logging = case.dir / "log4j2.properties"
        logging.write_text(LOGGING)
        self.java = short_lived(f"{install(version)}/*", "-Xmx512M", f"-Dlog4j2.configurationFile={logging}")

        self.data = case.dir / "kafka"
        self.settings = case.dir / "kafka.properties"
        self.process: Process = case.stage.process(f"{case.name}-kafka", [*self.java, "kafka.Kafka", self.settings])

    def start(self) -> "Source":
        self.process.start()
        until("Kafka serves", lambda: self.command("topic", "list", "--json"), WITHIN, every=0.5, ignoring=NOT_YET)
        return self

    def raw_client(self) -> Client:
        return Client(SimpleNamespace(kafka_port={1: self.port}, brokers={1: self.process}))

    def command(self, *words: object) -> str:
        """Runs a command of `flotilla` against this node, and returns its output."""
        return flotilla(self.bootstrap, *words)


class Kafka4(Source):
    """A broker that is its own controller."""

    def __init__(self, case: Case) -> None:
        super().__init__(case, "kafka")

        controller = case.stage.port()
        voters = f"1@127.0.0.1:{controller}"
        own = SETTINGS.format(
            node=1, voters=voters, host="127.0.0.1", port=self.port, controller=controller, data=self.data
        )
        self.settings.write_text(own + ONE_NODE)
        self._format(self.settings)

    def start_slow_follower(self) -> Process:
        """Starts broker 2. A partition that it follows commits no record until that broker is killed."""
        settings = self.case.dir / "follower.properties"
        own = SLOW_FOLLOWER.format(port=self.case.stage.port(), data=self.case.dir / "follower")
        settings.write_text(self.settings.read_text() + own)
        self._format(settings)

        follower: Process = self.case.stage.process(f"{self.case.name}-follower", [*self.java, "kafka.Kafka", settings])
        return follower.start()

    def _format(self, settings: Path) -> None:
        run([*self.java, "kafka.tools.StorageTool", "format", "-t", CLUSTER, "-c", settings], WITHIN, check=True)


class Kafka2(Source):
    """A broker of Kafka 2.8. Its ZooKeeper starts at once."""

    def __init__(self, case: Case, protocol: str = "2.8") -> None:
        super().__init__(case, "kafka2")

        self._zookeeper_port = case.stage.port()
        settings = case.dir / "zookeeper.properties"
        settings.write_text(ZOOKEEPER.format(data=case.dir / "zookeeper", port=self._zookeeper_port))
        main = "org.apache.zookeeper.server.ZooKeeperServerMain"
        case.stage.process(f"{case.name}-zookeeper", [*self.java, main, settings]).start()

        self.use_protocol(protocol)

    def use_protocol(self, version: str) -> None:
        """Sets inter.broker.protocol.version for the next start."""
        own = WITH_ZOOKEEPER.format(port=self.port, data=self.data, zookeeper=self._zookeeper_port)
        self.settings.write_text(f"{own}{ONE_NODE}inter.broker.protocol.version={version}\n")
