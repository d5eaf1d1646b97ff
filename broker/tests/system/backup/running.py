"""A cluster of the drill, together with its load and its history."""

import random
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from cluster import NOT_YET
from recovery.bucket import FIRST_TIMELINE, WITHIN, now_ms
from recovery.site import Site
from until import until

from .checker import Found
from .history import Deletion, History, Place, Topic, Write
from .load import EVENTS, PARTITIONS, Load


class Running:
    def __init__(self, site: Site, history: History, luck: random.Random) -> None:
        self.site = site
        self.history = history
        self.load: Load | None = None
        self._luck = luck

    @classmethod
    def on_copy(cls, site: Site, copied: History, luck: random.Random) -> "Running":
        """Continues the history of a cold copy on a site that was started from that copy."""
        ends = {(name, number): site.bounds(name, number)[1] for name, number in copied.writes}
        return cls(site, copied.fork(ends), luck)

    def resume(self) -> None:
        self.load = Load(self.site, self.history, self._luck.random())
        self.load.wait_rounds(5)

    def halt(self, ends_transaction: bool = True) -> None:
        self.load.stop(ends_transaction)
        self.load = None

    @contextmanager
    def held(self) -> Iterator[None]:
        if self.load is None:
            yield
        else:
            with self.load.held():
                yield

    def read(self) -> Found:
        return Found({name: self.site.read(name) for name in self.history.topics})

    def add_topic(self, name: str) -> None:
        """Creates a topic with one record, which a restore from an outdated catalog would lack."""
        self.site.create(name, "retention.ms=-1")
        created_ms = now_ms()
        self.site.produce(name, name)

        with self.held():
            self.history.add_topic(name, Topic(created_ms, partitions=1))
            self.history.writes[name, 0][0] = Write((None, name), now_ms())

    def trim(self, place: Place, start: int) -> None:
        begun_ms = now_ms()
        self.site.insist("topic", "trim", place[0], "--partition", place[1], "--to", start, "--yes")
        self.history.deletions.append(Deletion(place, start, begun_ms, now_ms()))

    def expire(self, topic: str) -> None:
        """Lets a wrong retention delete all records of a topic, and then corrects it. The load must be halted."""
        places = [(topic, number) for number in range(PARTITIONS)]
        begun_ms = now_ms()
        self.site.insist("topic", "alter", topic, "--config", "retention.ms=1")

        def is_empty() -> bool:
            return all(start == end for start, end in (self.site.bounds(*place) for place in places))

        until(f"retention empties {topic}", is_empty, WITHIN, every=0.3)
        self.site.insist("topic", "alter", topic, "--config", "retention.ms=-1")
        self.history.deletions += [Deletion(it, self.site.bounds(*it)[0], begun_ms, now_ms()) for it in places]

    def settle(self, may_lack_objects: bool = False) -> None:
        """Waits until the recovery point passes the time of the call, and notes the timeline.

        If the original of a cold copy has deleted tiered objects since, the status must say so. The operator then
        follows its advice, and deletes the records that are lost.
        """
        begun_ms = now_ms()
        if self.load:
            self.load.wait_rounds(1)

        def backup() -> dict[str, Any]:
            if may_lack_objects and any("cannot find the object" in it for it in self.site.status()["problems"]):
                for number in range(PARTITIONS):
                    self.trim((EVENTS, number), self.site.bounds(EVENTS, number)[1])
            return self.site.backup_after(begun_ms)

        found = until("the recovery point passes", backup, WITHIN, every=0.3, ignoring=NOT_YET)
        self.history.promised_ms = max(self.history.promised_ms, found["recovery_point_ms"])

        timeline = found.get("timeline", FIRST_TIMELINE)
        if timeline not in self.history.timelines:
            self.history.timelines.append(timeline)
            # The first recovery point of a branch can precede all its files with offsets and settled jobs.
            if timeline != FIRST_TIMELINE:
                self.settle(may_lack_objects)
