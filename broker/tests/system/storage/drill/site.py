"""The cluster of one round, with its topics, its probe and the checks that follow each fault."""

import random
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any

from system.harness.commands import WITHIN
from system.harness.nodes import Nodes
from system.harness.status import Status, is_healthy
from system.harness.volumes import MIB, SIZE
from until import until

from ..records import Partition, create_topic
from .probe import Probe


class Site:
    def __init__(self, nodes: Nodes, luck: random.Random) -> None:
        self.nodes = nodes
        self.luck = luck
        self.replicas = len(nodes.with_manager)
        self.large = create_topic(nodes, "large", 4, self.replicas)
        self.partitions = self.large + create_topic(nodes, "small", 2, self.replicas)
        self.probe = Probe(nodes, self.partitions)
        self.reported_lost: dict[str, set[int]] = {partition.name: set() for partition in self.partitions}

    def any_node(self) -> int:
        return self.luck.choice(list(self.nodes.brokers))

    def holders(self, partition: Partition) -> list[int]:
        """Waits until no replica moves, because the metadata names a new broker before that broker has the records."""
        self.wait_status("the managers plan no further move", self._is_settled)
        return sorted(self.nodes.replicas(partition.topic)[partition.number])

    def _is_settled(self, status: Status) -> bool:
        for broker in status["brokers"]:
            volume = self.nodes.volumes.get(broker["id"])
            disk = broker.get("disk")
            if disk and volume and abs(SIZE - volume.used() - disk["free_bytes"]) > MIB:
                return False

        plan = self.nodes.json("cluster", "rebalance", "--dry-run")
        return not plan["replicas"] and is_healthy(status) and is_healthy(self.nodes.status())

    def wait(self, what: str, condition: Callable[[], Any]) -> None:
        """Fails as soon as the probe has a finding."""
        until(what, lambda: self.probe.outages.findings or condition(), WITHIN, every=0.2)
        self.check_probe()

    def wait_status(self, what: str, holds: Callable[[Status], Any]) -> None:
        self.nodes.wait_status(what, lambda status: self.probe.outages.findings or holds(status))
        self.check_probe()

    def wait_served(self) -> None:
        now = time.monotonic()
        self.wait("the probe succeeds on every partition", lambda: self.probe.has_succeeded_since(now))

    def wait_healthy(self) -> None:
        self.wait_served()
        self.wait_status("the cluster is healthy, and no replica moves", is_healthy)

    @contextmanager
    def outage_of(self, partitions: Iterable[Partition]) -> Iterator[None]:
        """These partitions may fail, provided that the status reports a problem."""
        self.probe.outages.expected = {partition.name for partition in partitions}
        yield
        self.wait_served()
        self.probe.outages.expected = ()

    def check_probe(self) -> None:
        assert not self.probe.outages.findings, "\n".join(self.probe.outages.findings)

    def check_records(self) -> None:
        for partition in self.partitions:
            missing = partition.missing()
            reported = sorted(self.reported_lost[partition.name])
            assert missing == reported, f"{partition.name} has lost the offsets {missing}, but reported {reported}"
