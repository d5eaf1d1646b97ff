"""The ACLs of the link's user at Apache Kafka."""

from collections.abc import Iterable
from contextlib import closing
from typing import NamedTuple

from linked import WITHIN
from system.differential.codec import Message
from until import until

from .apache import USER
from .side import Side

TOPIC, GROUP, CLUSTER = 2, 3, 4
ALL, READ, DESCRIBE, DESCRIBE_CONFIGS = 2, 3, 8, 10
DENY, ALLOW = 2, 3
ANY = 1
LITERAL = 3


class Rule(NamedTuple):
    resource_type: int
    name: str
    operation: int
    permission: int = ALLOW


def on_topics(names: Iterable[str]) -> set[Rule]:
    return {Rule(TOPIC, name, operation) for name in names for operation in (READ, DESCRIBE, DESCRIBE_CONFIGS)}


def on_groups(names: Iterable[str]) -> set[Rule]:
    return {Rule(GROUP, name, DESCRIBE) for name in names}


ON_CLUSTER = {Rule(CLUSTER, "kafka-cluster", DESCRIBE)}
SUFFICIENT = on_topics("*") | on_groups("*") | ON_CLUSTER
_EVERY_RULE: Message = {
    "ResourceTypeFilter": ANY,
    "ResourceNameFilter": None,
    "PatternTypeFilter": ANY,
    "PrincipalFilter": None,
    "HostFilter": None,
    "Operation": ANY,
    "PermissionType": ANY,
}


def grant(kafka: Side, rules: set[Rule]) -> None:
    """Replaces the user's rules, and waits until every broker applies the new ones."""
    with closing(kafka.raw_client()) as client:
        before = _rules(client.ask("DescribeAcls", 2, **_EVERY_RULE))
        if added := rules - before:
            client.ask("CreateAcls", 2, Creations=[_creation(rule) for rule in added])
        if removed := before - rules:
            client.ask("DeleteAcls", 2, Filters=[_filter(rule) for rule in removed])

        def is_applied() -> bool:
            return all(_rules(response) == rules for response in client.ask_each("DescribeAcls", 2, **_EVERY_RULE))

        until("all brokers apply the ACLs", is_applied, WITHIN)


def _rules(response: Message) -> set[Rule]:
    return {
        Rule(resource["ResourceType"], resource["ResourceName"], acl["Operation"], acl["PermissionType"])
        for resource in response["Resources"]
        for acl in resource["Acls"]
    }


def _creation(rule: Rule) -> Message:
    resource = {"ResourceType": rule.resource_type, "ResourceName": rule.name, "ResourcePatternType": LITERAL}
    user = {"Principal": f"User:{USER}", "Host": "*"}
    return resource | user | {"Operation": rule.operation, "PermissionType": rule.permission}


def _filter(rule: Rule) -> Message:
    resource = {"ResourceTypeFilter": rule.resource_type, "ResourceNameFilter": rule.name}
    return _EVERY_RULE | resource | {"Operation": rule.operation, "PermissionType": rule.permission}
