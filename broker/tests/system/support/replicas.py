"""Compares the logs of the replicas of each partition, also if they have moved, or start at different entries."""

import json

from cluster import NOT_YET
from dumps import difference
from until import until


def wait_equal(cluster, topic, within=120):
    """Waits until each partition has three equal logs. Returns the number of partitions."""

    def equal():
        partitions = json.loads(cluster.broker("topic", "describe", topic, "--json"))["partitions"]
        for number, partition in enumerate(partitions):
            dumps = {node: cluster.dump(node, topic, number) for node in partition["replicas"]}
            if found := difference(dumps) if len(dumps) == 3 else f"{len(dumps)} replicas":
                raise ValueError(f"partition {number}: {found}")
        return len(partitions)

    return until(f"the replicas of {topic} are equal", equal, within, every=1, ignoring=NOT_YET)
