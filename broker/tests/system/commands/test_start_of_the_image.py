"""The development image's start script and health check, without a container."""

import os
import socket
import subprocess
import uuid
from pathlib import Path

import pytest

from stage import binary, repository, run
from system.harness.node import ready_line
from until import until

pytestmark = pytest.mark.needs("curl")

WITHIN = 120
SCRIPTS = repository() / "broker/flotilla/packaging/dev"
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


def _start(stage, variables):
    node = stage.process("node", [SCRIPTS / "run"], env=variables).start()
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
