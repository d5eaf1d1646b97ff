"""The only manager stalls for so short a time that its connections stay open. No election follows such a stall."""

import pytest

from cluster import Cluster
from stage import binary, run
from until import until

MANAGER = 101
BROKER = 1
# The metadata group may still be awake at the first stall.
STALLS = 5


@pytest.mark.timeout(300)
def test_a_broker_finds_the_only_manager_after_a_stall(stage, report):
    cluster = Cluster(stage, [MANAGER], [BROKER]).start().wait_ready()
    for _ in range(STALLS):
        _stall(cluster)

    created = run([binary("flotilla"), "topic", "create", "late", "--replicas", 1, "--bootstrap", cluster.bootstrap])
    report.check("the broker can create a topic", created.returncode == 0, created.stderr)


def _stall(cluster: Cluster) -> None:
    broker = cluster.nodes[BROKER]
    cluster.wait_no_problems("before the stall")
    position = broker.log_size()

    cluster.nodes[MANAGER].pause()
    until("the broker loses its leader", lambda: "role changed" in broker.log_since(position), 30, every=0.01)
    cluster.nodes[MANAGER].resume()
    until("the broker follows the manager again", lambda: f"leader={MANAGER}" in broker.log_since(position), 30)
