"""The managers spread the leaders of busy partitions, without copying a replica."""

from collections import Counter

import pytest

from system.storage.records import LARGE, create_topic
from until import until


@pytest.mark.timeout(400)
def test_three_busy_partitions_of_one_broker_get_three_leaders(start_nodes):
    nodes = start_nodes(3)
    partitions = create_topic(nodes, "orders", 9, 3)

    def described():
        return nodes.json("topic", "describe", "orders")["partitions"]

    busy = [partitions[it["partition"]] for it in described() if it["replicas"][0] == 1]
    for partition in busy:
        partition.write(LARGE)

    def are_spread():
        # Consumers make traffic without filling the disk.
        for partition in 4 * busy:
            partition.missing()
        leaders = [it["leader"] for it in described()]
        is_even = Counter(leaders) == {1: 3, 2: 3, 3: 3}
        return is_even and {leaders[partition.number] for partition in busy} == {1, 2, 3}

    until("each broker leads one busy partition", are_spread, 300, every=0.5)
    assert not nodes.status()["move_progress"]

    cause = "the managers even out the traffic of the brokers"
    until("the events name the traffic", lambda: cause in nodes.run("cluster", "events").stdout, 30)
