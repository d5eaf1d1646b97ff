"""A cluster that strangers cannot enter: certificates for all nodes, logins for clients, and rights for users.

Clients of five families log in with TLS and SCRAM: librdkafka, Apache Kafka's own, franz-go, KafkaJS and kafka-python.
"""

import base64
import http.client
import shutil
import ssl

import pytest
from confluent_kafka import Consumer
from kafka import KafkaConsumer, KafkaProducer
from kafka.errors import TopicAuthorizationFailedError

import logins
from client_programs import BUILT, CLIENTS
from cluster import Cluster
from jars import classpath
from provider import Provider
from stage import binary, run
from until import until

TITLE = "certificates, logins and rights, with clients in five languages"
SECONDS = 300
WITHIN = 180
PASSWORD = "correct horse battery staple"
NAME = "secured"


def play(stage, report):
    cluster = Cluster(stage)
    certs = cluster.encrypt()
    provider = Provider(stage.dir)
    for process in cluster.brokers.values():
        process.argv += provider.flags
    cluster.start().wait_healthy(certs)
    report.note("seen", "six nodes with certificates form a cluster")
    managers = ["--certs", certs, "--http", ",".join(f"127.0.0.1:{port}" for port in cluster.http_port.values())]

    def manager(*words):
        return run([binary("manager"), *words, *managers])

    bootstrap = ["--bootstrap", cluster.bootstrap, "--certs", certs]
    secret = stage.dir / "password"
    secret.write_text(PASSWORD)

    def broker(*words, user=None, check=True):
        login = ["--user", user, "--password-file", secret] if user else []
        return run([binary("broker"), *words, *bootstrap, *login], check=check)

    # With token-keys, the brokers serve no one without a login. So the first users need the admin token.
    refused = broker("topic", "list", check=False)
    report.check("token-keys requires a login", "add --user NAME" in refused.stderr, refused.stderr)

    def created(user):
        return run([binary("broker"), "user", "create", user, "--new-password-file", secret, *managers]).returncode == 0

    for user in ("root", "ann", "bob"):
        until("all nodes know what a user is", lambda: created(user), 30)
    report.check(
        "clients need not log in without a superuser who could undo that",
        "no superuser" in manager("access", "on").stderr,
    )
    manager("superuser", "root")
    manager("access", "on")
    until("a user without ACLs is refused", lambda: broker("acl", "list", user="ann", check=False).returncode, 30)

    broker("acl", "allow", "ann", "all", "--topic", f"{NAME}*", "--group", f"{NAME}*", user="root")
    done = broker("topic", "create", NAME, "--partitions", "2", user="ann", check=False)
    report.check("a user with a right creates a topic", done.returncode == 0, done.stderr)
    refused = broker("topic", "create", "other", user="ann", check=False)
    report.check("and no other one", "not authorized to perform this operation" in refused.stderr, refused.stderr)

    broker("topic", "create", "outbox", user="root")
    broker("acl", "allow", "bob", "write", "--topic", "outbox", user="root")
    refused = broker("consume", "outbox", "--follow", user="bob", check=False)
    report.check("who may only write is told so at once", "not authorized for this operation" in refused.stderr, refused.stderr)

    _librdkafka(report, cluster, certs)
    _kafka_python(report, cluster, certs)
    _tokens(report, cluster, certs, provider)
    if tools := classpath("java-tools"):
        _java(stage, report, cluster, certs, tools)
    else:
        report.skip("Apache Kafka's own clients, because java or mvn is missing")
    env = {"KAFKA_CA": str(certs / "ca.pem"), "KAFKA_USER": "ann", "KAFKA_PASSWORD": PASSWORD}
    for name in ("franz-go", "KafkaJS"):
        program, tool = CLIENTS[name]
        if shutil.which(tool) is None:
            report.skip(f"{name}, because {tool} is missing")
            continue
        env["NODE_PATH"] = str(BUILT / "kafkajs/node_modules")
        done = run([*program, cluster.bootstrap, f"{NAME}-{name}"], within=WITHIN, env=env)
        report.check(f"{name} plays its whole script as a user", done.returncode == 0, done.stderr[-1500:])

    logins.check(report, cluster, certs, secret, provider.token("ann")[0])
    _pages(report, cluster, certs, lambda: broker("acl", "allow", "bob", "alter", "--cluster", user="root"))
    denied = [line for process in cluster.brokers.values() for line in process.log.read_text().splitlines()]
    denied = [line for line in denied if "audit" in line]
    report.check("each denial is a line in the log", any("bob" in line for line in denied), str(denied[:3]))
    report.check_none(
        "no password is in a log",
        [process.name for process in cluster.nodes.values() if PASSWORD in process.log.read_text()],
    )


def _pages(report, cluster, certs, let_bob_alter):
    """Asks a manager for things as different users."""
    trusted = ssl.create_default_context(cafile=certs / "ca.pem")

    def status(user, request=("GET", "/v1/status")):
        port = next(iter(cluster.http_port.values()))
        connection = http.client.HTTPSConnection("127.0.0.1", port, context=trusted, timeout=20)
        login = base64.b64encode(f"{user}:{PASSWORD}".encode()).decode()
        connection.request(*request, headers={"Authorization": f"Basic {login}"} if user else {})
        return connection.getresponse().status

    found = {user: status(user) for user in (None, "bob", "root")}
    report.check("the pages of managers ask for a login", found == {None: 401, "bob": 403, "root": 200}, str(found))
    let_bob_alter()
    found = [status("bob", ("PUT", f"/v1/{what}")) for what in ("brokers/1/draining", "superusers/bob")]
    status("root", ("DELETE", "/v1/brokers/1/draining"))
    report.check("who may alter the cluster cannot make itself a superuser", found == [200, 403], str(found))


def _librdkafka(report, cluster, certs):
    def kcat(user, *words):
        options = {
            "security.protocol": "sasl_ssl",
            "ssl.ca.location": certs / "ca.pem",
            "sasl.mechanism": "SCRAM-SHA-256",
            "sasl.username": user,
            "sasl.password": PASSWORD,
        }
        settings = [word for name, value in options.items() for word in ("-X", f"{name}={value}")]
        return run(["kcat", "-b", cluster.bootstrap, *settings, *words], within=60)

    lines = certs / "lines"
    lines.write_text("one\ntwo\n")
    sent = kcat("ann", "-P", "-t", NAME, "-l", lines)
    read = kcat("ann", "-C", "-t", NAME, "-e", "-q")
    report.check("librdkafka writes and reads as a user", sorted(read.stdout.split()) == ["one", "two"], sent.stderr)
    refused = kcat("bob", "-C", "-t", NAME, "-e", "-c", "1")
    report.check("a user without a right reads nothing", not refused.stdout, refused.stdout)


def _kafka_python(report, cluster, certs):
    def settings(user, mechanism):
        return {
            "bootstrap_servers": cluster.bootstrap,
            "security_protocol": "SASL_SSL",
            "ssl_context": ssl.create_default_context(cafile=certs / "ca.pem"),
            "sasl_mechanism": mechanism,
            "sasl_plain_username": user,
            "sasl_plain_password": PASSWORD,
        }

    with KafkaProducer(**settings("ann", "PLAIN")) as producer:
        producer.send(NAME, b"three").get(30)
    consumer = KafkaConsumer(
        NAME,
        group_id=NAME,
        auto_offset_reset="earliest",
        consumer_timeout_ms=20_000,
        **settings("ann", "SCRAM-SHA-512"),
    )
    found = sorted(record.value for _, record in zip(range(3), consumer))
    consumer.close()
    report.check("kafka-python does, too, also with a plain password", found == [b"one", b"three", b"two"], str(found))
    with KafkaProducer(**settings("bob", "SCRAM-SHA-512"), max_block_ms=10_000) as producer:
        try:
            producer.send(NAME, b"four").get(30)
            error = None
        except TopicAuthorizationFailedError as refused:
            error = refused
    report.check("and says that a right is missing", error is not None)


def _tokens(report, cluster, certs, provider):
    consumer = Consumer(
        {
            "bootstrap.servers": cluster.bootstrap,
            "security.protocol": "sasl_ssl",
            "ssl.ca.location": str(certs / "ca.pem"),
            "sasl.mechanisms": "OAUTHBEARER",
            "oauth_cb": lambda _: provider.token("ann"),
            "group.id": f"{NAME}-token",
            "auto.offset.reset": "earliest",
        }
    )
    consumer.subscribe([NAME])
    read = (consumer.poll(1) for _ in range(60))
    found = sorted(record.value() for _, record in zip(range(3), (one for one in read if one and not one.error())))
    consumer.close()
    report.check(
        "librdkafka reads with a token of an identity provider", found == [b"one", b"three", b"two"], str(found)
    )


def _java(stage, report, cluster, certs, tools):
    login = "org.apache.kafka.common.security.scram.ScramLoginModule"
    settings = stage.dir / "java.properties"
    settings.write_text(
        "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n"
        f'sasl.jaas.config={login} required username="ann" password="{PASSWORD}";\n'
        f"ssl.truststore.type=PEM\nssl.truststore.location={certs / 'ca.pem'}\n"
    )
    at = ["java", "-cp", tools, "org.apache.kafka.tools.consumer.ConsoleConsumer"]
    words = ["--bootstrap-server", cluster.bootstrap, "--consumer.config", settings, "--topic", NAME]
    done = run([*at, *words, "--group", f"{NAME}-java", "--from-beginning", "--max-messages", "3"], within=90)
    found = sorted(done.stdout.split())
    report.check("kafka-console-consumer.sh reads as a user", found == ["one", "three", "two"], done.stderr[-500:])


@pytest.mark.timeout(SECONDS)
def test_clients_work_with_tls_sasl_and_acls(stage, report):
    play(stage, report)
