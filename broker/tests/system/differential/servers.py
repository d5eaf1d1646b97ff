"""The two brokers that are compared: each is a fresh cluster with one broker, whose id is 1."""

import itertools
from contextlib import closing
from functools import partial
from typing import Any, Protocol

import kafka_nodes
from stage import Stage, binary, run
from until import until

from .codec import Message
from .connection import Connection

READY_WITHIN = 180
KAFKA_CONFIG = """\
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:{controller}
controller.listener.names=CONTROLLER
listeners=PLAINTEXT://127.0.0.1:{port},SASL_PLAINTEXT://127.0.0.1:{sasl},CONTROLLER://127.0.0.1:{controller}
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
log.dirs={data}
offsets.topic.replication.factor=1
offsets.topic.num.partitions=3
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
transaction.abort.timed.out.transaction.cleanup.interval.ms=100
group.initial.rebalance.delay.ms=0
group.consumer.max.session.timeout.ms=1800000
group.share.min.record.lock.duration.ms=1000
group.share.max.record.lock.duration.ms=3600000
group.share.max.delivery.count.limit=25
group.share.max.partition.max.record.locks=10000
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
share.coordinator.state.topic.num.partitions=1
sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512
listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config={scram}
listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config={scram}
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS;User:root
"""
MARKER = "consumer.session.timeout.ms"
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required;"


class Server(Protocol):
    port: int
    sasl_port: int

    def settle(self) -> None:
        """Returns when the broker acts on the last change of the metadata."""

    def require_authentication(self, superuser: str) -> None:
        """From now on, clients of `sasl_port` must authenticate, and ACLs apply to them."""


class Kafka:
    """Apache Kafka from Maven's repository."""

    def __init__(self, stage: Stage) -> None:
        self.port, self.sasl_port = stage.port(), stage.port()
        config = stage.dir / "kafka.properties"
        ports = {"port": self.port, "sasl": self.sasl_port, "controller": stage.port()}
        config.write_text(
            KAFKA_CONFIG.format(**ports, data=stage.dir / "data", scram=SCRAM),
            encoding="utf-8",
        )
        java = [
            "java",
            "-Xmx512m",
            "-XX:TieredStopAtLevel=1",
            "-cp",
            f"{kafka_nodes.install()}/*",
        ]
        storage = [
            *java,
            "kafka.tools.StorageTool",
            "format",
            "-t",
            kafka_nodes.CLUSTER,
            "-c",
            config,
        ]
        run(storage, within=READY_WITHIN, check=True)
        stage.process("kafka", [*java, "kafka.Kafka", config]).start()
        _wait_for_broker(self.port)
        self._connection = Connection(self.port)
        self._markers = itertools.cycle(["50001", "50002", "50003"])

    def settle(self) -> None:
        """The controller responds before the broker has applied a change, so this waits for a later change.

        The broker shows a change before it has acted on all of it, but it finishes before it shows the next one.
        """
        for value in itertools.islice(self._markers, 2):
            resource = {"ResourceType": 32, "ResourceName": "marker"}
            change = {"Name": MARKER, "Value": value}
            _call(
                self._connection,
                "IncrementalAlterConfigs",
                Resources=[resource | {"Configs": [change]}],
            )
            until(
                "Kafka applies a change",
                partial(self._shows, resource, value),
                READY_WITHIN,
                every=0.002,
            )

    def _shows(self, resource: Message, value: str) -> bool:
        described = _call(
            self._connection,
            "DescribeConfigs",
            Resources=[resource | {"ConfigurationKeys": [MARKER]}],
        )
        return described["Results"][0]["Configs"][0]["Value"] == value

    def require_authentication(self, superuser: str) -> None:
        """The SASL listener always does."""


class Flotilla:
    """`broker dev`, which has Kafka's defaults for a cluster of one broker."""

    # One broker and three managers need so many consecutive ports.
    _PORTS = 9

    def __init__(self, stage: Stage) -> None:
        base = stage.consecutive_ports(self._PORTS)
        self.port = self.sasl_port = base
        self._managers = ",".join(f"127.0.0.1:{base + step}" for step in (5, 6, 7))
        flags = [
            "--brokers",
            1,
            "--default-partitions",
            1,
            "--base-port",
            base,
            "--data",
            # If a disk stalls for seconds, the broker responds with retriable errors, which would count as differences.
            stage.memory_directory() / "data",
        ]
        stage.process("flotilla", [binary("broker"), "dev", *flags]).start()
        _wait_for_broker(self.port)
        until(
            "the cluster has its highest feature level", self._is_upgraded, READY_WITHIN
        )

    def _is_upgraded(self) -> bool:
        with closing(Connection(self.port)) as connection:
            connection.send(
                "ApiVersions",
                4,
                {"ClientSoftwareName": "differential", "ClientSoftwareVersion": "1"},
            )
            response = connection.receive("ApiVersions", 4)
        supported = {
            feature["Name"]: feature["MaxVersion"]
            for feature in response["SupportedFeatures"]
        }
        return supported == {
            feature["Name"]: feature["MaxVersionLevel"]
            for feature in response["FinalizedFeatures"]
        }

    def settle(self) -> None:
        """A broker responds to a change only after it has applied it."""

    def require_authentication(self, superuser: str) -> None:
        for command in (["superuser", superuser], ["access", "on"]):
            run([binary("manager"), *command, "--http", self._managers], check=True)


def _call(connection: Connection, api: str, **fields: Any) -> Message:
    connection.send(api, 1, fields)
    return connection.receive(api, 1)


def _wait_for_broker(port: int) -> None:
    connection = Connection(port)

    def is_listed() -> bool:
        return bool(_call(connection, "Metadata").get("Brokers"))

    until(
        "the broker lists itself",
        is_listed,
        READY_WITHIN,
        every=0.1,
        ignoring=(OSError,),
    )
    connection.close()
