"""Kafka, configured as Strimzi would, moves into Flotilla. Its clients change only their bootstrap address."""

import json

import pytest
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from jars import classpath, short_lived
from kafka_nodes import CLUSTER, install
from stage import run
from until import until

from . import probe
from .authority import Authority

# The brokers' own listeners have no login, so that the test can prepare the cluster through one of them.
KAFKA = """\
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@{controller}
controller.listener.names=CONTROLLER
inter.broker.listener.name=REPLICATION
listeners=REPLICATION://{replication},CONTROLLER://{controller},PLAIN://{plain},TLS://{tls}
listener.security.protocol.map=REPLICATION:PLAINTEXT,CONTROLLER:PLAINTEXT,PLAIN:SASL_PLAINTEXT,TLS:SSL
listener.name.plain.sasl.enabled.mechanisms=SCRAM-SHA-512
listener.name.plain.scram-sha-512.sasl.jaas.config={scram_module} required;
listener.name.tls.ssl.keystore.type=PEM
listener.name.tls.ssl.keystore.location={server}
listener.name.tls.ssl.truststore.type=PEM
listener.name.tls.ssl.truststore.location={clients_ca}
listener.name.tls.ssl.client.auth=required
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS;User:mover
log.dirs={data}
auto.create.topics.enable=false
group.initial.rebalance.delay.ms=0
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
transaction.state.log.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
"""
PASSWORDS = {"app": "the password of app", "guest": "the password of guest", "mover": "the password of mover"}
ANN = r"CN=ann,OU=shop,O=Example\, Inc."
ACLS = [
    ("ALLOW", "*", "WRITE", "TOPIC", "public"),
    ("DENY", "CN=bob", "WRITE", "TOPIC", "public"),
    ("DENY", "guest", "ALL", "TOPIC", "public"),
    ("ALLOW", "app", "WRITE", "TOPIC", "orders"),
    ("ALLOW", "app", "WRITE", "TRANSACTIONAL_ID", "shop-*"),
    ("ALLOW", "app", "DESCRIBE", "BROKER", "kafka-cluster"),
    ("ALLOW", ANN, "READ", "TOPIC", "orders"),
    ("ALLOW", ANN, "DESCRIBE_CONFIGS", "TOPIC", "orders"),
    ("ALLOW", ANN, "READ", "GROUP", "shop-*"),
    ("ALLOW", ANN, "CREATE", "TOPIC", "shop-*"),
]
QUOTAS = "producer_byte_rate=1048576,request_percentage=12.5,controller_mutation_rate=10"
ALLOWED = {
    "app": {"connect", "write orders", "write public", "transact", "list ACLs"},
    "guest": {"connect"},
    "a wrong password": set(),
    "ann": {"connect", "write public", "read as shop", "describe configs", "create"},
    "bob": {"connect"},
    "a certificate for CN=app": {"connect", "write public"},
    "a certificate that names a node": {"connect", "write public"},
    "a certificate of the servers' CA": set(),
    "no certificate": set(),
}


@pytest.mark.long
@pytest.mark.needs("java", "mvn")
@pytest.mark.timeout(1500)
def test_each_client_gets_the_same_decisions_as_from_kafka(stage, start_nodes):
    servers, clients_ca = Authority(stage.dir / "cluster-ca"), Authority(stage.dir / "clients-ca")
    server = servers.issue("server", "/O=io.strimzi/CN=kafka")
    clients = _clients(servers, clients_ca)

    kafka = _start_kafka(stage, server, clients_ca)
    _fill(kafka["replication"])
    expected = probe.with_librdkafka(clients, kafka)
    assert probe.with_java(clients, kafka, stage.dir) == expected
    for name, outcomes in expected.items():
        assert {operation for operation, outcome in outcomes.items() if outcome == "allowed"} == ALLOWED[name], name

    nodes = start_nodes(3, with_tls=True)
    flotilla = _add_listeners(nodes, server, clients_ca)
    _move(nodes, kafka["plain"])

    assert probe.with_librdkafka(clients, flotilla) == expected
    assert probe.with_java(clients, flotilla, stage.dir) == expected
    nodes.wait_healthy()


def _clients(servers, clients_ca):
    def holding(certificate):
        return probe.Client(trusted=servers.file, certificate=certificate)

    return {
        "app": probe.Client(login=("app", PASSWORDS["app"])),
        "guest": probe.Client(login=("guest", PASSWORDS["guest"])),
        "a wrong password": probe.Client(login=("app", "wrong")),
        "ann": holding(clients_ca.issue("ann", "/O=Example, Inc./OU=shop/CN=ann")),
        "bob": holding(clients_ca.issue("bob", "/CN=bob")),
        "a certificate for CN=app": holding(clients_ca.issue("app", "/CN=app")),
        "a certificate that names a node": holding(clients_ca.issue("node", "/CN=1", "DNS:node-1.flotilla.internal")),
        "a certificate of the servers' CA": holding(servers.issue("ann", "/O=Example, Inc./OU=shop/CN=ann")),
        "no certificate": holding(None),
    }


def _java(*words):
    return short_lived(f"{install()}/*", *words)


def _start_kafka(stage, server, clients_ca):
    addresses = {name: f"127.0.0.1:{stage.port()}" for name in ("controller", "replication", "plain", "tls")}
    files = {"server": server, "clients_ca": clients_ca.file, "data": stage.dir / "kafka"}
    properties = stage.dir / "kafka.properties"
    properties.write_text(KAFKA.format(scram_module=probe.SCRAM_MODULE, **addresses, **files))

    run(_java("kafka.tools.StorageTool", "format", "-t", CLUSTER, "-c", properties), within=120, check=True)
    stage.process("kafka", _java("kafka.Kafka", properties)).start()
    return addresses


def _fill(address):
    admin = AdminClient({"bootstrap.servers": address, "log_level": 0})
    until("Kafka is ready", lambda: admin.list_topics(timeout=5).brokers, 180, ignoring=KafkaException)

    scram = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096)
    users = [UserScramCredentialUpsertion(user, scram, password.encode()) for user, password in PASSWORDS.items()]
    changes = [
        admin.create_topics([NewTopic("orders", 3, 1), NewTopic("public", 3, 1)]),
        admin.alter_user_scram_credentials(users),
        admin.create_acls([_binding(*acl) for acl in ACLS]),
    ]
    for futures in changes:
        for future in futures.values():
            future.result(probe.WITHIN)

    producer = Producer({"bootstrap.servers": address, "log_level": 0})
    producer.produce("orders", b"first")
    assert producer.flush(probe.WITHIN) == 0
    _set_quotas(address)


def _binding(effect, user, operation, kind, name):
    pattern = ResourcePatternType.PREFIXED if name.endswith("*") else ResourcePatternType.LITERAL
    rule = AclOperation[operation], AclPermissionType[effect]
    return AclBinding(ResourceType[kind], name.rstrip("*"), pattern, f"User:{user}", "*", *rule)


def _set_quotas(address, *flags):
    change = ["--alter", "--add-config", QUOTAS, "--entity-type", "users", "--entity-name", "CN=bob"]
    tool = short_lived(classpath("group_clients"), "org.apache.kafka.tools.ConfigCommand")
    run([*tool, "--bootstrap-server", address, *change, *flags], within=120, check=True)


def _add_listeners(nodes, server, clients_ca):
    """Restarts one broker after the other with Kafka's two listeners, and returns the addresses of broker 1."""
    addresses = {}
    for node in (3, 2, 1):
        addresses = {name: f"127.0.0.1:{nodes.stage.port()}" for name in ("plain", "tls")}
        settings = {
            "plain": {"tls": "false", "login": "required"},
            "tls": {"cert": server, "key": server, "client-ca": clients_ca.file, "login": "certificate"},
        }
        for name, address in addresses.items():
            values = settings[name] | {"address": address, "advertise": address}
            nodes[node].flags += [f"--listener={name}.{key}={value}" for key, value in values.items()]

        nodes[node].restart()
        nodes.wait_healthy()
        if node == 3:
            nodes.wait_notice("broker 3 has the listener plain, but broker 1 does not")

    return addresses


def _move(nodes, source):
    passwords = {}
    for user, password in PASSWORDS.items():
        passwords[user] = nodes.stage.dir / f"{user}.password"
        passwords[user].write_text(password)
        nodes.run("user", "create", user, "--new-password-file", passwords[user])

    link = ["--from", source, "--from-user", "mover", "--from-password-file", passwords["mover"], "--acls"]
    preview = nodes.run("link", "run", "--dry-run", "--json", "--allow-anonymous", *link)
    warnings = "\n".join(json.loads(preview.stdout)["warnings"])
    assert "User:CN=bob match no client" in warnings and "ssl.principal.mapping.rules=DEFAULT" in warnings
    assert "request_percentage=12.5 (no effect in Flotilla)" in warnings

    # This cluster is closed only after the move.
    refused = nodes.run("link", "run", *link, check=False)
    assert refused.returncode == 1 and "anonymous clients" in refused.stderr
    link.append("--allow-anonymous")

    running = nodes.spawn("link", "link", "run", *link)
    nodes.wait_problem("deny ACL", "CN=bob")
    refused = nodes.run("link", "promote", *link, check=False)
    assert refused.returncode == 1 and "ssl.principal.mapping.rules=DEFAULT" in refused.stdout + refused.stderr

    nodes.run("cluster", "config", "set", "ssl.principal.mapping.rules=DEFAULT")
    nodes.run("link", "promote", *link)
    running.kill()

    admin = nodes.stage.dir / "admin.properties"
    admin.write_text(f"security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={nodes.certs}/ca.pem\n")
    _set_quotas(nodes.bootstrap, "--command-config", admin)
    (quota,) = nodes.json("quota", "list")
    assert quota["write"] == 1048576
    assert quota["without_effect"] == {"request_percentage": 12.5, "controller_mutation_rate": 10}

    nodes.run("cluster", "superuser", "mover")
    nodes.run("cluster", "access", "on")
    for member in nodes.members.values():
        until("the broker requires logins", lambda it=member: it.run("topic", "list", check=False).returncode, 60)
