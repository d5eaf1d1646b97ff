"""`flotilla dev --ephemeral` gives each test a cluster that it can break. Both kinds of fixture end with their test."""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewTopic

from stage import binary, repository, run, target_directory
from until import until

WITHIN = 200
EXAMPLES = repository() / "docs/deploy/testing"
both_kinds = pytest.mark.parametrize("kind", ["serve", "dev"])


@pytest.fixture
def variables(stage):
    (stage.dir / "tmp").mkdir()
    return {"PATH": f"{Path(binary('flotilla')).parent}:{os.environ['PATH']}", "TMPDIR": str(stage.dir / "tmp")}


@pytest.fixture
def start(variables):
    """Leaving a Popen closes its pipes and waits, so a process that ignores its closed output makes the test hang."""
    with ExitStack() as running:

        def start(kind, *flags, stdout=subprocess.PIPE, stderr=None):
            command = ["flotilla", kind, "--ephemeral", *flags]
            return running.enter_context(subprocess.Popen(command, stdout=stdout, stderr=stderr, env=variables))

        yield start


def addresses_of(process):
    return json.loads(process.stdout.readline())


def flotilla(*words, **variables):
    return run([binary("flotilla"), *words], WITHIN, variables, check=True).stdout


def get(url, body=None):
    with urlopen(url, body, WITHIN) as response:
        return response.read().decode()


def act(cluster, node, action, through="control"):
    return get(f"{cluster[through]}/v1/dev/nodes/{node}/{action}", b"")


def topics(addresses):
    listed = json.loads(flotilla("topic", "list", "--json", "-b", addresses["kafka"]))
    return {topic["topic"]: (topic["partitions"], topic["replicas"]) for topic in listed}


def processes_of(variables):
    """The running processes of this test's fixtures."""
    marker = f"TMPDIR={variables['TMPDIR']}\0".encode()
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        try:
            found += [process] if marker in (process / "environ").read_bytes() else []
        except OSError:
            continue
    return found


def test_ten_clusters_run_at_once(start, variables):
    processes = [start("dev", "--topic", "orders:1") for _ in range(10)]

    for process in processes:
        cluster = addresses_of(process)
        flotilla("produce", "orders", cluster["control"], "-b", cluster["kafka"])
        assert flotilla("consume", "orders", "--from-beginning", "-b", cluster["kafka"]) == cluster["control"] + "\n"

    for process in processes:
        process.terminate()
    assert [process.wait(WITHIN) for process in processes] == [0] * 10
    assert not os.listdir(variables["TMPDIR"])


def test_each_action_has_taken_effect_when_it_returns(start, variables):
    cluster = addresses_of(start("dev", "--topic", "orders:2", "--topic", "gone"))
    broker = cluster["nodes"][0]
    host, port = broker["kafka"].split(":")
    flotilla("produce", "orders", "kept", "-b", cluster["kafka"])
    flotilla("topic", "delete", "gone", "--yes", "-b", cluster["kafka"])

    for through in "control", "admin":
        assert act(cluster, 1, "kill", through) == "broker 1 is killed\n"
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((host, port))
        assert flotilla("dev", "start", 1, FLOTILLA_ADMIN=cluster[through]) == "broker 1 is running\n"
        assert topics(broker) == {"orders": (2, 3)}

    act(cluster, 1, "pause")
    (process,) = [path for path in processes_of(variables) if b"node\0001\0" in (path / "cmdline").read_bytes()]
    states = {(thread / "stat").read_text().rpartition(")")[2].split()[0] for thread in (process / "task").iterdir()}
    assert states == {"T"}
    with pytest.raises(HTTPError, match="409"):
        act(cluster, 1, "cut")
    act(cluster, 1, "resume")

    act(cluster, 1, "cut")
    until("broker 1 sees no node", lambda: "\nflotilla_peers 0" in get(f"{broker['gateway']}/metrics"), WITHIN)
    act(cluster, 1, "heal")
    assert flotilla("consume", "orders", "--from-beginning", "-b", broker["kafka"]) == "kept\n"


def test_a_node_starts_without_a_majority_of_managers(start):
    cluster = addresses_of(start("dev"))
    flotilla("dev", "kill", 101, FLOTILLA_ADMIN=cluster["admin"])
    assert json.loads(get(f"{cluster['control']}/v1/dev"))["nodes"][3]["state"] == "stopped"

    for node, action in (102, "kill"), (2, "kill"), (2, "start"), (101, "start"):
        act(cluster, node, action)
    flotilla("topic", "create", "orders", "--replicas", 1, "-b", cluster["kafka"])


@both_kinds
def test_the_fixture_ends_with_a_killed_test(kind, variables):
    script = f"""import subprocess, sys
fixture = subprocess.Popen(["flotilla", "{kind}", "--ephemeral"], stdout=subprocess.PIPE)
print(fixture.stdout.readline(), flush=True)
sys.stdin.read()"""
    pipe = subprocess.PIPE
    with subprocess.Popen([sys.executable, "-c", script], stdin=pipe, stdout=pipe, env=variables) as test:
        assert b"kafka" in test.stdout.readline()
        test.kill()

    until("all processes end", lambda: not processes_of(variables), WITHIN)
    assert not os.listdir(variables["TMPDIR"])


def test_a_socket_counts_like_a_pipe(start):
    """Node.js connects a child process through sockets."""
    ours, theirs = socket.socketpair()
    with ours, theirs:
        node = start("serve", stdout=theirs)
        assert ours.recv(1) == b"{"

    assert node.wait(WITHIN) == 0


@both_kinds
def test_an_unread_log_stops_nothing(kind, start, variables):
    variables["RUST_LOG"] = "info"
    process = start(kind, stderr=subprocess.PIPE)
    addresses = addresses_of(process)

    flotilla("topic", "create", *(f"topic-{number}" for number in range(40)), "-p", 6, "-b", addresses["kafka"])
    flotilla("produce", "topic-39", "paid", "-b", addresses["kafka"])
    if kind == "serve":

        def has_dropped_lines():
            flotilla("topic", "create", "wide", "-p", 500, "-b", addresses["kafka"])
            flotilla("topic", "delete", "wide", "--yes", "-b", addresses["kafka"])
            metrics = get(f"{addresses['gateway']}/metrics")
            return "\nflotilla_log_lines_dropped_total 0\n" not in metrics and "log_lines_dropped" in metrics

        until("the node drops lines", has_dropped_lines, WITHIN)

    process.terminate()
    assert process.wait(WITHIN) == 0


def test_a_reload_keeps_the_log_quiet(start):
    process = start("serve", stderr=subprocess.PIPE)
    addresses = addresses_of(process)

    process.send_signal(signal.SIGHUP)
    next(line for line in process.stderr if "Reloaded the settings" in str(line))
    flotilla("topic", "create", "orders", "-b", addresses["kafka"])

    process.terminate()
    assert "INFO" not in str(process.stderr.read())


def test_a_single_node_accepts_three_replicas_only_on_request(start):
    def create(addresses):
        admin = AdminClient({"bootstrap.servers": addresses["kafka"]})
        admin.create_topics([NewTopic("orders", 2, 3, config={"min.insync.replicas": "2"})])["orders"].result(WITHIN)

    with pytest.raises(KafkaException, match="INVALID_REPLICATION_FACTOR"):
        create(addresses_of(start("serve")))

    node = addresses_of(start("serve", "--accept-any-replicas", "--topic", "users:3:cleanup.policy=compact"))
    create(node)
    flotilla("produce", "orders", "paid", "-b", node["kafka"])
    assert topics(node) == {"orders": (2, 1), "users": (3, 1)}
    assert "compact" in flotilla("topic", "describe", "users", "-b", node["kafka"])


def test_a_topic_that_cannot_be_created_fails_the_start(start, variables):
    failed = start("dev", "--brokers", "2", "--topic", "orders", stderr=subprocess.PIPE)
    printed, log = failed.communicate(timeout=WITHIN)

    assert (failed.returncode, printed) == (1, b"")
    assert b"cannot create topic 'orders'" in log
    assert not os.listdir(variables["TMPDIR"])


def test_the_pytest_example_of_the_manual(variables):
    command = [sys.executable, "-B", "-m", "pytest", "-p", "no:cacheprovider", EXAMPLES / "test_with_cluster.py"]
    assert "1 passed" in run(command, WITHIN, variables, check=True).stdout


@pytest.mark.skipif(not (shutil.which("javac") and shutil.which("mvn")), reason="needs Java and Maven")
def test_the_junit_example_of_the_manual(stage, variables):
    example = EXAMPLES / "junit/FailoverTest.java"
    shown = (repository() / "docs/test-with-flotilla.md").read_text()
    assert example.read_text().partition("class FailoverTest {\n")[2].removesuffix("}\n") in shown

    classes = f"{stage.dir}:{target_directory()}/e2e/junit/*"
    run(["javac", "-cp", classes, "-d", stage.dir, example], WITHIN, check=True)
    launcher = ["java", "-cp", classes, "org.junit.platform.console.ConsoleLauncher", "execute", "-c", "FailoverTest"]
    assert "1 tests successful" in run(launcher, WITHIN, variables, check=True).stdout
