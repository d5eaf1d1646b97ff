"""Ways to start a cluster on old data directories, and checks of the feature level to which the cluster rises."""

import json
from collections.abc import Callable
from contextlib import closing

from cluster import NOT_YET, READY_WITHIN, Cluster
from compacted import feature_level
from stage import http_get
from system.differential.connection import Connection
from until import until

OLDEST_SERVED, NEWEST = 14, 15
LOST = 3
SOFTWARE = {"ClientSoftwareName": "e2e", "ClientSoftwareVersion": "1"}

Start = Callable[[Cluster], None]


def all_nodes(cluster: Cluster) -> None:
    cluster.start().wait_ready()
    wait_newest(cluster)


def without_a_node(cluster: Cluster) -> None:
    """Raises the level while broker 3 is down, with any manager in its process. Then that node returns."""
    lost = [node for node, process in {**cluster.managers, **cluster.brokers}.items() if process is cluster.nodes[LOST]]
    for node, process in cluster.nodes.items():
        if node != LOST:
            process.start()

    names = ", ".join(f"{'broker' if node == LOST else 'manager'} {node}" for node in sorted(lost))
    awaited = f"with this version: {names}. If a node is lost, run: flotilla cluster upgrade-without"
    until("the status names the lost node", lambda: _is_only_problem(cluster, awaited), READY_WITHIN, ignoring=NOT_YET)
    for address in (cluster.queue(1), cluster.http(101)):
        until(f"{address} is not ready", lambda it=address: _is_unready(it, awaited), READY_WITHIN, ignoring=NOT_YET)
    refusal = cluster.manager("upgrade-without", 1)
    assert refusal.returncode == 1 and "does not wait for node 1" in refusal.stderr, refusal

    with closing(Connection(cluster.kafka_port[1])) as early:
        early.send("ApiVersions", 4, SOFTWARE)
        outcomes = [cluster.manager("upgrade-without", node) for node in lost]
        assert all(it.returncode == 0 for it in outcomes), outcomes
        assert f"has risen to feature level {OLDEST_SERVED}" in outcomes[-1].stdout, outcomes
        assert announced_level(early) == OLDEST_SERVED

    cluster.nodes[LOST].start()
    cluster.wait_ready()
    wait_newest(cluster)


def wait_newest(cluster: Cluster) -> None:
    until(f"the level is {NEWEST}", lambda: feature_level(cluster) == NEWEST, READY_WITHIN, ignoring=NOT_YET)


def announced_level(connection: Connection) -> int:
    """Receives the response to ApiVersions."""
    features = connection.receive("ApiVersions", 4)["FinalizedFeatures"]
    return next(int(it["MaxVersionLevel"]) for it in features if it["Name"] == "flotilla.metadata.version")


def _is_only_problem(cluster: Cluster, text: str) -> bool:
    problems = json.loads(cluster.manager("status", "--json").stdout)["problems"]
    return len(problems) == 1 and text in problems[0]


def _is_unready(address: str, text: str) -> bool:
    status, body = http_get(f"http://{address}/readyz")
    if status != 503 or text not in body:
        raise ValueError(f"status {status}: {body}")
    return True
