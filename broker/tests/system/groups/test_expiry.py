"""Lets groups expire on three nodes, which are all killed once. Only those that no client uses may go."""

import json
import struct
import threading
from socket import create_connection

import pytest
from confluent_kafka import Consumer, ShareConsumer, TopicPartition

import wire
from cluster import ThreeNodes
from http_client import Http
from until import until

INCREMENTAL_ALTER_CONFIGS, BROKER = 44, 4
# With the time that a group must stay overdue, this is less than the retention of offsets.
CONFIGS = {"group.share.expiration.ms": "15000", "offsets.retention.minutes": "1"}


def set_cluster_configs(cluster, configs):
    """Returns whether they are set. librdkafka cannot name the default of all brokers."""
    changes = b"".join(wire.string(name) + b"\0" + wire.string(value) for name, value in configs.items())
    request = struct.pack(">hhih", INCREMENTAL_ALTER_CONFIGS, 0, 1, -1)
    request += struct.pack(">ibhi", 1, BROKER, 0, len(configs)) + changes + b"\0"
    with create_connection(("127.0.0.1", cluster.kafka_port[1]), 30) as connection, connection.makefile("rb") as stream:
        connection.sendall(struct.pack(">i", len(request)) + request)
        response = stream.read(struct.unpack(">i", stream.read(4))[0])
    return struct.unpack_from(">h", response, 12) == (0,)


def keep_working(cluster, stop):
    """One worker over HTTP, and one member. Neither finds a job."""
    http, member = (
        Http(cluster),
        ShareConsumer({"bootstrap.servers": cluster.bootstrap, "group.id": "member", "log_level": 0}),
    )
    member.subscribe(["empty"])
    while not stop.is_set():
        http.send("POST", "/topics/empty/leases?consumer=over-http&wait_ms=2000")
        member.poll(0.1)
    member.close()


@pytest.mark.long
@pytest.mark.timeout(400)
def test_only_idle_groups_expire(stage, report):
    cluster = ThreeNodes(stage).start().wait_ready()
    http = Http(cluster)

    def send(method, path, body=None):
        status, answer = http.send(method, path, body and json.dumps(body))
        report.require(f"{method} {path}", status < 300, answer)
        return answer

    def register(name, topic, **settings):
        send("POST", "/consumers", {"topic": topic, "consumer": name, "shared": True, **settings})

    def status_of(group):
        return http.send("GET", f"/groups/{group}")[0]

    for topic, partitions in (("jobs", 1), ("empty", 3)):
        send("POST", "/topics", {"name": topic, "partitions": partitions})
    cluster.broker("topic", "create", "failed", "--config", "errors.deadletterqueue.group.enable=true")
    send("POST", "/topics/jobs/messages", "job")
    register("idle", "jobs", max_deliveries=2)
    register("letters", "jobs", dead_letter_topic="failed")
    register("over-http", "empty")
    send("DELETE", "/topics/failed")
    lease = send("POST", "/topics/jobs/leases?consumer=letters&wait_ms=20000")
    send("POST", "/topics/jobs/acks?consumer=letters", {"reject": [lease["messages"][0]["receipt"]]})
    classic = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "classic"})
    classic.commit(offsets=[TopicPartition("jobs", 0, 1)], asynchronous=False)
    classic.close()
    stop = threading.Event()
    working = threading.Thread(target=keep_working, args=(cluster, stop), daemon=True)
    working.start()
    until("the member has joined", lambda: status_of("member") == 200, 60)
    report.check("the classic group exists", status_of("classic") == 200)

    until("expiry is switched on", lambda: set_cluster_configs(cluster, CONFIGS), 60, every=0.5)
    cluster.kill_all()
    cluster.start().wait_ready()
    for group in ("idle", "classic"):
        until(f"group {group} expires", lambda group=group: status_of(group) == 404, 150, every=0.5)
    logs = "".join(node.log_since() for node in cluster.nodes.values())
    report.check("one share group has expired", logs.count("expire a share group") == 1)
    for group in ("over-http", "member", "letters"):
        report.check(f"group {group} stays", status_of(group) == 200)

    stop.set()
    working.join()
    cluster.broker("topic", "create", "failed", "--config", "errors.deadletterqueue.group.enable=true")
    for group in ("over-http", "member", "letters"):
        until(f"group {group} expires once it is idle", lambda group=group: status_of(group) == 404, 120, every=0.5)
    register("auditor", "failed")
    letters = send("POST", "/topics/failed/leases?consumer=auditor&wait_ms=20000")["messages"]
    report.check("the dead letter was written first", [it["value"] for it in letters] == ['"job"'], letters)
