"""Members of the three kinds of groups, and transactional producers, on a raw client."""

import struct
from collections.abc import Sequence
from typing import Any
from uuid import UUID

from raw_client import WITHIN, Client, Pair, Refused, batch, error_codes, member_id
from system.differential.codec import Message
from until import until

ACCEPT, REJECT = 1, 3
LEAVE = -1
UNKNOWN_MEMBER = 25
# That, an old generation or epoch, and a rebalance.
MEMBERSHIP_LOST = {UNKNOWN_MEMBER, 22, 110, 113, 27}
# A new leader knows neither the session nor its locks.
SESSION_LOST = {121, 122, 123}


def subscription(topic: str, user_data: bytes = b"") -> bytes:
    """The metadata of a classic consumer."""
    name = topic.encode()
    return struct.pack(">hih", 0, 1, len(name)) + name + struct.pack(">i", len(user_data)) + user_data


class ClassicMember:
    def __init__(self, client: Client, group: str, metadata: bytes, session_ms: int = 10_000) -> None:
        self.client, self.group = client, group
        self.id, self.generation, self.members = "", -1, []
        protocols = [{"Name": "range", "Metadata": metadata}]
        timeouts = {"SessionTimeoutMs": session_ms, "RebalanceTimeoutMs": 1000 * WITHIN}
        self._joining = {"ProtocolType": "consumer", "Protocols": protocols, **timeouts}

    def join(self) -> None:
        """Returns when the rebalance has all members. Then the leader has their list."""
        response = self._ask("JoinGroup", 3, **self._joining)
        self.id, self.generation, self.members = response["MemberId"], response["GenerationId"], response["Members"]

    def sync(self) -> None:
        """The leader assigns nothing."""
        assignments = [{"MemberId": it["MemberId"], "Assignment": bytes(10)} for it in self.members]
        self._ask("SyncGroup", 2, GenerationId=self.generation, Assignments=assignments)

    def heartbeat(self) -> None:
        self._ask("Heartbeat", 2, GenerationId=self.generation)

    def commit(self, topic: str, offset: int) -> None:
        self.client.commit(self.group, {topic: offset}, self.id, self.generation)

    def leave(self) -> None:
        self._ask("LeaveGroup", 2, allow=[UNKNOWN_MEMBER])

    def _ask(self, api: str, version: int, **fields: Any) -> Message:
        return self.client.ask_group(api, version, GroupId=self.group, MemberId=self.id, **fields)


class _Heartbeating:
    API = ""

    def __init__(self, client: Client, group: str, topics: Sequence[str]) -> None:
        self.client, self.group, self.topics = client, group, topics
        self.id, self.epoch = member_id(), 0
        self.assigned: list[Message] = []

    def partitions(self) -> list[tuple[UUID, int]]:
        return [(topic["TopicId"], index) for topic in self.assigned for index in topic["Partitions"]]

    def heartbeat(self) -> None:
        """The first one joins."""
        response = self._ask(self.epoch, **self._state())
        self.epoch = response["MemberEpoch"]
        if response["Assignment"]:
            self.assigned = response["Assignment"]["TopicPartitions"]

    def wait_assigned(self) -> None:
        until(f"{self.group} assigns a partition", lambda: self.heartbeat() or self.partitions(), WITHIN, every=0.02)

    def leave(self) -> None:
        self._ask(LEAVE, allow=[UNKNOWN_MEMBER])

    def _state(self) -> Message:
        return {} if self.epoch else {"SubscribedTopicNames": self.topics}

    def _ask(self, epoch: int, **fields: Any) -> Message:
        return self.client.ask_group(self.API, 1, GroupId=self.group, MemberId=self.id, MemberEpoch=epoch, **fields)


class ConsumerMember(_Heartbeating):
    """A member of KIP-848. It takes and gives up partitions at once."""

    API = "ConsumerGroupHeartbeat"

    def commit(self, topic: str, offset: int) -> None:
        self.client.commit(self.group, {topic: offset}, self.id, self.epoch)

    def _state(self) -> Message:
        joining = {} if self.epoch else {"RebalanceTimeoutMs": 1000 * WITHIN}
        return super()._state() | joining | {"TopicPartitions": self.assigned}


class ShareMember(_Heartbeating):
    """Reads partition 0 of its first topic."""

    API = "ShareGroupHeartbeat"

    def __init__(self, client: Client, group: str, topics: Sequence[str]) -> None:
        super().__init__(client, group, topics)
        self.acquired: list[int] = []

    def heartbeat(self) -> None:
        try:
            super().heartbeat()
        except Refused as error:
            if error.codes != {UNKNOWN_MEMBER}:
                raise
            self.epoch = 0  # A new coordinator knows no members of share groups.

    def take(self, verdict: int = ACCEPT, wait_ms: int = 0) -> list[int]:
        """Acquires records in a new session, and closes it with a verdict. Returns the offsets that are settled."""
        limits = {"MaxWaitMs": wait_ms, "MinBytes": 1, "MaxRecords": 500, "BatchSize": 500}
        response = self._in_session("ShareFetch", 0, [], **limits)
        partitions = [partition for topic in response["Responses"] for partition in topic["Partitions"]]
        ranges = [(it["FirstOffset"], it["LastOffset"]) for each in partitions for it in each["AcquiredRecords"]]
        verdicts = [{"FirstOffset": first, "LastOffset": last, "AcknowledgeTypes": [verdict]} for first, last in ranges]
        offsets = [offset for first, last in ranges for offset in range(first, last + 1)]
        self.acquired += offsets
        response = self._in_session("ShareAcknowledge", LEAVE, verdicts, allow=SESSION_LOST)
        return [] if any(error_codes(response)) else offsets

    def _in_session(self, api: str, epoch: int, verdicts: list[Message], **fields: Any) -> Message:
        topic = self.topics[0]
        partitions = [{"AcknowledgementBatches": verdicts}]
        topics = [{"TopicId": self.client.topic(topic)["TopicId"], "Partitions": partitions}]
        session = {"GroupId": self.group, "MemberId": self.id, "ShareSessionEpoch": epoch}
        return self.client.ask_leader(topic, 0, api, 1, Topics=topics, **session, **fields)


class TransactionalProducer:
    """Speaks the second protocol, and writes one batch to a partition in each transaction."""

    def __init__(self, client: Client, name: str, timeout_ms: int = 60_000) -> None:
        self.client, self.name = client, name
        self._renew(client.ask_transaction("InitProducerId", 4, TransactionalId=name, TransactionTimeoutMs=timeout_ms))

    def write(self, topic: str, partition: int, pairs: Sequence[Pair], time_ms: int) -> int:
        records = batch(pairs, time_ms, (self.id, self.epoch, 0), transactional=True)
        return self.client.produce(topic, partition, records, self.name)

    def commit_offset(self, group: str, topic: str, offset: int, metadata: str = "", partition: int = 0) -> None:
        position = {"PartitionIndex": partition, "CommittedOffset": offset, "CommittedMetadata": metadata}
        topics = [{"Name": topic, "Partitions": [position]}]
        self.client.ask_group("TxnOffsetCommit", 5, GroupId=group, Topics=topics, **self._identity())

    def end(self, committed: bool) -> None:
        self._renew(self.client.ask_transaction("EndTxn", 5, Committed=committed, **self._identity()))

    def _renew(self, response: Message) -> None:
        self.id, self.epoch = response["ProducerId"], response["ProducerEpoch"]

    def _identity(self) -> Message:
        return {"TransactionalId": self.name, "ProducerId": self.id, "ProducerEpoch": self.epoch}
