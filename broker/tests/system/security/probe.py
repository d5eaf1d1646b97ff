"""Tries the same operations with librdkafka and with the Java client, and reports which ones are allowed."""

from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer
from confluent_kafka.admin import (
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ConfigResource,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)

from jars import classpath, short_lived
from stage import run
from until import until

WITHIN = 90
ALL_ACLS = AclBindingFilter(
    ResourceType.ANY, None, ResourcePatternType.ANY, None, None, AclOperation.ANY, AclPermissionType.ANY
)
SCRAM_MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule"

# "allowed", "denied" or "refused", by operation. A client whose login is refused tries nothing else.
Outcomes = dict[str, str]
Settings = dict[str, object]


@dataclass(frozen=True)
class Client:
    """A client of the listener `plain` with a user and a password, or else of the listener `tls`."""

    login: tuple[str, str] | None = None
    trusted: Path | None = None
    certificate: Path | None = None

    def for_librdkafka(self, addresses: dict[str, str]) -> Settings:
        if self.login:
            sasl = {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": self.login[0], "sasl.password": self.login[1]}
            return {"bootstrap.servers": addresses["plain"], "security.protocol": "SASL_PLAINTEXT", **sasl}

        files = ("ssl.certificate.location", "ssl.key.location") if self.certificate else ()
        tls = {"ssl.ca.location": str(self.trusted), **dict.fromkeys(files, str(self.certificate))}
        return {"bootstrap.servers": addresses["tls"], "security.protocol": "SSL", **tls}

    def for_java(self, addresses: dict[str, str]) -> Settings:
        if self.login:
            jaas = f'{SCRAM_MODULE} required username="{self.login[0]}" password="{self.login[1]}";'
            sasl = {"sasl.mechanism": "SCRAM-SHA-512", "sasl.jaas.config": jaas}
            return {"bootstrap.servers": addresses["plain"], "security.protocol": "SASL_PLAINTEXT", **sasl}

        own = {"ssl.keystore.type": "PEM", "ssl.keystore.location": self.certificate} if self.certificate else {}
        tls = {"ssl.truststore.type": "PEM", "ssl.truststore.location": self.trusted, **own}
        return {"bootstrap.servers": addresses["tls"], "security.protocol": "SSL", **tls}


def with_java(clients: dict[str, Client], addresses: dict[str, str], directory: Path) -> dict[str, Outcomes]:
    files = []
    for number, client in enumerate(clients.values()):
        files.append(directory / f"client-{number}.properties")
        files[-1].write_text("".join(f"{key}={value}\n" for key, value in client.for_java(addresses).items()))

    command = short_lived(str(classpath("java")), Path(__file__).with_name("Probe.java"), *files)
    found: list[Outcomes] = []
    for line in run(command, within=600, check=True).stdout.splitlines():
        operation, outcome = line.split(":")
        found += [{}] if operation == "connect" else []
        found[-1][operation] = outcome
    return dict(zip(clients, found, strict=True))


def with_librdkafka(clients: dict[str, Client], addresses: dict[str, str]) -> dict[str, Outcomes]:
    return {name: _try_all(client.for_librdkafka(addresses) | {"log_level": 0}) for name, client in clients.items()}


def _try_all(settings: Settings) -> Outcomes:
    if not _connects(settings):
        return {"connect": "refused"}

    admin = AdminClient(settings)
    orders = ConfigResource("topic", "orders")
    operations: dict[str, Callable[[], object]] = {
        "write orders": lambda: _write(settings, "orders"),
        "write public": lambda: _write(settings, "public"),
        "read as shop": lambda: _read(settings, "shop-readers"),
        "read as other": lambda: _read(settings, "other"),
        "transact": lambda: Producer(settings | {"transactional.id": "shop-1"}).init_transactions(WITHIN),
        "describe configs": lambda: admin.describe_configs([orders])[orders].result(),
        "create": lambda: admin.create_topics([NewTopic("shop-new", 1, 1)], validate_only=True)["shop-new"].result(),
        "list ACLs": lambda: _list_acls(admin),
    }
    return {"connect": "allowed"} | {name: _outcome(operation) for name, operation in operations.items()}


def _connects(settings: Settings) -> bool:
    errors: list[KafkaError] = []
    admin = AdminClient(settings | {"error_cb": errors.append})

    def attempt() -> str | None:
        admin.poll(0)
        if any(error.name() in ("_AUTHENTICATION", "_SSL") or "alert" in error.str() for error in errors):
            return "refused"
        return admin.list_topics(timeout=2) and "connected"

    return until("the client connects or is refused", attempt, WITHIN, ignoring=KafkaException) == "connected"


def _outcome(operation: Callable[[], object]) -> str:
    try:
        operation()
    except KafkaException as error:
        if error.args[0].name().endswith("AUTHORIZATION_FAILED"):
            return "denied"
        raise
    return "allowed"


def _list_acls(admin: AdminClient) -> None:
    # librdkafka reports a denial as an empty list.
    if not admin.describe_acls(ALL_ACLS).result():
        raise KafkaException(KafkaError(KafkaError.CLUSTER_AUTHORIZATION_FAILED))


def _write(settings: Settings, topic: str) -> None:
    results: list[KafkaError | None] = []
    producer = Producer(settings)
    producer.produce(topic, b"paid", on_delivery=lambda error, _: results.append(error))

    assert producer.flush(WITHIN) == 0
    if results[0]:
        raise KafkaException(results[0])


def _read(settings: Settings, group: str) -> None:
    reading = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    with closing(Consumer(settings | reading)) as consumer:
        consumer.subscribe(["orders"])
        message = consumer.poll(WITHIN)

    assert message is not None
    if message.error():
        raise KafkaException(message.error())
