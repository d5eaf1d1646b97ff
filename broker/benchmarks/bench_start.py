"""What a broker costs a test: one node from an empty directory to a group's first record, beside Apache Kafka."""

import resource
import socket
import statistics
import time
from collections.abc import Callable
from functools import partial

from confluent_kafka import Consumer, Producer

import kafka_nodes
from paired.side import Servers
from stage import Process, Stage, binary, run
from until import until

WITHIN = 300
# The usual settings for tests, which spare Kafka 49 partitions and a wait of three seconds.
KAFKA_SETTINGS = """\
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
group.initial.rebalance.delay.ms=0
"""


def start_flotilla(stage: Stage, port: int) -> Process:
    argv = [binary("flotilla"), "serve", "--ephemeral", "--kafka", port]
    return stage.process("flotilla", argv, env={"TMPDIR": str(stage.dir)}).start()


def start_with_data(program: str, stage: Stage, port: int) -> Process:
    ports = [f"--{flag}={stage.port()}" for flag in ("http", "listen", "manager-listen", "manager-http")]
    return stage.process("flotilla", [program, "serve", "--data", stage.dir / "data", "--kafka", port, *ports]).start()


def start_kafka(stage: Stage, port: int) -> Process:
    controller = stage.port()
    settings = kafka_nodes.SETTINGS.format(
        node=1,
        voters=f"1@127.0.0.1:{controller}",
        host="127.0.0.1",
        port=port,
        controller=controller,
        data=stage.dir / "data",
    )
    file = stage.dir / "kafka.properties"
    file.write_text(settings + KAFKA_SETTINGS)

    java = [*kafka_nodes.JAVA, "-cp", f"{kafka_nodes.install()}/*"]
    run([*java, "kafka.tools.StorageTool", "format", "-t", kafka_nodes.CLUSTER, "-c", file], WITHIN, check=True)
    return stage.process("kafka", [*java, "kafka.Kafka", file]).start()


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def exchange_record(bootstrap: str) -> None:
    producer = Producer({"bootstrap.servers": bootstrap})
    producer.produce("first", "record")
    assert producer.flush(WITHIN) == 0

    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "first", "auto.offset.reset": "earliest"})
    consumer.subscribe(["first"])
    record = consumer.poll(WITHIN)
    assert record is not None
    assert record.value() == b"record"
    consumer.close()


def cpu_of_ended_children() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def one_start(start: Callable[[Stage, int], Process], idle_seconds: float) -> tuple[float, float]:
    """Returns the CPU seconds up to the first record, and the resident MiB after the idle time."""
    with Stage("bench-start") as stage:
        port = stage.port()
        before = cpu_of_ended_children()
        node = start(stage, port)
        formatting = cpu_of_ended_children() - before

        until("the node listens", lambda: is_listening(port), WITHIN)
        exchange_record(f"127.0.0.1:{port}")
        cpu = formatting + Servers(node.name, stage).cpu_seconds()

        time.sleep(idle_seconds)
        return cpu, node.status("VmRSS") / 1024


def spread(values: tuple[float, ...]) -> str:
    return f"{statistics.median(values):.3g} [{min(values):.3g}, {max(values):.3g}]"


def measure(rounds: int, idle_seconds: float, baseline: str | None) -> str:
    # A download or a build must not count as a part of the first start.
    kafka_nodes.install()
    binary("flotilla")

    systems = {"Flotilla": start_flotilla, "Kafka": start_kafka}
    if baseline:
        # An earlier program may lack --ephemeral, which has a smaller journal. So both programs also start without it.
        systems["Flotilla with --data"] = partial(start_with_data, binary("flotilla"))
        systems["baseline with --data"] = partial(start_with_data, f"{baseline}/flotilla")

    results = [{name: one_start(start, idle_seconds) for name, start in systems.items()} for _ in range(rounds)]

    rows = [f"| | CPU seconds until the first record | MiB after {idle_seconds:g} idle seconds |", "|---|---|---|"]
    for name in systems:
        cpu, memory = zip(*(result[name] for result in results), strict=True)
        rows.append(f"| {name} | {spread(cpu)} | {spread(memory)} |")
    return "\n".join(rows)
