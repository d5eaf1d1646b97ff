"""A member of a share group, with librdkafka, and the group's start offset."""

from contextlib import closing

from confluent_kafka import AcknowledgeType, ShareConsumer

from linked import WITHIN
from raw_client import Client
from until import until

GROUP_ID_NOT_FOUND = 69


class Worker:
    def __init__(self, bootstrap: str, group: str, topic: str) -> None:
        settings = {"group.id": group, "share.acknowledgement.mode": "explicit", "log_level": 0}
        self._consumer = ShareConsumer({"bootstrap.servers": bootstrap, **settings})
        self._consumer.subscribe([topic])

    def close(self) -> None:
        self._consumer.close()

    def settle_through(self, last: int, outcome: AcknowledgeType = AcknowledgeType.ACCEPT) -> list[int]:
        """Settles jobs until the job at offset `last` has arrived. Returns the offsets of all delivered jobs."""
        offsets: list[int] = []

        def is_done() -> bool:
            for job in self._consumer.poll(0.2):
                if not job.error():
                    offsets.append(job.offset())
                    self._consumer.acknowledge(job, outcome)
            return last in offsets

        until(f"a worker gets job {last}", is_done, WITHIN, every=0)

        if errors := [error for error in self._consumer.commit_sync(WITHIN).values() if error]:
            raise errors[0]
        return sorted(offsets)


def share_start(client: Client, group: str) -> int:
    """The start offset of a group with one partition, or -1 if it has none. Closes the client."""
    asked = [{"GroupId": group, "Topics": None}]
    with closing(client):
        answer = client.ask("DescribeShareGroupOffsets", 0, Groups=asked, allow=[GROUP_ID_NOT_FOUND])

    topics = answer["Groups"][0]["Topics"]
    return int(topics[0]["Partitions"][0]["StartOffset"]) if topics else -1
