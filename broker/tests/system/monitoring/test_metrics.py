"""An operator's Prometheus scrapes all nodes while records are sent and read, and a broker and two managers die.

An independent parser reads the pages. They must say what has happened, and must not grow with the number of partitions.
A single node then has more topics than get a series, and requires a login. All nodes log JSON.
"""

import base64
import json
import os
import resource
import ssl
import time
import urllib.request
from contextlib import closing

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, KafkaException, Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

import text
import wire
from clients import PythonProducer
from cluster import NOT_YET, Cluster
from node_metrics import MARKUP, Metrics
from stage import binary, http_get, run
from until import until

TITLE = "GET /metrics and /healthz of all nodes, while nodes die; bounds of the series; JSON logs"
SECONDS = 420
TOPIC = "monitored"
PARTITIONS = 6
LINES = 100
MOST_TOPICS, SHARED_TOPICS = 1_000, 510


def play(stage, report):
    cluster = Cluster(stage, over_http=True)
    for process in cluster.nodes.values():
        process.argv += ["--log-format", "json"]
    started = time.time()
    cluster.start().wait_ready()

    def brokers():
        return Metrics(cluster.queue_port[node] for node, process in cluster.brokers.items() if process.alive)

    def managers():
        return Metrics(cluster.http_port[node] for node, process in cluster.managers.items() if process.alive)

    before = brokers().fixed_series()
    cluster.create_topic(TOPIC, PARTITIONS)
    cluster.wait_led(TOPIC, PARTITIONS)
    client = PythonProducer(cluster.bootstrap, TOPIC, text.numbered("monitored", LINES), 1_000)
    client.start()
    client.finish(within=30)
    consume = ["consume", TOPIC, "--group", "readers", "--count", LINES, "--bootstrap", cluster.bootstrap]
    run([binary("broker"), *consume], check=True)

    page = brokers()
    report.check(f"{LINES} records were produced", page.sum("produced_records_total") == LINES)
    report.check("and fetched", page.sum("fetched_records_total") >= LINES, str(page.sum("fetched_records_total")))
    # Followers hear of a commit a moment later.
    stored = 3 * page.sum("produced_bytes_total")
    until("all copies have their bytes", lambda: brokers().sum("log_bytes") == stored, 30)
    requests, errors = (page.sum(f"kafka_{of}_total", api="Produce") for of in ("requests", "request_errors"))
    report.check("requests are counted", 0 < requests <= LINES and errors == 0, f"{requests}, {errors} failed")
    for name in ("commit_seconds", "disk_sync_seconds", "kafka_request_seconds"):
        report.check(f"{name} has times", page.sum(f"{name}_sum") > 0 and page.sum(f"{name}_count") > 0)
    report.check("a broker coordinates the consumer group", page.sum("consumer_groups") == 1)
    report.check("all brokers are healthy", page.sum("healthy") == len(cluster.brokers))
    after = page.fixed_series()
    report.check("the pages do not grow with the partitions", after == before, f"{before}, then {after} samples")
    report.check(
        "a foreign host name gets no names of topics or groups, and the page says so",
        not page.named() and page.sum("named_series_hidden") == len(cluster.brokers),
    )
    with AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0}) as admin:
        _topics_and_groups(report, cluster, admin)
    for node, port in ((1, cluster.queue_port[1]), (101, cluster.http_port[101])):
        _process(report, cluster.nodes[node], port, started)

    copies = until("all copies are complete", lambda: _whole(managers()), 60, ignoring=NOT_YET)
    cluster.brokers[2].kill()
    lost = until(
        "the leading manager misses the copies of the dead broker",
        lambda: (now := managers()) and now.sum("cluster_replicas_in_sync") == copies * 2 / 3 and now,
        30,
        ignoring=NOT_YET,
    )
    report.check(
        "each partition lacks a copy",
        lost.sum("cluster_partitions_without_all_copies") == lost.sum("cluster_partitions"),
        f"{lost.sum('cluster_partitions_without_all_copies')} of {lost.sum('cluster_partitions')}",
    )
    report.check("one broker is away", lost.sum("cluster_brokers_away") == 1)
    report.check("elections are counted", brokers().sum("elections_won_total") >= PARTITIONS)

    url = f"http://127.0.0.1:{cluster.queue_port[1]}/healthz"
    answer = http_get(url)
    report.check("without one broker, another one is healthy", answer == (200, "ok\n"), str(answer))
    for manager in (101, 102):
        cluster.managers[manager].kill()
    status, why = until("the broker is not healthy", lambda: (page := http_get(url))[0] == 503 and page, 30)
    report.check("without most managers, it says so", "connected to 1 of 3 managers" in why, why.strip())
    report.check("and its metrics do too", brokers().sum("healthy") == 0)

    for node in (1, 103):
        _json_logs(report, cluster.nodes[node])
    cluster.kill_all()
    single = SingleNode(stage)
    _bounds(report, single)
    _login(report, single)
    _json_logs(report, single.process)


def _json_logs(report, process):
    """Starts a server twice, stops it, and reads both logs."""
    second = run(process.argv)
    lines = _check_json(report, f"a second {process.name}", second.stderr)
    errors = [line["message"] for line in lines if line["level"] == "ERROR"]
    report.check("it fails, and logs why as an error", second.returncode and errors, str(errors))
    process.terminate(120)
    # The first line is the test's own.
    _check_json(report, process.name, process.log_since().split("\n", 1)[1])


def _check_json(report, name, log):
    """Checks that each line is an object with the documented fields, and no key twice. Returns the objects."""

    def unique(pairs):
        if len(dict(pairs)) < len(pairs):
            raise ValueError("a key is repeated")
        return dict(pairs)

    objects, wrong = [], []
    for line in log.removesuffix("\n").split("\n"):
        try:
            objects.append(json.loads(line, object_pairs_hook=unique))
            if not {"timestamp", "level", "target", "message"} <= objects[-1].keys():
                wrong.append(line)
        except (ValueError, AttributeError):
            wrong.append(line)
    report.check_none(f"{name} logs only JSON ({len(objects)} lines)", wrong)
    return objects


def _commit(admin, group, offsets):
    """Commits {(topic, partition): offset}."""
    places = [TopicPartition(topic, partition, offset) for (topic, partition), offset in offsets.items()]

    def commit():
        # librdkafka asks only three times for a coordinator, then waits for its timeout. The first group has none yet.
        request = [ConsumerGroupTopicPartitions(group, places)]
        (future,) = admin.alter_consumer_group_offsets(request, request_timeout=10).values()
        return not any(place.error for place in future.result(60).topic_partitions)

    until(f"the offsets of {group!r} are committed", commit, 60, every=0.5, ignoring=KafkaException)


def _check_soon(report, law, measure, expected):
    """Followers and the cached lag take a moment to show a change."""
    found = None

    def holds():
        nonlocal found
        found = measure()
        return found == expected

    try:
        until(law, holds, 60, every=0.2)
    finally:
        report.check(law, found == expected, "" if found == expected else f"{found} is not {expected}"[:1500])


def _topics_and_groups(report, cluster, admin):
    """Sends batches of a known size over plain sockets, so that each number is known exactly."""

    def page():
        return Metrics(cluster.queue_port.values(), headers={})

    def of_ours(name):
        return {topic: value for topic, value in page().by(name, "topic").items() if topic in values}

    values, counts = {"small": b"s" * 10, "large": b"l" * 3_000}, {"small": (7, 5, 3), "large": (2, 1, 1)}
    leaders = {}
    for topic in values:
        cluster.create_topic(topic, 3)
        leaders[topic] = cluster.wait_led(topic, 3)
    before, waited = page(), 0
    for topic, value in values.items():
        for partition, count in enumerate(counts[topic]):
            with wire.Connection(cluster.kafka(leaders[topic][partition])) as connection:
                waited += sum(connection.produce(topic, partition, value)[1] for _ in range(count))
    for topic, partition in (("small", 0), ("small", 0), ("small", 1), ("large", 0)):
        with wire.Connection(cluster.kafka(leaders[topic][partition])) as connection:
            list(connection.codecs(topic, partition))

    size = {topic: len(wire.record_batch(value, 0)) for topic, value in values.items()}
    for direction, records in (("produced", {"small": 15, "large": 4}), ("fetched", {"small": 19, "large": 2})):
        for unit, expected in (("records", records), ("bytes", {it: records[it] * size[it] for it in records})):
            name = f"topic_{direction}_{unit}_total"
            _check_soon(report, f"{name} is exact", lambda name=name: of_ours(name), expected)
    stored = {topic: 3 * sum(counts[topic]) * size[topic] for topic in values}
    _check_soon(report, "topic_log_bytes is exact, for three copies", lambda: of_ours("topic_log_bytes"), stored)

    after = page()

    def grown(name, **labels):
        return after.sum(f"kafka_api_seconds_{name}", **labels) - before.sum(f"kafka_api_seconds_{name}", **labels)

    timed = grown("count", api="Produce"), grown("bucket", api="Produce", le="+Inf")
    report.check("each Produce is timed once", timed == (19, 19), str(timed))
    seconds = grown("sum", api="Produce")
    report.check("within the time that its client waited", 0 < seconds <= waited, f"{seconds:.4f} of {waited:.4f} s")
    apis = after.by("kafka_api_seconds_count", "api").keys()
    used = {api for api, count in after.by("kafka_requests_total", "api").items() if count}
    report.check("the APIs with requests have times", apis == used and "JoinGroup" in apis, str(sorted(apis)))

    def lags():
        return page().by("consumer_group_lag", "group", "topic")

    _commit(admin, "both", {("small", 0): 2, ("small", 1): 5, ("small", 2): 0, ("large", 0): 1})
    _commit(admin, MARKUP, {("small", 0): 1, ("small", 1): 99})
    expected = {("readers", TOPIC): 0, ("both", "small"): 8, ("both", "large"): 3, (MARKUP, "small"): 9}
    _check_soon(report, "one broker reports each lag, exactly, also for a name with markup", lags, expected)
    uncommitted = page().by("consumer_group_uncommitted_partitions", "group")
    report.check("partitions without a commit are counted", uncommitted == {"readers": 0, "both": 2, MARKUP: 1})
    report.check("that name forges no series", page().sum("forged") is None)

    consume = [binary("broker"), "consume", "small", "--group", "both", "--follow", "--bootstrap", cluster.bootstrap]
    member = cluster.stage.process("member", consume).start()
    expected["both", "small"] = 0
    _check_soon(report, "the lag falls when a member reads", lags, expected)
    members = {"readers": 0, "both": 1, MARKUP: 0}
    _check_soon(report, "members are counted", lambda: page().by("consumer_group_members", "group"), members)
    member.terminate(60)

    urllib.request.urlopen(f"http://127.0.0.1:{cluster.queue_port[1]}/topics/large/messages", b"x", timeout=30).close()
    sent = {"small": 15, "large": 5}
    _check_soon(report, "a record over HTTP counts too", lambda: of_ours("topic_produced_records_total"), sent)

    cluster.broker("topic", "delete", "large", "--yes")
    admin.delete_consumer_groups([MARKUP])[MARKUP].result(60)
    _check_soon(report, "a deleted topic or group loses its series", lambda: page().named() & {"large", MARKUP}, set())


def _process(report, process, port, started):
    """Compares the page with what the system says just before and after it."""

    def of_system():
        return {
            "cpu_seconds_total": process.cpu_seconds(),
            "resident_memory_bytes": process.status("VmRSS") * 1024,
            "threads": process.status("Threads"),
            "open_fds": len(os.listdir(f"/proc/{process.pid}/fd")),
            "max_fds": resource.prlimit(process.pid, resource.RLIMIT_NOFILE)[0],
        }

    before = of_system()
    page = {sample.name.removeprefix("process_"): sample.value for sample in Metrics([port]).samples}
    after = of_system()
    # The scrape itself takes a little of each. The time of the boot is in whole seconds.
    slack = {"cpu_seconds_total": 0.001, "resident_memory_bytes": 2 << 20, "threads": 2, "open_fds": 4, "max_fds": 0}
    ranges = {it: (min(before[it], after[it]) - slack[it], max(before[it], after[it]) + slack[it]) for it in slack}
    ranges["start_time_seconds"] = started - 2, time.time()
    wrong = [f"{it}: {page[it]} not in {span}" for it, span in ranges.items() if not span[0] <= page[it] <= span[1]]
    report.check_none(f"the process metrics of {process.name} agree with /proc", wrong)


class SingleNode:
    """`flotilla serve` with TLS."""

    def __init__(self, stage):
        self.certs = stage.dir / "certs"
        for words in (["init"], ["node", 1], ["node", 101]):
            run([binary("flotilla"), "certs", *words, "--dir", self.certs], check=True)
        self.kafka, self.http, self.admin = (stage.port() for _ in range(3))
        flags = ["--kafka", self.kafka, "--http", self.http, "--manager-http", self.admin, "--listen", stage.port()]
        flags += ["--managers", f"101=127.0.0.1:{stage.port()}", "--data", stage.dir / "single", "--certs", self.certs]
        self.process = stage.process("single", [binary("flotilla"), "serve", *flags, "--log-format", "json"]).start()
        until("the single node is ready", lambda: "Flotilla is ready" in self.process.log_since(), 60)

    def page(self, login=None):
        headers = {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"} if login else {}
        return Metrics([self.http], headers, ssl.create_default_context(cafile=self.certs / "ca.pem"))

    def run(self, *words):
        address = ["--http", f"127.0.0.1:{self.admin}"] if words[0] == "cluster" else ["-b", f"127.0.0.1:{self.kafka}"]
        run([binary("flotilla"), *words, *address, "--certs", self.certs], check=True)


def _bounds(report, node):
    config = {"bootstrap.servers": f"127.0.0.1:{node.kafka}", "log_level": 0}
    config |= {"security.protocol": "SSL", "ssl.ca.location": str(node.certs / "ca.pem")}
    topics = [f"t{number}" for number in range(MOST_TOPICS + 10)]
    with AdminClient(config) as admin, Producer({**config, "enable.idempotence": True}) as producer:
        for first in range(0, len(topics), 100):
            for future in admin.create_topics([NewTopic(topic, 1) for topic in topics[first : first + 100]]).values():
                future.result(120)
        for topic in topics:
            producer.produce(topic, b"x")
        report.require("each of 1,010 topics gets a record", producer.flush(120) == 0)
        for group, offset in (("done", 1), ("late", 0)):
            _commit(admin, group, {(topic, 0): offset for topic in topics})
    page = None

    def lags():
        nonlocal page
        page = node.page()
        return len(page.by("consumer_group_lag", "group", "topic")), page.by("consumer_group_lag", "group")

    expected = 2 * len(topics), {"done": 0, "late": len(topics)}
    _check_soon(report, "all 2,020 lags are reported", lags, expected)
    report.check("and no group counts as omitted", page.sum("groups_omitted") == 0)
    for name in ("produced_records_total", "produced_bytes_total", "log_bytes"):
        series = page.by(f"topic_{name}", "topic")
        report.check(
            f"topic_{name} names 1,000 topics, and (other) has the rest",
            len(series) == MOST_TOPICS + 1 and series["(other)"] and sum(series.values()) == page.sum(name),
            f"{len(series)} series, {sum(series.values())} of {page.sum(name)}",
        )
    most = 5 * (MOST_TOPICS + 1) + 2 * expected[0] + 1_000
    report.check("five series a topic, two a lag, and few others", len(page.samples) < most, str(len(page.samples)))

    with closing(ShareConsumer({**config, "group.id": "workers"})) as consumer:
        consumer.subscribe(topics[-SHARED_TOPICS:])

        def shared():
            consumer.poll(0.1)
            return len(node.page().by("share_group_waiting_records", "group", "topic"))

        _check_soon(report, "all 510 topics of a share group are reported", shared, SHARED_TOPICS)


def _login(report, node):
    secret = node.certs / "password"
    secret.write_text("secret")
    for user in ("root", "prometheus"):
        node.run("user", "create", user, "--new-password-file", secret)
    node.run("acl", "allow", "prometheus", "describe", "--topic", "t7", "--group", "late")
    node.run("cluster", "superuser", "root")
    node.run("cluster", "access", "on")

    def seen(login):
        page = node.page(login)
        return page.sum("named_series_hidden"), page.named() - {"(other)"}, page.sum("healthy")

    _check_soon(report, "a scrape without the required login has no names", lambda: seen(None), (1, set(), 1))
    _check_soon(report, "nor has one with a wrong password", lambda: seen("prometheus:wrong"), (1, set(), 1))
    _check_soon(report, "a user sees what it may describe", lambda: seen("prometheus:secret"), (0, {"t7", "late"}, 1))


def _whole(page):
    """The number of copies, once all of them lack nothing."""
    copies = page.sum("cluster_replicas")
    return copies if copies and copies == page.sum("cluster_replicas_in_sync") else None


@pytest.mark.timeout(SECONDS)
def test_metrics_and_health_checks_follow_failures(stage, report):
    play(stage, report)
