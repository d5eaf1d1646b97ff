"""Deletes the data directory of a broker, and lets it return.

Its new disk must not vote with the promises of the old one, so the cluster treats it as another replica. The operator
types one command. Earlier the broker could not return, and its partitions kept two copies.
"""

import shutil

import pytest

import text
import verify
from clients import PythonProducer, read_all
from cluster import Cluster
from stage import binary, run
from until import until

TITLE = "a broker whose data directory was deleted gets its copies again"
SECONDS = 120
TOPIC = "kept"
PARTITIONS = 4
WIPED = 3
WAITING = "waiting for an operator"


def play(stage, report):
    cluster = Cluster(stage).start().wait_ready()
    cluster.create_topic(TOPIC, PARTITIONS)
    first, second, third = (text.numbered(name, 2_000) for name in ("first", "second", "third"))
    _send(cluster, first)

    broker = cluster.brokers[WIPED]
    broker.kill()
    shutil.rmtree(cluster.data(WIPED))
    cluster.wait_led(TOPIC, PARTITIONS)
    _send(cluster, second)
    good = [node for node in cluster.brokers if node != WIPED]
    before = {(node, part): cluster.dump(node, TOPIC, part) for node in good for part in range(PARTITIONS)}

    begin = broker.log_size()
    refused = _replace(cluster, WIPED)
    report.check("a broker that does not run gets no new disk", refused.returncode == 1, refused.stderr.strip())
    broker.start()
    until("the broker says what it waits for", lambda: WAITING in broker.log_since(begin), 60)
    report.check("its log names the command", f"flotilla cluster replace {WIPED}" in broker.log_since(begin))
    healthy = _replace(cluster, good[0])
    report.check("a healthy broker keeps its disk", "already" in healthy.stdout, healthy.stdout.strip())
    done = _replace(cluster, WIPED)
    report.require("one command gives it a new disk", done.returncode == 0, (done.stdout + done.stderr).strip())

    cluster.wait_ready()
    logs = [cluster.wait_same_logs(TOPIC, part) for part in range(PARTITIONS)]
    report.check("the logs of all brokers are the same", len(logs) == PARTITIONS)
    kept = [
        f"partition {part} of broker {node}"
        for (node, part), log in before.items()
        if not logs[part].startswith(log)
    ]
    report.check_none("the good copies only grew", kept)

    # A majority needs the new disk now.
    for part in range(PARTITIONS):
        until(f"partition {part} has three voters", lambda part=part: _has_three_voters(cluster, part), 60)
    cluster.brokers[good[0]].kill()
    cluster.wait_led(TOPIC, PARTITIONS)
    _send(cluster, third)
    lines = first + second + third
    read = read_all(cluster.kafka(WIPED), TOPIC, PARTITIONS)
    report.check_none("no record is lost", verify.problems(read, [], complete=lines, sent=lines))


def _send(cluster, lines):
    client = PythonProducer(cluster.bootstrap, TOPIC, lines, 20_000)
    client.start()
    client.finish(within=60)


def _replace(cluster, broker):
    manager = next(iter(cluster.managers))
    return run([binary("manager"), "replace", broker, "--http", f"127.0.0.1:{cluster.http_port[manager]}"])


def _has_three_voters(cluster, partition):
    """To replace a voter, the leader appends three memberships. The last one is final."""
    return cluster.dump(WIPED, TOPIC, partition).count("kind=membership") >= 3


@pytest.mark.timeout(SECONDS)
def test_a_wiped_broker_gets_its_replicas_again(stage, report):
    play(stage, report)
