"""Unmodified Kafka clients in Python, JavaScript, Go and Rust. Each plays the script of clients/README.md.

All play at the same time. Then librdkafka must read exactly what each has written, and the batches must have each
compression. docs/clients.md says what passes.
"""

import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest

import wire
from client_programs import BUILT, CLIENTS
from clients import read_all
from cluster import Cluster
from stage import run

TITLE = "clients in other languages, from creating a topic to deleting it"
SECONDS = 300
WITHIN = 180
PARTITIONS, RECORDS = 4, 40


def play(stage, report):
    cluster = Cluster(stage).start().wait_ready()
    present = {name: program for name, (program, tool) in CLIENTS.items() if shutil.which(tool)}
    for name in CLIENTS.keys() - present.keys():
        report.skip(f"{name}, because {CLIENTS[name][1]} is missing")
    env = {"NODE_PATH": str(BUILT / "kafkajs/node_modules")}

    def finished(name):
        return run([*present[name], cluster.bootstrap, name], within=WITHIN, env=env)

    with ThreadPoolExecutor(len(present)) as pool:
        results = dict(zip(present, pool.map(finished, present)))
    for name, done in results.items():
        for law in done.stdout.splitlines():
            report.note("seen", f"{name} {law}")
        error = done.stderr[-1500:] if done.returncode else ""
        if report.check(f"{name} comes to the end", done.returncode == 0, error):
            _look(report, cluster, name)


def _look(report, cluster, name):
    """Compares the topic with what the script sends."""
    read = read_all(cluster.bootstrap, name, PARTITIONS)
    found = sorted(line for records in read.values() for _, line in records)
    kinds = [*wire.CODECS, *([] if name == "rskafka" else ["alone", "later"])]
    expected = sorted(f"{kind} {number:030}" for kind in kinds for number in range(RECORDS))
    report.check(f"librdkafka reads all that {name} has sent", found == expected, f"{len(found)} records")
    codecs = set()
    for partition, leader in cluster.leaders(name).items():
        with wire.Connection(cluster.kafka(leader)) as connection:
            codecs.update(connection.codecs(name, partition))
    report.check(f"{name} compresses in each way", codecs == set(wire.CODECS), ", ".join(sorted(codecs)))
    topics = [topic["topic"] for topic in cluster.metadata()["topics"]]
    report.check(f"what {name} has deleted is gone", f"{name}-gone" not in topics, str(topics))


@pytest.mark.timeout(SECONDS)
def test_a_client_of_each_language_works(stage, report):
    play(stage, report)
