"""`broker/client` from outside: the commands work against Apache Kafka, and the gateway keeps its connections."""

import json
import shutil
from pathlib import Path

import pytest
from confluent_kafka import Producer

from cluster import NOT_YET, Cluster
from job_queue.queue import Queue
from kafka_nodes import KafkaNodes
from report import Report
from stage import Stage, binary, run
from until import until

# Several times what one Fetch returns of a partition, so that Kafka cuts batches at the limit.
RECORDS, RECORD_BYTES = 400, 10_000
JOBS = 200


@pytest.mark.long
@pytest.mark.timeout(900)
def test_the_commands_work_against_apache_kafka(stage, report):
    _gateway(stage, report)
    stage.kill_all()
    if shutil.which("java") and shutil.which("mvn"):
        _commands(KafkaNodes(stage, "group.initial.rebalance.delay.ms=0\n").bootstrap, report)
    else:
        report.skip("java or mvn is missing")


def _gateway(stage: Stage, report: Report) -> None:
    cluster = Cluster(stage, over_http=True).start().wait_ready()
    queue = Queue(cluster, "jobs").create(3)
    queue.register()

    def work() -> int:
        for job in range(JOBS):
            queue.add([str(job)])
        return sum(queue.ack(accept=queue.lease(1)) == (200, ["done"]) for _ in range(JOBS))

    work()
    before = _connections_to(set(cluster.kafka_port.values()))
    done = work()
    opened = _connections_to(set(cluster.kafka_port.values())) - before
    report.check(f"{JOBS} jobs are added, leased and accepted", done == JOBS, str(done))

    # Five seconds after its start, and then once a minute, each broker connects to another's advertised address.
    reused = bool(before) and len(opened) <= len(cluster.kafka_port)
    report.check("the gateway reuses its connections to the Kafka ports", reused, f"{len(opened)} are new")


def _connections_to(ports: set[int]) -> set[tuple[str, str]]:
    """Both ends of each connection to these ports, also of closed ones in TIME_WAIT."""
    ends = [tuple(line.split()[1:3]) for line in Path("/proc/net/tcp").read_text(encoding="ascii").splitlines()[1:]]
    return {(here, there) for here, there in ends if int(there.split(":")[1], 16) in ports}


def _commands(bootstrap: str, report: Report) -> None:
    def flotilla(*words: str) -> str:
        return str(run([binary("flotilla"), *words, "--bootstrap", bootstrap], within=120, check=True).stdout)

    def lag() -> int:
        return int(json.loads(flotilla("group", "describe", "readers", "--json"))["lag"])

    create = ("topic", "create", "lines", "--partitions", "3", "--replicas", "3")
    until("Kafka takes a topic", lambda: flotilla(*create) or True, 300, every=1, ignoring=NOT_YET)
    flotilla("produce", "lines", "hello")
    values = [f"{number:0{RECORD_BYTES}}" for number in range(RECORDS)]
    producer = Producer({"bootstrap.servers": bootstrap, "batch.size": 300_000, "log_level": 0})
    for value in values:
        producer.produce("lines", value, partition=0)
    report.require("another client has written large batches", producer.flush(120) == 0)

    expected = sorted(["hello", *values])
    report.check("`consume` reads all", sorted(flotilla("consume", "lines", "--from-beginning").split()) == expected)
    read = flotilla("consume", "lines", "--group", "readers", "--from-beginning").split()
    report.check("so does a member of a group, which then has no lag", (sorted(read), lag()) == (expected, 0))
    flotilla("group", "reset-offsets", "readers", "--to", "earliest", "--execute")
    report.check("`group reset-offsets` takes it back", lag() == len(expected), str(lag()))
    report.check("`group list` names it", "readers" in flotilla("group", "list"))
    flotilla("topic", "alter", "lines", "--config", "retention.ms=7200000")
    describe = ("topic", "describe", "lines", "--json")
    until("`topic describe` shows a new config", lambda: "7200000" in flotilla(*describe), 60)
    flotilla("group", "delete", "readers")
    flotilla("topic", "delete", "lines")
    until("`topic list` no longer names a deleted topic", lambda: "lines" not in flotilla("topic", "list"), 60)
