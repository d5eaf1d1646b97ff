"""The Kafka port of a broker: its API versions, and its metrics, also while a client is at its memory limit."""

import socket
import struct
from contextlib import ExitStack

import wire
from cluster import Cluster
from until import until

from .. import metrics
from ..observer import WITHIN, Observer
from ..recording import Name
from ..routes import Server

API_VERSIONS = 18
TOPIC, FETCH_BYTES = "large", 50 << 20


def play(observer: Observer, cluster: Cluster) -> None:
    _api_versions(observer, cluster.kafka_port[1])
    until("coordinators report both kinds of groups", lambda: _reports_lag(observer, cluster), WITHIN, every=0.2)
    cluster.create_topic(TOPIC, 1, replicas=1)
    leader = cluster.wait_led(TOPIC, 1)[0]
    server = Server("broker", cluster.queue_port[leader])
    for _ in range(20):
        observer.request(server, "POST /topics/{topic}/messages", bytes(1_000_000), status=201, topic=TOPIC)

    def all_have_samples() -> bool:
        scraped = _scrape(observer, server)
        by_topic = (metric for name, metric in observer.metrics.items() if name.startswith("flotilla_topic_"))
        return 'client="' in scraped and 'queue="' in scraped and all(metric.labels for metric in by_topic)

    fetch = struct.pack(">iiiibi", -1, 0, 1, FETCH_BYTES, 0, 1) + wire.string(TOPIC)
    fetch += struct.pack(">iiqi", 1, 0, 0, FETCH_BYTES)
    with ExitStack() as unread:
        for _ in range(16):
            connection = unread.enter_context(wire.Connection(cluster.kafka(leader)))
            connection.socket.sendall(_request(wire.FETCH, wire.FETCH_VERSION, fetch) * 8)
        until("the broker's metrics have the labels client, queue and topic", all_have_samples, WITHIN, every=0.2)
    cluster.broker("topic", "delete", TOPIC, "--yes")


def _scrape(observer: Observer, server: Server) -> str:
    scraped = observer.request(server, "GET /metrics")
    metrics.collect(observer.metrics, "broker", scraped)
    return scraped


def _reports_lag(observer: Observer, cluster: Cluster) -> bool:
    scraped = "".join(_scrape(observer, Server("broker", port)) for port in cluster.queue_port.values())
    return all(f"flotilla_{name}{{" in scraped for name in ("consumer_group_lag", "share_group_members"))


def _api_versions(observer: Observer, port: int) -> None:
    with socket.create_connection(("127.0.0.1", port), WITHIN) as connection, connection.makefile("rb") as response:
        connection.sendall(_request(API_VERSIONS, 0, b""))
        *_, count = struct.unpack(">iihi", response.read(14))
        for key, lowest, highest in struct.iter_unpack(">hhh", response.read(6 * count)):
            versions = range(lowest, highest + 1)
            observer.names |= {Name("kafka", f"API key {key:02}", f"version {version:02}") for version in versions}


def _request(key: int, version: int, body: bytes) -> bytes:
    request = struct.pack(">hhi", key, version, 0) + wire.string("e2e") + body
    return struct.pack(">i", len(request)) + request
