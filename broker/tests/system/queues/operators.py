"""Groups of all three types in the commands, the HTTP routes and the metrics."""

import json
from contextlib import closing
from functools import partial

from confluent_kafka import Consumer, ShareConsumer, TopicPartition

from job_queue.queue import WITHIN, Queue, same, soon, values
from node_metrics import Metrics
from stage import binary, run
from until import until

TOPIC = "watched"


class Operator:
    def __init__(self, cluster):
        self.cluster = cluster

    def run(self, *words):
        return run([binary("flotilla"), *words, "--bootstrap", self.cluster.bootstrap])

    def group(self, *words):
        return self.run("group", *words)

    def json(self, *words):
        done = self.group(*words, "--json")
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def metric(self, name, label="group", **labels):
        samples = Metrics(self.cluster.queue_port.values(), headers={}).samples
        wanted = (it for it in samples if it.name == f"flotilla_{name}" and labels.items() <= it.labels.items())
        return {sample.labels[label]: sample.value for sample in wanted}


def play(report, cluster):
    operator, queue = Operator(cluster), Queue(cluster, TOPIC, "shared").create()
    queue.add([f"job {number}" for number in range(10)])
    _share_group(report, operator, queue)
    _consumer_group(report, operator, Queue(cluster, TOPIC, "modern"))
    queue.send("POST", "/consumers", topic=TOPIC, consumer="old")
    wanted = {"old": ("classic", 10), "modern": ("consumer", 6), "shared": ("share", 7)}
    listed = {it["group"]: (it["group-type"], it["lag"]) for it in operator.json("list") if it["group"] in wanted}
    same(report, "`group list` has the type and the lag of each", listed, wanted)
    groups = queue.send("GET", "/groups")[1]["groups"]
    listed = {it["group"]: (it["group_type"], it["lag"]) for it in groups if it["group"] in wanted}
    same(report, "so has GET /groups", listed, wanted)
    for name, (kind, _) in wanted.items():
        types = partial(operator.metric, "group_info", "type", group=name)
        soon(report, f"a metric has the type {kind}", types, {kind: 1})
    _resets(report, operator, queue)
    _share_member(report, operator, queue)
    for name in wanted:
        operator.json("delete-offsets", name, "--topic", TOPIC, "--yes")
        printed = operator.group("describe", name).stdout
        report.check(f"`group delete-offsets` drops the topic of {name}", TOPIC not in printed, printed)
    operator.json("delete", queue.consumer, "--yes")
    report.check("a share group is deleted", "does not exist" in operator.group("describe", queue.consumer).stderr)
    Queue(cluster, TOPIC, "brief").register()
    left = [it["name"] for it in operator.json("configs", "brief")["configs"] if not it["default"]]
    same(report, "a registration without settings sets only the isolation level", left, ["share.isolation.level"])


def _share_group(report, operator, queue):
    def configs():
        return {it["name"]: it["value"] for it in operator.json("configs", "shared")["configs"] if not it["default"]}

    operator.json("alter", "shared", "-c", "share.record.lock.duration.ms=1m", "-c", "share.delivery.count.limit=3")
    operator.json("alter", "shared", "--reset", "share.delivery.count.limit")
    soon(report, "`group alter` sets and resets configs", configs, {"share.record.lock.duration.ms": "60000"})
    refused = operator.group("alter", "shared", "-c", "share.delivery.count.limit=0")
    report.check("a bad value is refused", refused.returncode == 1 and "count.limit" in refused.stderr, refused.stderr)
    operator.json("reset-offsets", "shared", "--share", "--topic", TOPIC, "--to", "1")
    leased = queue.lease(5)
    same(report, "a reset creates a share group", leased[0]["value"], "job 1")
    queue.ack(accept=leased[:1], reject=leased[1:2], release=leased[2:3])
    records = {"waiting": 5, "delayed": 0, "locked": 2, "retried": 1, "archiving": 0, "archived": 1, "dead-lettered": 0}
    records |= {"blocked": 0, "held": 0}
    (partition,) = operator.json("describe", "shared")["partitions"]
    same(report, "`group describe` counts its records", partition["records"], records)
    printed = operator.group("describe", "shared").stdout.splitlines()
    same(report, "also in its table", printed[2].split()[:-1], [TOPIC, *"0 3 10 5 2 1 1 0 0 0".split()])

    def gauges():
        names = {state: f"share_group_{state.replace('-', '_')}_records" for state in records}
        return {state: operator.metric(name).get("shared") for state, name in names.items()}

    soon(report, "and so do the metrics", gauges, records)


def _consumer_group(report, operator, group):
    settings = {"group.id": group.consumer, "group.protocol": "consumer", "enable.auto.commit": False}
    with closing(Consumer({"bootstrap.servers": operator.cluster.bootstrap, **settings})) as consumer:
        consumer.subscribe([TOPIC])
        until("the consumer has its partition", lambda: [consumer.poll(0.1), consumer.assignment()][1], WITHIN)
        consumer.commit(offsets=[TopicPartition(TOPIC, 0, 4)], asynchronous=False)
        for where, described in (("`group describe`", operator.json("describe", "modern")), ("HTTP", group.group())):
            readers = [(it["member"], it["lag"]) for it in described["partitions"]]
            (member,) = described["members"]
            same(report, f"{where} has the member of a KIP-848 group", readers, [(member["member"], 6)])
        for name, value in (("lag", 6), ("members", 1)):
            series = partial(operator.metric, f"consumer_group_{name}", group="modern")
            soon(report, f"a metric has its {name}", series, {"modern": value})
        _is_protected(report, operator, group)
        read = group.send("GET", f"/topics/{TOPIC}/messages?consumer=modern&ack=0:9")
        same(report, "a reader over HTTP cannot move it", read[0], 409)


def _resets(report, operator, queue):
    queue.send("POST", "/groups/modern/offsets", to="2")
    same(report, "an empty KIP-848 group is reset", operator.json("describe", "modern")["lag"], 8)
    operator.json("reset-offsets", "shared", "--shift-by", "5", "--execute")
    same(report, "the command resets a share group", values(queue.lease(10)), ["job 8", "job 9"])
    queue.send("POST", "/groups/shared/offsets", to="earliest")
    same(report, "and so does HTTP, which ends the locks", queue.records(), {"waiting": 10})


def _share_member(report, operator, queue):
    consumer = ShareConsumer({"bootstrap.servers": operator.cluster.bootstrap, "group.id": queue.consumer})
    with closing(consumer):
        consumer.subscribe([TOPIC])
        until("a Kafka client gets jobs of the same group", lambda: len(consumer.poll(0.2)), WITHIN)
        described = operator.json("describe", "shared")
        (member,) = described["members"]
        same(report, "a share group shows its member", described["partitions"][0]["members"], [member["member"]])
        soon(report, "a metric counts it", lambda: operator.metric("share_group_members").get("shared"), 1)
        _is_protected(report, operator, queue)
    until("the member has left", lambda: not queue.group()["members"], WITHIN)


def _is_protected(report, operator, group):
    commands = ("reset-offsets --to earliest", "delete --yes", f"delete-offsets --topic {TOPIC} --yes")
    errors = [operator.group(*command.split(), group.consumer).stderr for command in commands]
    report.check("no command resets or deletes it while it runs", all("members" in it for it in errors), str(errors))
    path = f"/groups/{group.consumer}"
    statuses = [group.send("POST", f"{path}/offsets", to="earliest")[0], group.send("DELETE", path)[0]]
    same(report, "nor does HTTP", statuses, [409, 409])
