"""`flotilla serve --ephemeral` gives each test a node of its own, and deletes only its own data."""

import json
import os
import signal
import sys
from pathlib import Path

import pytest
from confluent_kafka import Producer

from stage import binary, http_get, repository, run
from until import until

WITHIN = 200
SERVE = ["serve", "--ephemeral"]


@pytest.fixture
def temporary(stage):
    (stage.dir / "tmp").mkdir()
    return stage.dir / "tmp"


@pytest.fixture
def start(stage, temporary):
    def start(name, *flags, **variables):
        return stage.process(
            name, [binary("flotilla"), *SERVE, *flags], env={"TMPDIR": str(temporary), **variables}
        ).start()

    return start


def addresses_of(node):
    def printed():
        assert node.alive, node.log_since()
        return [line for line in node.log_since().splitlines() if line.startswith("{") and line.endswith("}")]

    (line,) = until(f"{node.name} prints its addresses", printed, WITHIN)
    return json.loads(line)


def produce(node):
    """Sends one record, and returns its offset."""
    offsets = []
    producer = Producer({"bootstrap.servers": addresses_of(node)["kafka"], "enable.idempotence": True})
    producer.produce(
        "orders", "paid", partition=0, on_delivery=lambda error, record: offsets.append(error or record.offset())
    )
    assert producer.flush(WITHIN) == 0
    return offsets[0]


def test_fifty_nodes_start_at_once(start, temporary):
    nodes = [start(f"node-{number}") for number in range(50)]

    assert [produce(node) for node in nodes] == [0] * 50

    # The nodes share the pages of the program, which are many in a debug build.
    private = max(node.status("RssAnon") for node in nodes) / 1024
    resident = max(node.status("VmRSS") for node in nodes) / 1024
    print(f"the largest node: {private:.0f} MiB private, {resident:.0f} MiB resident")
    assert private <= 25
    assert sum(file.stat().st_size for file in temporary.rglob("*")) < 50 * 40 * 2**20

    assert [node.terminate(WITHIN) for node in nodes] == [0] * 50
    assert not list(temporary.iterdir())


def test_the_next_node_removes_only_the_directory_of_a_killed_node(start, temporary):
    unrelated = temporary / "flotilla-ephemeral-notes"
    unrelated.mkdir()
    running = start("running")
    killed = start("killed")
    assert [produce(running), produce(killed)] == [0, 0]

    killed.kill()
    later = start("later")
    kept = {Path(addresses_of(node)["data"]) for node in (running, later)}
    assert set(temporary.iterdir()) == {unrelated, *kept}
    assert produce(running) == 1

    running.signal(signal.SIGINT)
    assert [running.child.wait(WITHIN), later.terminate(WITHIN)] == [0, 0]
    assert list(temporary.iterdir()) == [unrelated]


def test_settings_apply_but_a_configured_directory_is_untouched(stage, start, temporary):
    real = stage.dir / "real"
    real.mkdir()
    port = stage.port()
    node = start("node", "--kafka", port, FLOTILLA_DATA=str(real))

    addresses = addresses_of(node)
    assert addresses["kafka"] == f"127.0.0.1:{port}"
    assert http_get(f"{addresses['gateway']}/topics", WITHIN)[0] == 200
    assert http_get(f"{addresses['admin']}/cluster", WITHIN)[0] == 200

    for flags, variables, code, reason in (
        (["--data", real], {}, 2, "cannot be used with"),
        ([], {"FLOTILLA_MANAGERS": f"101=127.0.0.1:{stage.port()}"}, 2, "a cluster of one node"),
        ([], {"TMPDIR": str(real / "missing")}, 1, "set TMPDIR"),
        (["--kafka", port], {}, 1, "choose another address"),
    ):
        refused = run([binary("flotilla"), *SERVE, *flags], WITHIN, {"TMPDIR": str(temporary), **variables})
        assert (refused.returncode, refused.stdout) == (code, "")
        assert reason in refused.stderr

    assert node.terminate(WITHIN) == 0
    assert not [*real.iterdir(), *temporary.iterdir()]


def test_a_variable_redirects_a_profile_to_the_node(stage, start):
    node = start("node")
    produce(node)
    profiles = stage.dir / "profiles.toml"
    profiles.write_text(f"[prod]\nbootstrap = '127.0.0.1:{stage.port()}'")

    variables = {"FLOTILLA_PROFILES": str(profiles), "FLOTILLA_BOOTSTRAP": addresses_of(node)["kafka"]}
    listed = run([binary("flotilla"), "topic", "list", "--profile", "prod"], WITHIN, variables, check=True)

    assert "orders" in listed.stdout
    assert "Warning: FLOTILLA_BOOTSTRAP overrides the address from the profile 'prod'." in listed.stderr


def test_the_fixture_of_the_manual(temporary):
    example = repository() / "docs/deploy/testing/test_with_fixture.py"
    variables = {"PATH": f"{Path(binary('flotilla')).parent}:{os.environ['PATH']}", "TMPDIR": str(temporary)}

    result = run(
        [sys.executable, "-B", "-m", "pytest", "-p", "no:cacheprovider", example], WITHIN, variables, check=True
    )

    assert "1 passed" in result.stdout
    assert not list(temporary.iterdir())
