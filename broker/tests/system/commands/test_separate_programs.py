"""`broker serve` and `manager serve` work, and they and `flotilla serve` take over each other's directories."""

import pytest

from cluster import Cluster

TOPIC = "lines"


@pytest.mark.timeout(180)
def test_broker_and_manager_share_data_directories_with_flotilla(stage):
    cluster = Cluster(stage, managers=(101,), brokers=(1,))
    written: list[str] = []
    for turn, standalone in enumerate((True, False, True)):
        name = "`broker serve` and `manager serve`" if standalone else "`flotilla serve`"
        for node in cluster.nodes:
            cluster.install(node, standalone=standalone)
        cluster.start().wait_ready()

        if not written:
            cluster.create_topic(TOPIC, 1, replicas=1)
        cluster.wait_led(TOPIC, 1)

        written.append(f"line-{turn}")
        cluster.broker("produce", TOPIC, written[-1])
        read = cluster.broker("consume", TOPIC, "--from-beginning", "--count", len(written)).split()
        assert read == written, name

        codes = [cluster.nodes[node].terminate(60) for node in (1, 101)]
        assert codes == [0, 0], name
