"""Kills a node at a random moment, again and again, while a producer sends records.

`E2E_KILLS=200` kills that many, `E2E_SEED=N` repeats the choices of a run.
"""

import os
import random
import time

import pytest

import text
import verify
from clients import PythonProducer, read_all
from cluster import NOT_YET, Cluster
from stage import binary, run
from until import until

TITLE = "nodes killed at random moments"
KILLS = int(os.environ.get("E2E_KILLS", "20"))
SECONDS = 120 + 5 * KILLS
TOPIC, PARTITIONS = "lines", 6
LINES_PER_SECOND = 3_000
# The longest time from the return of a node to the next kill. Often it has not caught up by then.
PAUSE = 0.5


def play(stage, report):
    seed = int(os.environ.get("E2E_SEED", random.randrange(2**32)))
    print(f"E2E_SEED={seed}", flush=True)
    chance = random.Random(seed)
    cluster = Cluster(stage).start().wait_ready()
    cluster.create_topic(TOPIC, PARTITIONS)
    cluster.wait_led(TOPIC, PARTITIONS)
    lines = text.numbered("client", SECONDS * LINES_PER_SECOND)
    client = PythonProducer(cluster.bootstrap, TOPIC, lines, LINES_PER_SECOND)
    client.start()
    for _ in range(KILLS):
        time.sleep(chance.uniform(0, PAUSE))
        node = chance.choice(sorted(cluster.nodes))
        cluster.nodes[node].kill()
        time.sleep(chance.uniform(0, PAUSE / 2))
        cluster.nodes[node].start()
    client.stop()
    client.finish(within=200)

    stopped = [node for node, process in cluster.nodes.items() if not process.alive]
    report.check(f"all nodes run after {KILLS} kills", not stopped, f"{stopped} stopped")
    report.check("the producer got an answer for each line", not client.failed, str(client.failed[:3]))
    until("every partition has a leader", lambda: cluster.wait_led(TOPIC, PARTITIONS), 60, ignoring=NOT_YET)
    read = read_all(cluster.bootstrap, TOPIC, PARTITIONS)
    acknowledged = [(ack.partition, ack.offset, ack.line) for ack in client.acknowledged]
    report.check_none(
        f"each of {len(acknowledged)} acknowledged lines is there once", verify.problems(read, acknowledged, sent=lines)
    )
    for partition in range(PARTITIONS):
        cluster.wait_same_logs(TOPIC, partition)
    for node in cluster.nodes:
        found = run([binary("broker"), "log", "verify", cluster.data(node)])
        report.check(f"the files of node {node} are sound", found.returncode == 0, (found.stdout + found.stderr).strip())


@pytest.mark.timeout(SECONDS)
def test_nodes_recover_from_kills_at_random_moments(stage, report):
    play(stage, report)
