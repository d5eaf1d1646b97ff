"""What a case is written with: it sends requests, and keeps their responses under a title."""

import fnmatch
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any
from uuid import UUID

from until import until

from . import normalize
from .codec import Message
from .connection import Connection
from .servers import Server

# The lowest and the highest version that Flotilla serves. The comparison fails if its ApiVersions says otherwise.
# Four APIs have one more, with topic ids. Those have cases of their own, in cases/topic_ids.py.
VERSIONS = {
    "Produce": (3, 12),
    "Fetch": (4, 18),
    "ListOffsets": (1, 10),
    "Metadata": (0, 13),
    "OffsetCommit": (2, 9),
    "OffsetFetch": (1, 9),
    "FindCoordinator": (0, 6),
    "JoinGroup": (0, 9),
    "Heartbeat": (0, 4),
    "LeaveGroup": (0, 5),
    "SyncGroup": (0, 5),
    "DescribeGroups": (0, 6),
    "ListGroups": (0, 5),
    "SaslHandshake": (0, 1),
    "ApiVersions": (0, 4),
    "CreateTopics": (2, 7),
    "DeleteTopics": (1, 6),
    "DeleteRecords": (0, 2),
    "InitProducerId": (0, 5),
    "OffsetForLeaderEpoch": (2, 4),
    "AddPartitionsToTxn": (0, 3),
    "AddOffsetsToTxn": (0, 4),
    "EndTxn": (0, 5),
    "WriteTxnMarkers": (1, 1),
    "TxnOffsetCommit": (0, 5),
    "DescribeAcls": (1, 3),
    "CreateAcls": (1, 3),
    "DeleteAcls": (1, 3),
    "DescribeConfigs": (1, 4),
    "AlterConfigs": (0, 2),
    "AlterReplicaLogDirs": (1, 2),
    "DescribeLogDirs": (1, 4),
    "SaslAuthenticate": (0, 2),
    "CreatePartitions": (0, 3),
    "CreateDelegationToken": (1, 3),
    "RenewDelegationToken": (1, 2),
    "ExpireDelegationToken": (1, 2),
    "DescribeDelegationToken": (1, 3),
    "DeleteGroups": (0, 2),
    "ElectLeaders": (0, 2),
    "IncrementalAlterConfigs": (0, 1),
    "AlterPartitionReassignments": (0, 1),
    "ListPartitionReassignments": (0, 0),
    "OffsetDelete": (0, 0),
    "DescribeClientQuotas": (0, 1),
    "AlterClientQuotas": (0, 1),
    "DescribeUserScramCredentials": (0, 0),
    "AlterUserScramCredentials": (0, 0),
    "DescribeQuorum": (0, 2),
    "DescribeCluster": (0, 2),
    "DescribeProducers": (0, 0),
    "DescribeTransactions": (0, 0),
    "ListTransactions": (0, 2),
    "ConsumerGroupHeartbeat": (0, 1),
    "ConsumerGroupDescribe": (0, 1),
    "ListConfigResources": (0, 1),
    "DescribeTopicPartitions": (0, 0),
    "ShareGroupHeartbeat": (1, 1),
    "ShareGroupDescribe": (1, 1),
    "ShareFetch": (1, 2),
    "ShareAcknowledge": (1, 2),
    "DescribeShareGroupOffsets": (0, 1),
    "AlterShareGroupOffsets": (0, 0),
    "DeleteShareGroupOffsets": (0, 0),
}
TIMEOUT_MS = 30_000
UNKNOWN_ID = UUID(int=0x1234)
_CHANGES = ("Create", "Delete", "Alter", "Incremental")

Recording = dict[str, normalize.Rows]


@dataclass(frozen=True)
class View:
    """The part of a response that is compared."""

    only: Sequence[str] = ("*",)
    hiding: Sequence[str] = ()
    ignoring: Sequence[str] = ()

    def of(self, rows: normalize.Rows) -> normalize.Rows:
        if "Connection" in rows["."]:
            return rows
        return {
            path: {
                field: value
                for field, value in row.items()
                if field not in self.ignoring
            }
            for path, row in rows.items()
            if any(matches(pattern, path) for pattern in self.only)
            and not any(matches(pattern, path) for pattern in self.hiding)
        }


class Script:
    """One run of all cases against a fresh broker, with each API in its lowest or in its highest version.

    The arguments in capitals are the fields of a request, as Kafka's schemas name them. The others are:

    - `version`: use this version. The request is sent only in the run with the highest versions.
    - `since`: skip the request if the version is lower.
    - `on`: the connection.
    - `only`: compare only the rows whose paths match one of these patterns, in which `*` stands for any text.
    - `hiding`: do not compare the rows whose paths match one of these patterns.
    - `ignoring`: do not compare these fields.
    """

    def __init__(self, server: Server, highest: bool) -> None:
        self.server = server
        self.highest = highest
        self.ids: dict[str, UUID] = {}
        self.aliases: dict[Any, str] = {UNKNOWN_ID: "unknown id"}
        self._connections: list[Connection] = []
        self._responses: dict[str, tuple[Message, View]] = {}
        self.connection = self.connect()

    def connect(
        self, client: str | None = "differential", sasl: bool = False
    ) -> Connection:
        self._connections.append(
            Connection(self.server.sasl_port if sasl else self.server.port, client)
        )
        return self._connections[-1]

    def version(self, api: str) -> int:
        return VERSIONS[api][self.highest]

    def ask(self, api: str, title: str, /, **arguments: Any) -> Message:
        """Sends a request, and records the response. Returns it, or nothing if the request is skipped."""
        return self.start(api, title, **arguments)()

    def start(
        self,
        api: str,
        title: str,
        /,
        version: int | None = None,
        since: int = 0,
        on: Connection | None = None,
        only: Sequence[str] = ("*",),
        hiding: Sequence[str] = (),
        ignoring: Sequence[str] = (),
        **fields: Any,
    ) -> Callable[[], Message]:
        """Like `ask`, for a request that waits. Returns a function that receives the response."""
        if version is not None and not self.highest or self.version(api) < since:
            return dict
        connection, chosen = (
            on or self.connection,
            self.version(api) if version is None else version,
        )
        connection.send(api, chosen, fields)

        def receive() -> Message:
            response = connection.receive(api, chosen)
            self.record(
                f"{api} v{chosen}: {title}", response, View(only, hiding, ignoring)
            )
            self._settle(api)
            return response

        return receive

    def record(self, name: str, response: Message, view: View | None = None) -> None:
        if name in self._responses:
            raise ValueError(f"two cases have the title {name!r}")
        self._responses[name] = (response, view or View())

    def call(
        self, api: str, /, on: Connection | None = None, version: int | None = None, **fields: Any
    ) -> Message:
        """Sends a request that only prepares a case, by default in the highest version. Records nothing."""
        connection = on or self.connection
        version = VERSIONS[api][1] if version is None else version
        connection.send(api, version, fields)
        response = connection.receive(api, version)
        self._settle(api)
        return response

    def wait(self, api: str, holds: Callable[[Message], Any], /, **fields: Any) -> None:
        """Repeats a request until a condition holds for its response."""
        until(
            f"the expected response to {api} {fields}",
            lambda: holds(self.call(api, **fields)),
            60,
            every=0.02,
        )

    def create_topic(
        self, name: str, partitions: int = 1, configs: dict[str, str] | None = None
    ) -> None:
        """Creates a topic, and waits until its partitions are ready."""
        entries = [
            {"Name": key, "Value": value} for key, value in (configs or {}).items()
        ]
        topic = {
            "Name": name,
            "NumPartitions": partitions,
            "ReplicationFactor": 1,
            "Configs": entries,
        }
        (created,) = self.call("CreateTopics", Topics=[topic], timeoutMs=TIMEOUT_MS)[
            "Topics"
        ]
        if created["ErrorCode"]:
            raise ValueError(f"cannot create the topic {name}: {created}")
        self.wait_for_topic(name, partitions)

    def wait_for_topic(self, name: str, partitions: int = 1) -> None:
        """Waits until the partitions of a topic are ready, and notes its id."""
        ends = [
            {"PartitionIndex": index, "Timestamp": -1} for index in range(partitions)
        ]
        self.wait(
            "ListOffsets",
            lambda response: (
                not any(
                    found["ErrorCode"] for found in response["Topics"][0]["Partitions"]
                )
            ),
            ReplicaId=-1,
            Topics=[{"Name": name, "Partitions": ends}],
        )
        self.ids[name] = self.call("Metadata", Topics=[{"Name": name}])["Topics"][0][
            "TopicId"
        ]
        self.aliases[self.ids[name]] = f"id of {name}"

    def finish(self) -> Recording:
        """Closes all connections, and returns the normalized responses."""
        for connection in self._connections:
            connection.close()
        responses = self._responses.items()
        return {
            name: view.of(normalize.rows(response, self.aliases))
            for name, (response, view) in responses
        }

    def _settle(self, api: str) -> None:
        if api.startswith(_CHANGES):
            self.server.settle()


def matches(pattern: str, text: str) -> bool:
    """Whether a text matches a pattern in which only `*` is special."""
    return fnmatch.fnmatchcase(text, pattern.replace("[", "[[]").replace("?", "[?]"))
