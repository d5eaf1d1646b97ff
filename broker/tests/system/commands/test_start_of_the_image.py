"""The development image's start script and health check, without a container."""

import http.client
import json
import os
import socket
import subprocess
import uuid
from pathlib import Path

import pytest
import yaml

from stage import binary, repository, run
from system.harness.node import own_address, ready_line
from system.sqs.clients import client
from system.sqs.steps import bodies, fail, receive
from until import until

pytestmark = pytest.mark.needs("curl")

WITHIN = 120
SCRIPTS = repository() / "broker/flotilla/packaging/dev"
EXAMPLES = repository() / "docs/deploy/testing"
LISTENERS = "HTTP", "LISTEN", "MANAGER_LISTEN", "MANAGER_HTTP"


@pytest.fixture
def container(stage):
    """The variables of a container with a host name and ports of its own."""
    name = uuid.uuid4().hex
    programs = stage.dir / "bin"
    programs.mkdir()
    (programs / "hostname").write_text(f"#!/bin/sh\necho {name}\n")
    (programs / "hostname").chmod(0o755)
    # The image has BusyBox's wget, whose last argument is the URL.
    (programs / "wget").write_text('#!/bin/bash\nexec curl --silent --fail --noproxy "*" "${@: -1}"\n')
    (programs / "wget").chmod(0o755)
    # The check reads the command of process 1 through tr. Outside a container, that process belongs to the host.
    (programs / "tr").write_text('#!/bin/sh\necho "${CONTAINER_COMMAND:-sleep infinity}"\n')
    (programs / "tr").chmod(0o755)

    yield {
        "PATH": f"{programs}:{Path(binary('flotilla')).parent}:{os.environ['PATH']}",
        "FLOTILLA_KAFKA_VARIABLES": "true",
        "FLOTILLA_DATA": str(stage.dir / "data"),
        **{f"FLOTILLA_{name}": f"127.0.0.1:{stage.port()}" for name in LISTENERS},
    }
    Path(f"/dev/shm/flotilla-node-{name}").unlink(missing_ok=True)


def _is_healthy(variables):
    check = subprocess.run([SCRIPTS / "healthcheck"], env=variables, capture_output=True, timeout=WITHIN, check=False)
    return check.returncode == 0


def _start(stage, variables, wrapper=()):
    node = stage.process("node", [*wrapper, SCRIPTS / "run"], env=variables).start()
    until("the node is ready", lambda: ready_line(node), WITHIN)
    return node


def test_only_a_container_for_tools_is_healthy_without_a_node(stage, container):
    assert _is_healthy({**container, "KAFKA_BROKER_ID": "ignored"})
    assert not _is_healthy({**container, "CONTAINER_COMMAND": "sh -c sleep 5 && start-kafka.sh"})
    assert not _is_healthy({**container, "KAFKA_CFG_ADVERTISED_LISTENERS": "PLAINTEXT://kafka:9092"})

    node = _start(stage, {**container, "KAFKA_LISTENERS": f"PLAINTEXT://127.0.0.1:{stage.port()}"})
    assert _is_healthy(container)

    node.kill()
    assert not _is_healthy(container)


def test_a_port_that_does_not_answer_as_a_node_is_unhealthy(container):
    host, port = container["FLOTILLA_HTTP"].split(":")
    with socket.create_server((host, int(port))) as server:
        with subprocess.Popen([SCRIPTS / "healthcheck"], env=container) as check:
            server.accept()[0].close()
        assert check.returncode == 1


def test_the_variable_creates_the_missing_topics(stage, container):
    port = stage.port()
    variables = {**container, "KAFKA_ADVERTISED_HOST_NAME": "127.0.0.1", "KAFKA_PORT": str(port)}
    variables["FLOTILLA_BIND"] = "127.0.0.1"

    def topic(*words):
        return run([binary("flotilla"), "topic", *words, "--bootstrap", f"127.0.0.1:{port}"], check=True).stdout

    assert _start(stage, {**variables, "KAFKA_CREATE_TOPICS": "orders:3:1"}).terminate(WITHIN) == 0
    _start(stage, {**variables, "KAFKA_CREATE_TOPICS": "orders:5:1,users:1:3:compact"})

    assert [line.split()[:3] for line in topic("list").splitlines()[1:]] == [["orders", "3", "1"], ["users", "1", "1"]]
    assert "compact" in topic("describe", "users")


def test_the_container_is_healthy_only_when_its_topics_exist(stage, container):
    port = stage.port()
    topics = ",".join(f"topic-{number}:1:1" for number in range(100))
    variables = {**container, "KAFKA_LISTENERS": f"PLAINTEXT://127.0.0.1:{port}", "KAFKA_CREATE_TOPICS": topics}

    stage.process("node", [SCRIPTS / "run"], env=variables).start()
    until("the container is healthy", lambda: _is_healthy(variables), WITHIN, every=0.01)

    listed = run([binary("flotilla"), "topic", "list", "--bootstrap", f"127.0.0.1:{port}"], check=True)
    assert len(listed.stdout.splitlines()[1:]) == 100


def test_the_container_is_healthy_only_when_its_queues_exist(stage, container):
    port = stage.port()
    queues = ",".join(f"queue-{number}" for number in range(20))
    variables = {**container, "KAFKA_LISTENERS": f"PLAINTEXT://127.0.0.1:{port}", "FLOTILLA_QUEUES": queues}

    stage.process("node", [SCRIPTS / "run"], env=variables).start()
    until("the container is healthy", lambda: _is_healthy(variables), WITHIN, every=0.01)

    listed = run([binary("flotilla"), "topic", "list", "--bootstrap", f"127.0.0.1:{port}"], check=True)
    assert len(listed.stdout.splitlines()[1:]) == 20


def _compose(emulator, container):
    """The service of the guide's file, its variables, and its address. Another loopback address is its network."""
    text = (EXAMPLES / emulator / "compose.yaml").read_text()
    assert text in (repository() / "docs/test-with-flotilla.md").read_text()
    service = yaml.safe_load(text)["services"]["sqs"]

    host = own_address()
    variables = {name: value for name, value in container.items() if name != "FLOTILLA_HTTP"}
    variables["KAFKA_LISTENERS"] = f"PLAINTEXT://{host}:9092"
    variables.update((name, str(value)) for name, value in service.get("environment", {}).items())
    return service, variables, f"{host}:{service['ports'][0].rsplit(':', 1)[1]}"


def _get(address, path, host):
    connection = http.client.HTTPConnection(address, timeout=WITHIN)
    try:
        connection.request("GET", path, headers={"Host": host})
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


def _check_queues_of_the_guide(sqs):
    assert [url.rsplit("/", 1)[1] for url in sqs.list_queues()["QueueUrls"]] == ["failed", "mail", "orders.fifo"]
    attributes = sqs.get_queue_attributes(QueueUrl="mail", AttributeNames=["All"])["Attributes"]
    assert attributes["VisibilityTimeout"] == "120" and json.loads(attributes["RedrivePolicy"])["maxReceiveCount"] == 3
    sqs.send_message(QueueUrl="orders.fifo", MessageBody="paid", MessageGroupId="ann")


@pytest.mark.needs("root", "unshare")
def test_the_compose_file_for_users_of_elasticmq(stage, container):
    service, variables, address = _compose("elasticmq", container)
    source, target, _ = service["volumes"][0].split(":")
    mount = f'mount -t tmpfs none /opt && cp "$0" {target} && exec "$@"'
    _start(stage, variables, ["unshare", "--mount", "sh", "-c", mount, EXAMPLES / "elasticmq" / source])

    sqs = client(f"http://{address}")
    _check_queues_of_the_guide(sqs)
    assert sqs.list_queue_tags(QueueUrl="http://sqs:9324/queue/mail")["Tags"] == {"team": "billing"}
    fail(sqs, "orders.fifo")
    assert bodies(receive(sqs, "failed")) == ["paid"]

    assert _get(address, "/health", "sqs:9324")[0] == 200
    assert _get(address, "/queue/mail?Action=SendMessage&MessageBody=a", "sqs.shop.test:9324")[0] == 200
    assert _get(address.replace(":9324", ":8001"), "/healthz", "sqs")[0] == 200


def test_the_compose_file_for_users_of_localstack(stage, container):
    _, variables, address = _compose("localstack", container)
    stage.process("node", [SCRIPTS / "run"], env=variables).start()

    # An application that waits only for the port finds its queues too.
    until("the port is open", lambda: _get(address, "/healthz", "sqs"), WITHIN, every=0.01, ignoring=OSError)
    _check_queues_of_the_guide(client(f"http://{address}", retries={"total_max_attempts": 5}))
    assert '"sqs": "running"' in _get(address, "/_localstack/health", "localhost:4566")[1]

    for host, path, status in [
        ("sqs.eu-west-1.localhost.localstack.cloud:4566", "/123456789012/mail", 200),
        ("localhost.localstack.cloud:4566", "/queue/eu-west-1/000000000000/mail", 200),
        ("host.docker.internal:4566", "/000000000000/mail", 200),
        ("sqs.dev.svc.cluster.local:4566", "/000000000000/mail", 200),
        ("sqs.dev.svc", "/000000000000/mail", 200),
        ("sqs.example:4566", "/000000000000/mail", 403),
    ]:
        assert _get(address, f"{path}?Action=SendMessage&MessageBody=a", host)[0] == status, host
