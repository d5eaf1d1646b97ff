"""Turns a response into rows that are equal on every run, and on both brokers unless they behave differently.

A row is one struct: its path, such as Topics[lines].Partitions[0], and its fields that are not structs. Left out are
the order of aborted transactions and of arrays whose elements have names, the wording of messages, and the exact value
of ids, epochs, sizes and clocks.
"""

import collections
import json
import time
from collections.abc import Mapping
from typing import Any
from uuid import UUID

from kafka.errors import for_code

from . import batches
from .codec import NO_ID, Message, api_names

Rows = dict[str, Message]

# An element of an array is named by the first of these fields that it has.
_NAMES = (
    "Name",
    "Topic",
    "TopicName",
    "TopicId",
    "GroupId",
    "User",
    "ResourceName",
    "MemberId",
    "ApiKey",
    "TransactionalId",
)
_NAMES += ("PartitionIndex", "Partition", "PartitionId", "Index", "Key")
# The order of these arrays means nothing, and their elements have no unique names.
_SETS = {
    "Resources",
    "ConfigResources",
    "Acls",
    "MatchingAcls",
    "Entries",
    "Entity",
    "CredentialInfos",
    "ActiveProducers",
    "Mechanisms",
    "UnknownStateFilters",
    "SubscribedTopicNames",
}
_PROSE = {"ErrorMessage", "BatchIndexErrorMessage", "AcknowledgeErrorMessage", "Documentation"}
# Any value of these fields counts as the same, unless it is empty or negative.
_OPAQUE = {
    "ClusterId",
    "LogDir",
    "Port",
    "AuthBytes",
    "LeaderEpoch",
    "ProducerId",
    "FinalizedFeaturesEpoch",
}
_OPAQUE |= {"TotalBytes", "UsableBytes", "CoordinatorEpoch"}
# A coordinator may skip epochs. Those below 1 have a meaning.
_GROUP_EPOCHS = {"MemberEpoch", "GroupEpoch", "AssignmentEpoch"}
_LONGEST = 60
# kafka-python lacks these error codes, or has other names for them than Kafka.
_ERRORS = {
    -1: "UNKNOWN_SERVER_ERROR",
    0: "NONE",
    6: "NOT_LEADER_OR_FOLLOWER",
    10: "MESSAGE_TOO_LARGE",
    17: "INVALID_TOPIC_EXCEPTION",
    39: "INVALID_REPLICA_ASSIGNMENT",
    128: "INVALID_REGULAR_EXPRESSION",
}


def rows(response: Message, aliases: Mapping[Any, str]) -> Rows:
    """`aliases` has stable names for the values that a broker has made up, such as the ids of topics and producers."""
    found: Rows = {}
    _flatten("", _struct(response, aliases), found)
    return found


def _struct(values: Message, aliases: Mapping[Any, str]) -> Message:
    kept = (
        name
        for name in values
        if name not in _PROSE and (name, values[name]) != ("ThrottleTimeMs", 0)
    )
    return {name: _value(name, values[name], aliases) for name in kept}


def _value(name: str, value: Any, aliases: Mapping[Any, str]) -> Any:
    if name == "Records" and isinstance(value, bytes):
        value = batches.describe(value)
    if isinstance(value, dict):
        return _struct(value, aliases)
    if isinstance(value, list):
        elements = [_value(name, element, aliases) for element in value]
        if name == "AbortedTransactions":
            return sorted(elements, key=lambda element: element["FirstOffset"])
        is_set = name in _SETS or name == "Partitions" and all(isinstance(element, int) for element in elements)
        return sorted(elements, key=json.dumps) if is_set else elements
    if name == "ProducerId" and value in aliases:
        return f"<{aliases[value]}>"
    if isinstance(value, (str, UUID)) and value in aliases:
        return f"<{aliases[value]}>"
    if isinstance(value, UUID):
        return "<no id>" if value == NO_ID else "<id>"
    if name in _OPAQUE and (value >= 0 if isinstance(value, int) else value):
        return "<any>"
    if isinstance(value, bytes):
        value = value.decode("ascii", "backslashreplace")
    if isinstance(value, str):
        return (
            value
            if len(value) <= _LONGEST or name == "Value" and "," in value
            else f"<{len(value)} characters>"
        )
    return _number(name, value) if isinstance(value, int) else value


def _number(name: str, value: int) -> int | str:
    if name.endswith("ErrorCode"):
        return _ERRORS.get(value) or for_code(value).message
    if name == "SessionId" and value or name in _GROUP_EPOCHS and value > 0:
        return "<any>"
    if name == "ApiKey":
        return api_names().get(value, str(value))
    if name.endswith(("Timestamp", "TimeMs")):
        if abs(value - time.time() * 1000) < batches.HOUR / 2:
            return "<now>"
        if abs(value - batches.T) < 1000 * batches.HOUR:
            return f"T{value - batches.T:+}"
    return value


def _flatten(path: str, values: Message, found: Rows) -> None:
    row = found[path or "."] = {}
    for name, value in values.items():
        below = f"{path}.{name}" if path else name
        if isinstance(value, dict):
            _flatten(below, value, found)
        elif isinstance(value, list) and value and isinstance(value[0], dict):
            for label, element in _labelled(value):
                _flatten(f"{below}[{label}]", element, found)
        else:
            row[name] = value


def _labelled(elements: list[Message]) -> list[tuple[str, Message]]:
    """Labels elements with their names, or else with their positions. A repeated name gets a number."""
    field = next((name for name in _NAMES if name in elements[0]), None)
    if field is None or "Offset" in elements[0] and field == "Key":
        return [(str(position), element) for position, element in enumerate(elements)]
    seen: collections.Counter[str] = collections.Counter()
    labelled = []
    for element in sorted(elements, key=lambda element: str(element[field])):
        label = "null" if element[field] is None else str(element[field])
        seen[label] += 1
        rest = {name: value for name, value in element.items() if name != field}
        labelled.append((label if seen[label] == 1 else f"{label}#{seen[label]}", rest))
    return labelled
