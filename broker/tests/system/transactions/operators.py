"""What operators do: `broker transaction`, metrics, `kafka-transactions.sh`, and ACLs."""

import json
import logging
import re
import shutil
import subprocess
import time
from functools import partial

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka import Producer as Librdkafka

import compacted
from cluster import NOT_YET, Cluster
from jars import short_lived
from node_metrics import Metrics
from report import Report
from stage import Stage, binary, run
from system.differential.cases.requests import delete_records
from transactions import raw
from transactions.raw import WITHIN, Producer, unkeyed
from until import until

from . import views


def own_commands(report: Report, cluster: Cluster) -> None:
    """It needs a cluster that has had no transaction."""

    def shown(*words: str) -> object:
        return json.loads(cluster.broker("transaction", *words, "--json"))

    def check_metrics(when: str, **expected: int) -> None:
        def agree() -> bool:
            page = Metrics(cluster.queue_port.values())
            if (found := {name: page.sum(name) for name in expected}) != expected:
                raise ValueError(found)
            return True

        report.check(
            f"the metrics {when}", until(f"the metrics are {expected}", agree, 30, 0.2, NOT_YET), str(expected)
        )

    report.check("`broker transaction list` is empty at first", shown("list") == [])
    topic, begin = views.create(cluster, "operated"), time.time() * 1000
    idle, stuck = (Producer(cluster, name, topic) for name in ("idle", "stuck"))
    stuck.write(unkeyed("one", "two"))
    compacted.write(cluster.bootstrap, topic, [compacted.Record(None, "plain", 0)])
    cluster.wait_led(raw.STATE, raw.STATE_PARTITIONS)
    check_metrics("show an open transaction", transactional_ids=2, open_transactions=1, last_stable_offset_lag=3)
    rows = [
        {"transactional-id": producer.name, "producer-id": producer.id, "state": state}
        for producer, state in ((idle, "Empty"), (stuck, "Ongoing"))
    ]
    listed = [shown("list"), shown("list", "--open")]
    report.check("it lists all ids, or the open ones", listed == [rows, rows[1:]], str(listed))
    described = shown("describe", "stuck")
    is_timed = begin - 1 <= described.pop("start-time-ms") <= time.time() * 1000
    details = {"producer-epoch": 0, "timeout-ms": 600_000, "partitions": [{"topic": topic, "partition": 0}]}
    report.check("`broker transaction describe` shows it", is_timed and described == rows[1] | details, str(described))
    text = cluster.broker("transaction", "list") + cluster.broker("transaction", "describe", "stuck")
    is_readable = re.search(rf"(?ms)^stuck +{stuck.id} +Ongoing$.*stuck: Ongoing$.*^{topic} +0$", text)
    report.check("both print text without --json", is_readable, "" if is_readable else text)

    report.check("`broker transaction abort` ends it", shown("abort", "stuck")["aborted"] is True)
    report.check_none("readers go on at once, without its records", views.differs(cluster, topic, ["plain"]))
    for what, action in (("write", partial(stuck.write, unkeyed("three"))), ("commit", partial(stuck.end, True))):
        try:
            action()
            refusal = ""
        except raw.Refused as error:
            refusal = str(error).partition(":")[0]
        report.check(f"its producer cannot {what}", refusal in ("INVALID_PRODUCER_EPOCH", "PRODUCER_FENCED"), refusal)
    check_metrics("show the abort", open_transactions=0, last_stable_offset_lag=0, aborted_transactions=3)
    compacted.call(cluster, raw.leader(cluster, topic), "DeleteRecords", 2, **delete_records(topic, -1))
    check_metrics("forget it with its marker", aborted_transactions=0)
    for verb, name, why in (("abort", "idle", "no open transaction"), ("describe", "nope", "does not exist")):
        done = run([binary("broker"), "transaction", verb, name, "--bootstrap", cluster.bootstrap])
        report.check(
            f"`{verb} {name}` fails, and says why",
            done.returncode == 1 and why in done.stderr,
            done.stderr.partition("\n")[0],
        )


def _tool(bootstrap: str, tools: str, *words: object) -> list[dict[str, str]]:
    """Runs kafka-transactions.sh, and returns the rows of its table."""
    command = short_lived(tools, "org.apache.kafka.tools.TransactionsCommand", "--bootstrap-server", bootstrap, *words)
    rows = [[cell.strip() for cell in line.split("\t")] for line in run(command, 90, check=True).stdout.splitlines()]
    return [dict(zip(rows[0], row, strict=True)) for row in rows[1:]]


def kafkas_tool(report: Report, cluster: Cluster, tools: str) -> None:
    tool, topic = partial(_tool, cluster.bootstrap, tools), views.create(cluster, "by-tool")
    producer = Producer(cluster, topic, topic)
    producer.write(unkeyed("kept"))
    producer.finish(True)
    (first,) = producer.write(unkeyed("open"))
    listed = [row for row in tool("list") if row["TransactionalId"] == topic]
    is_right = [(row["ProducerId"], row["TransactionState"]) for row in listed] == [(str(producer.id), "Ongoing")]
    report.check("kafka-transactions.sh lists an open transaction", is_right, str(listed))
    (row,) = tool("describe", "--transactional-id", topic)
    found = [row[column] for column in ("ProducerEpoch", "TransactionTimeoutMs", "TopicPartitions")]
    report.check("it describes it", found == [str(producer.epoch), "600000", f"{topic}-0"], str(row))
    (row,) = tool("describe-producers", "--topic", topic, "--partition", 0)
    report.check("it says where it starts", row["CurrentTransactionStartOffset"] == str(first), str(row))
    hanging = tool("find-hanging", "--topic", topic, "--max-transaction-timeout", 0)
    report.check_none("it does not take it for a hanging one", [str(row) for row in hanging])


def hanging(stage: Stage, report: Report, tools: str) -> None:
    """The coordinator goes on with a copy that has missed a transaction, and so never ends it."""
    cluster = Cluster(stage, managers=(104,), brokers=(4, 5, 6, 7)).start().wait_ready()
    name = topic = "hanging"
    raw.coordinator(cluster, name)
    (state,) = compacted.call(cluster, 4, "Metadata", 9, Topics=[{"Name": raw.STATE}])["Topics"]
    copies = {it["PartitionIndex"]: it["ReplicaNodes"] for it in state["Partitions"]}
    *lost, behind = copies[raw.state_partition(name)]
    (apart,) = set(cluster.brokers) - {behind, *lost}
    compacted.create(cluster.bootstrap, topic, [apart], {})
    producer = Producer(cluster, name, topic)
    cluster.wait_no_problems("before the transaction")
    cluster.brokers[behind].terminate(WITHIN)
    producer.write(unkeyed("hanging"))
    compacted.write(cluster.kafka(apart), topic, [compacted.Record(None, "plain", 0)])
    for node in (*lost, apart):
        cluster.brokers[node].kill()
    for node in lost:
        shutil.rmtree(cluster.data(node))
        del cluster.brokers[node]
    said = ""
    for node in (behind, apart):
        recover = ["log", "recover", cluster.data(node), "--lost", ",".join(map(str, lost)), "--yes"]
        said += run([binary("broker"), *recover], check=True).stdout
        cluster.brokers[node].start()
    report.check(
        "`log recover` warns that transactions can hang", "find-hanging" in said, said.strip().splitlines()[-1]
    )
    cluster.wait_ready()

    tool = partial(_tool, cluster.bootstrap, tools)
    report.check_none(
        "a transaction that its coordinator has lost holds readers back", views.differs(cluster, topic, [])
    )
    rows = tool("find-hanging", "--broker-id", apart, "--max-transaction-timeout", 0)
    found = [[row[column] for column in ("Topic", "Partition", "ProducerId", "StartOffset")] for row in rows]
    report.check("kafka-transactions.sh finds it", found == [[topic, "0", str(producer.id), "0"]], str(rows))
    tool("abort", "--topic", topic, "--partition", 0, "--start-offset", 0)
    report.check_none("and aborts it", views.differs(cluster, topic, ["plain"]))
    for process in cluster.nodes.values():
        process.kill()


def rights(report: Report, cluster: Cluster) -> None:
    """From now on, the clients of this cluster must log in."""
    topic, secret = views.create(cluster, "guarded"), cluster.stage.dir / "password"
    secret.write_text("only for this test")
    for user in ("root", "ann"):
        cluster.broker("user", "create", user, "--new-password-file", secret)
    cluster.broker("acl", "allow", "ann", "write", "--topic", topic, "--transactional-id", "ann-*")
    cluster.broker("acl", "deny", "ann", "write", "--transactional-id", "ann-denied")
    for words in (("superuser", "root"), ("access", "on")):
        assert (done := cluster.manager(*words)).returncode == 0, done.stderr

    def broker(*words: str, user: str | None = "ann", via: int = 1) -> subprocess.CompletedProcess:
        login = ["--user", user, "--password-file", secret] if user else []
        return run([binary("broker"), *words, "--bootstrap", cluster.kafka(via), *login])

    for node in cluster.brokers:
        until("a login is needed", lambda via=node: broker("topic", "list", user=None, via=via).returncode, WITHIN)

    quiet = logging.Logger("quiet", logging.CRITICAL + 1)

    def error(transactional_id: str, target: str = topic) -> int | None:
        login = {"sasl.mechanism": "SCRAM-SHA-256", "sasl.username": "ann", "sasl.password": secret.read_text()}
        config = {"security.protocol": "sasl_plaintext", "transactional.id": transactional_id, "logger": quiet}
        producer = Librdkafka({"bootstrap.servers": cluster.bootstrap, **config, **login})
        try:
            producer.init_transactions(WITHIN)
            producer.begin_transaction()
            producer.produce(target, transactional_id, partition=0)
            producer.commit_transaction(WITHIN)
        except KafkaException as refusal:
            return refusal.args[0].code()
        return None

    report.check("a user with Write on a prefix of transactional ids commits", error("ann-1") is None)
    for name, why in (("bob-1", "another transactional id"), ("ann-denied", "a denied one")):
        code = error(name)
        report.check(f"{why} is refused", code == KafkaError.TRANSACTIONAL_ID_AUTHORIZATION_FAILED, str(code))
    seen = {user: broker("transaction", "list", "--json", user=user).stdout for user in ("ann", "root")}
    is_filtered = all('"ann-1"' in text and ('"gateway"' in text) == (user == "root") for user, text in seen.items())
    report.check("`broker transaction list` shows the user only its own ids", is_filtered, seen["ann"].strip()[:300])
    for verb in ("describe", "abort"):
        done = broker("transaction", verb, "gateway")
        is_refused = done.returncode == 1 and "is not authorized for transactional id" in done.stderr
        report.check(f"it may not {verb} another one", is_refused, done.stderr.partition("\n")[0])
