"""Flips one bit of a record on one broker's disk while that broker is down.

Two other disks still have the record. Earlier such a broker did not start, so its other partitions were missing too.
"""

import json
import signal

import pytest

import text
import verify
from clients import PythonProducer, read_all
from cluster import NOT_YET, Cluster
from stage import binary, run
from until import until

TITLE = "a damaged record on one disk is found and replaced"
SECONDS = 120
BROKER = 1
LINES = 2_000
STOP_WITHIN = 20


def play(stage, report):
    cluster = Cluster(stage).start().wait_ready()
    hurt, other = "hurt", _alone_on(cluster, BROKER)
    cluster.create_topic(hurt, 1)
    lines = {topic: _produce(cluster, topic, topic) for topic in (hurt, other)}
    # The damage is not in the last entry. That one is checked when the broker starts.
    lines[hurt] += _produce(cluster, hurt, "more")

    # The journal of a broker still has its newest records. After one more start, only the logs have them.
    _stop(cluster.brokers.values())
    cluster.brokers[BROKER].start()
    until("it has opened its logs", lambda: cluster.metadata(cluster.kafka(BROKER)), 60, ignoring=NOT_YET)
    _stop([cluster.brokers[BROKER]])
    file = _flip_a_bit_of(lines[hurt][LINES // 2], cluster.data(BROKER))
    code, found = _verify(cluster, BROKER)
    report.check("`log verify` finds the damage", code == 1 and [d["file"] for d in found["damaged"]] == [str(file)], str(found))
    begin = cluster.brokers[BROKER].log_size()
    cluster.brokers[BROKER].start()
    until(
        "the damaged broker leads its other partition",
        lambda: cluster.leaders(other).get(0) == BROKER,
        30,
        ignoring=NOT_YET,
    )
    read = read_all(cluster.kafka(BROKER), other, 1)
    report.check_none("it serves its other partitions", verify.problems(read, [], complete=lines[other]))

    for broker in (2, 3):
        cluster.brokers[broker].start()
    log = until("the log is repaired", lambda: _mended(cluster.brokers[BROKER].log_since(begin)), 60)
    report.check("its log names the damaged file", str(file) in log, str(file))
    repaired = until("no copy is damaged", lambda: _repaired(cluster, hurt), 60, ignoring=NOT_YET)
    report.note("the copy is whole again", str(repaired))
    code, found = _verify(cluster, BROKER)
    report.check("`log verify` finds no damage while the broker runs", code == 0, str(found))
    cluster.wait_same_logs(hurt, 0)
    read = read_all(cluster.bootstrap, hurt, 1)
    report.check_none("no line is lost", verify.problems(read, [], complete=lines[hurt], sent=lines[hurt]))


def _stop(brokers):
    for broker in brokers:
        broker.signal(signal.SIGTERM)
        broker.child.wait(STOP_WITHIN)


def _alone_on(cluster, broker):
    """Creates topics with one replica until this broker holds one, and returns that one."""
    for number in range(1, 20):
        topic = f"alone-{number}"
        cluster.create_topic(topic, 1, replicas=1)
        if cluster.wait_led(topic, 1)[0] == broker:
            return topic
    raise AssertionError(f"broker {broker} does not hold any of 19 topics")


def _produce(cluster, topic, name):
    lines = text.numbered(name, LINES)
    producer = PythonProducer(cluster.bootstrap, topic, lines, per_second=100_000)
    producer.start()
    producer.finish(within=30)
    return lines


def _flip_a_bit_of(line, data):
    """Finds the line in a segment file and changes one bit of it. Returns the path of the file."""
    for file in sorted(data.glob("groups/*/*")):
        content = bytearray(file.read_bytes())
        at = content.find(line.encode())
        if at >= 0:
            content[at + len(line) // 2] ^= 1
            file.write_bytes(content)
            return file
    raise AssertionError(f"no file under {data} holds {line!r}")


def _verify(cluster, broker):
    """The exit code and the result of `broker log verify`."""
    done = run([binary("broker"), "log", "verify", cluster.data(broker), "--json"])
    return done.returncode, json.loads(done.stdout)


def _mended(log):
    return log if "the log is repaired" in log else None


def _describe(cluster, topic):
    """The topic's only partition, as shown by `broker topic describe --json`."""
    described = run(
        [binary("broker"), "topic", "describe", topic, "--json", "--bootstrap", cluster.bootstrap], check=True
    )
    return json.loads(described.stdout)["partitions"][0]


def _repaired(cluster, topic):
    shown = _describe(cluster, topic)
    # It has no leader for a moment, when the partition returns to its preferred broker.
    return shown if len(shown["in-sync"]) == 3 and shown["leader"] is not None else None


@pytest.mark.timeout(SECONDS)
def test_a_damaged_record_is_found_and_repaired(stage, report):
    play(stage, report)
