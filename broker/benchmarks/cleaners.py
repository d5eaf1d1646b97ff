"""The cluster of the benchmark of compaction: its topics, and what its cleaners report about themselves."""

import itertools
from collections.abc import Sequence
from dataclasses import dataclass

from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource

import compacted
import flow
from cluster import NOT_YET, Cluster
from paired import side
from stage import Stage
from until import until

WITHIN = 900


@dataclass
class Log:
    """A topic with one partition, and the bytes that were produced to it."""

    topic: flow.Topic
    bytes: int = 0


class Cleaner:
    def __init__(self, stage: Stage) -> None:
        self._cluster = Cluster(stage, over_http=True).start().wait_ready()
        self._side = side.Side("Flotilla", stage, self._cluster.bootstrap)
        self._numbers = itertools.count()

    def create(self, replicas: Sequence[int], configs: dict[str, str]) -> Log:
        name = f"keyed-{next(self._numbers)}"
        compacted.create(self._side.bootstrap, name, replicas, configs)
        return Log(self._side.topic(name, 1))

    def alter(self, log: Log, configs: dict[str, str]) -> None:
        entries = [ConfigEntry(*config, incremental_operation=AlterConfigOpType.SET) for config in configs.items()]
        resource = ConfigResource("topic", log.topic.name, incremental_configs=entries)
        self._side.admin.incremental_alter_configs([resource])[resource].result(WITHIN)

    def delete(self, log: Log) -> None:
        self._side.delete_topic(log.topic, 0)

    def state(self, log: Log) -> dict:
        def described() -> dict:
            return compacted.states(self._cluster, log.topic.name)[0]

        return until(f"{log.topic.name} is described", described, WITHIN, ignoring=NOT_YET)

    def is_clean(self, log: Log) -> bool:
        state = self.state(log)
        return state["passes"] > 0 and not state["is-running"] and state["dirty-bytes"] < 1024
