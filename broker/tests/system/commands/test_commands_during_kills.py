"""The commands that test a cluster: `broker verify` while brokers are killed, and `broker bench`.

`broker produce` and `broker consume` must also continue while a broker is killed, and the members of a group must share
its topic.
"""

import json
import signal
import subprocess

import pytest

from cluster import NOT_YET, Cluster
from stage import binary, run
from until import until

TITLE = "broker verify, bench, produce and consume, while brokers are killed"
SECONDS = 300
KILLS = 3
LINES = 200_000


def play(stage, report):
    cluster = Cluster(stage).start().wait_ready()
    at = ("--bootstrap", cluster.bootstrap)
    _verify(stage, report, cluster, at)
    _lines(stage, report, cluster, at)
    _group(stage, report, cluster, at)

    measured = run([binary("broker"), "bench", "--seconds", "2", "--partitions", "2", "--json", *at], within=60)
    report.check("`broker bench` measures", measured.returncode == 0, measured.stderr[-300:])
    figures = json.loads(measured.stdout)
    report.check(
        "it reports records, and latencies in ascending order",
        figures["records"] > 0
        and 0 < figures["latency-ms"]["p50"] <= figures["latency-ms"]["p99.9"] <= figures["longest-latency-ms"],
        measured.stdout,
    )
    listed = run([binary("broker"), "topic", "list", *at]).stdout
    report.check("both tests delete their topics", "bench-" not in listed and "verify-" not in listed, listed)


def _verify(stage, report, cluster, at):
    """Kills each broker in turn. Then Ctrl-C ends the test."""
    cluster.create_topic("watched", 6)
    verify = stage.process("verify", [binary("broker"), "verify", "--topic", "watched", "--json", *at]).start()
    until("`broker verify` sends", lambda: "You can now kill brokers" in verify.log_since(), 60)
    for node, broker in list(cluster.brokers.items())[:KILLS]:
        sent = _end(cluster, "watched")
        until("records arrive", lambda sent=sent: _end(cluster, "watched") > sent, 60, ignoring=NOT_YET)
        broker.kill()
        until(
            f"records arrive in every partition without broker {node}",
            lambda node=node: node not in cluster.wait_led("watched", 6).values(),
            60,
            ignoring=NOT_YET,
        )
        broker.start()
        until(
            f"broker {node} is back",
            lambda node=node: len(cluster.leaders("watched", via=cluster.kafka(node))) == 6,
            60,
            ignoring=NOT_YET,
        )
    verify.signal(signal.SIGINT)
    status = verify.child.wait(60)
    result = json.loads(verify.log_since().splitlines()[-1])
    faults = {name: result[name] for name in ("lost", "duplicated", "reordered", "problems")}
    report.check(
        f"`broker verify` finds no fault while {KILLS} brokers are killed",
        status == 0 and result["sound"] and not any(faults.values()),
        f"exit status {status}, {result}",
    )
    report.check(
        "it has read all that was acknowledged", 0 < result["acknowledged"] <= result["read"], str(result)
    )


def _end(cluster, topic):
    """The number of records in a topic."""
    offsets = run(
        ["kcat", "-b", cluster.bootstrap, "-Q", *(word for part in range(6) for word in ("-t", f"{topic}:{part}:-1"))],
        check=True,
    ).stdout
    return sum(int(line.rsplit(" ", 1)[1]) for line in offsets.splitlines())


def _lines(stage, report, cluster, at):
    """A text passes through `produce` and `consume` whole and in order, though its leader is killed meanwhile."""
    cluster.create_topic("piped", 1)
    leader = cluster.wait_led("piped", 1)[0]
    sent, received = stage.dir / "sent.txt", stage.dir / "received.txt"
    sent.write_text("".join(f"line {number}\n" for number in range(LINES)), encoding="utf-8")
    with open(received, "wb") as into:
        consume = subprocess.Popen(
            [binary("broker"), "consume", "piped", "--from-beginning", "--follow", "--count", str(LINES), *at], stdout=into
        )
    produce = stage.process("produce", [binary("broker"), "produce", "piped", *at], stdin=subprocess.PIPE).start()
    text = sent.read_bytes()
    half = len(text) // 2
    produce.child.stdin.write(text[:half])
    produce.child.stdin.flush()
    until("the consumer prints lines", lambda: received.stat().st_size > 0, 60)
    cluster.brokers[leader].kill()
    produce.child.stdin.write(text[half:])
    produce.child.stdin.close()
    status = produce.child.wait(60), consume.wait(60)
    report.check("`broker produce` and `broker consume` end with 0", status == (0, 0), str(status))
    report.check(
        "`broker consume` prints what `broker produce` has sent, though the leader is killed",
        received.read_bytes() == text,
        f"{received.stat().st_size} of {len(text)} bytes",
    )
    cluster.brokers[leader].start()

    group = [binary("broker"), "consume", "piped", "--group", "readers", *at]
    first, rest = run([*group, "--count", "10"]), run(group)
    report.check(
        "a group continues where it has stopped",
        (first.stdout + rest.stdout).encode() == text,
        f"{len(first.stdout)} + {len(rest.stdout)} bytes {first.stderr} {rest.stderr}",
    )


def _group(stage, report, cluster, at):
    """Two consumers share a topic, one of them leaves, and the other one continues in its place."""
    cluster.create_topic("shared", 4)
    command = [binary("broker"), "consume", "shared", "--group", "pair", "--follow", *at]
    first, second = (stage.process(f"consume-{number}", command) for number in (1, 2))

    def members():
        described = json.loads(run([binary("broker"), "group", "describe", "pair", "--json", *at], check=True).stdout)
        return len(described["members"]) if described["state"] == "Stable" else -1

    def printed(*consumers):
        return sorted(word for consumer in consumers for word in consumer.log_since().splitlines() if word[0] == "n")

    def produce(prefix):
        words = [f"n{prefix}{partition}" for partition in range(4)]
        for partition, word in enumerate(words):
            run([binary("broker"), "produce", "shared", word, "--partition", partition, *at], check=True)
        return words

    first.start()
    until("the first consumer is a member", lambda: members() == 1, 60, ignoring=NOT_YET)
    second.start()
    until("both consumers are members", lambda: members() == 2, 60, ignoring=NOT_YET)
    sent = produce("a")
    until("both have printed all records", lambda: len(printed(first, second)) >= 4, 60)
    report.check(
        "two consumers of a group share the partitions",
        printed(first, second) == sent and len(printed(first)) == 2,
        f"{printed(first)} and {printed(second)}",
    )
    first.signal(signal.SIGINT)
    status = first.child.wait(60)
    until("one member is left", lambda: members() == 1, 60, ignoring=NOT_YET)
    sent += produce("b")
    until("the other one has printed all new records", lambda: len(printed(first, second)) >= 8, 60)
    second.signal(signal.SIGINT)
    report.check(
        "when one leaves with Ctrl-C, the other one reads on, and no record is printed twice",
        printed(first, second) == sent and status == second.child.wait(60) == 0,
        f"exit status {status}, {printed(first)} and {printed(second)}",
    )


@pytest.mark.timeout(SECONDS)
def test_verify_bench_produce_and_consume_survive_killed_brokers(stage, report):
    play(stage, report)
