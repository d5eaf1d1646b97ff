"""One script for each client library: commits, aborts, fencing, a timeout, and offsets in transactions."""

import re
from contextlib import closing

from confluent_kafka import TopicPartition

import compacted
from clients import consumer
from cluster import Cluster
from report import Report
from transactions import raw

from . import views
from .programs import V2, Program

PARTITIONS = 3
LONG_MS, SHORT_MS = 600_000, 10_000
ROUNDS, RECORDS = 12, 40
# How the libraries say that a producer has lost its epoch, or its transaction.
FENCED = r"(?i)fenced|old epoch|invalid_?producer_?epoch"
TIMED_OUT = rf"{FENCED}|invalid_?txn_?state"


def play(report: Report, cluster: Cluster, program: Program) -> None:
    topic = views.create(cluster, program.label, PARTITIONS)
    _commit_and_abort(report, cluster, program, topic)
    slow = views.create(cluster, f"{topic}-slow")
    program.do("init", "slow", slow, SHORT_MS)
    program.do("begin", "slow")
    program.do("send", "slow", slow, 1, "late")
    _fence(report, cluster, program)
    _back_to_back(report, cluster, program)
    _copy(report, cluster, program)

    raw.wait_state(cluster, slow, "CompleteAbort")
    refusal = program.refusal(("commit", "slow"))
    report.check(f"{program.name} cannot commit after its timeout", re.search(TIMED_OUT, refusal), refusal[-200:])
    seen = [views.values(cluster, slow, level) for level in ("read_committed", "read_uncommitted")]
    report.check(f"{program.name}: the timeout has aborted the record", seen == [[], ["late"]], str(seen))
    if program.name in ("franz-go", "kafka-python"):
        guess = program.do("guess")
        release = re.fullmatch(r"(?:between |(?:unknown custom version )?at least )?v?(\d+)\..*", guess)
        report.check(f"{program.name} guesses Kafka 3.0 or later", release and int(release[1]) >= 3, guess)


def _commit_and_abort(report: Report, cluster: Cluster, program: Program, topic: str) -> None:
    program.do("init", "first", topic, LONG_MS)
    program.do("begin", "first")
    program.do("send", "first", topic, PARTITIONS, "a", "b")
    problems = views.differs(cluster, topic, []) + views.differs(cluster, topic, ["a", "b"] * 3, "read_uncommitted")
    report.check_none(f"{program.name}: only read_uncommitted shows an open transaction", problems)
    program.do("commit", "first")
    for value, outcome in (("aborted", "abort"), ("c", "commit")):
        program.do("begin", "first")
        program.do("send", "first", topic, PARTITIONS, value)
        program.do(outcome, "first")
    raw.wait_state(cluster, topic, "CompleteCommit")
    problems = views.differs(cluster, topic, ["a", "b", "c"] * 3)
    problems += views.differs(cluster, topic, ["a", "b", "aborted", "c"] * 3, "read_uncommitted")
    report.check_none(f"{program.name} commits and aborts in {PARTITIONS} partitions", problems)
    epoch, is_v2 = raw.describe(cluster, topic)["ProducerEpoch"], program.name in V2
    law = "gets a new epoch with each transaction" if is_v2 else "keeps its epoch"
    report.check(f"{program.name} {law}", epoch == (3 if is_v2 else 0), f"epoch {epoch}")


def _fence(report: Report, cluster: Cluster, program: Program) -> None:
    topic = views.create(cluster, f"{program.label}-fenced")
    for name in ("old", "new"):
        program.do("init", name, topic, LONG_MS)
        program.do("begin", name)
        program.do("send", name, topic, 1, name)
    refusal = program.refusal(("send", "old", topic, 1, "zombie"), ("commit", "old"))
    report.check(f"{program.name} is fenced by a new instance", re.search(FENCED, refusal), refusal[-200:])
    program.do("commit", "new")
    raw.wait_state(cluster, topic, "CompleteCommit")
    problems = views.differs(cluster, topic, ["new"]) + views.differs(
        cluster, topic, ["old", "new"], "read_uncommitted"
    )
    report.check_none(f"{program.name}: only the new instance has committed", problems)


def _back_to_back(report: Report, cluster: Cluster, program: Program) -> None:
    topic, expected = views.create(cluster, f"{program.label}-rounds", PARTITIONS), []
    program.do("init", "busy", topic, LONG_MS)
    for number in range(ROUNDS):
        values, is_kept = [f"{number}.{it}".ljust(50, "-") for it in range(RECORDS)], number % 3 != 1
        program.do("begin", "busy")
        program.do("send", "busy", topic, PARTITIONS, *values)
        program.do("commit" if is_kept else "abort", "busy")
        expected += values * is_kept
    raw.wait_state(cluster, topic, "CompleteCommit")
    law = f"{program.name} runs {ROUNDS} transactions of many batches back to back"
    report.check_none(law, views.differs(cluster, topic, expected * PARTITIONS))
    read = program.do("read", topic, expected[-1]).split()
    report.check_none(f"{program.name} reads only the committed ones", compacted.difference(read, expected))


def _copy(report: Report, cluster: Cluster, program: Program) -> None:
    source, target = (views.create(cluster, f"{program.label}-{end}") for end in ("from", "to"))
    group, values = f"{program.label}-copy", [str(number) for number in range(6)]
    compacted.write(cluster.bootstrap, source, [compacted.Record(None, value, 0) for value in values])
    offsets = []
    for outcome in ("commit", "abort", "commit"):
        program.do("copy", group, source, target, 3, outcome)
        # A `read_committed` consumer asks for stable offsets, and so waits for the marker.
        with closing(consumer(cluster.bootstrap, {"group.id": group})) as reader:
            offsets += [it.offset for it in reader.committed([TopicPartition(source, 0)], raw.WITHIN)]
    report.check(f"{program.name}: offsets commit and abort with their transaction", offsets == [3, 3, 6], str(offsets))
    raw.wait_state(cluster, group, "CompleteCommit")
    report.check_none(f"{program.name} copies each record once", views.differs(cluster, target, values))
