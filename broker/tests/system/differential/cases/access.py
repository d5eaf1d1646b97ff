"""ACLs, quotas and SCRAM credentials, as an administrator manages them."""

import hashlib
from typing import Any

from ..codec import Message
from ..script import Script

ANY, TOPIC, GROUP, CLUSTER, TRANSACTIONAL_ID = 1, 2, 3, 4, 5
MATCH, LITERAL, PREFIXED = 2, 3, 4
READ, WRITE, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS = 3, 4, 8, 10, 11
DENY, ALLOW = 2, 3
SHA_256, SHA_512 = 1, 2
PASSWORD, SALT, ITERATIONS = b"secret", b"some salt for a user", 4096
PRODUCER_RATE = "producer_byte_rate"


def acl(
    kind: int = TOPIC, name: str = "orders", operation: int = READ, **fields: Any
) -> Message:
    resource = {
        "ResourceType": kind,
        "ResourceName": name,
        "ResourcePatternType": LITERAL,
    }
    return (
        resource
        | {
            "Principal": "User:ann",
            "Host": "*",
            "Operation": operation,
            "PermissionType": ALLOW,
        }
        | fields
    )


def acl_filter(**fields: Any) -> Message:
    anything = dict.fromkeys(
        ["ResourceTypeFilter", "PatternTypeFilter", "Operation", "PermissionType"], ANY
    )
    return (
        anything
        | dict.fromkeys(["ResourceNameFilter", "PrincipalFilter", "HostFilter"])
        | fields
    )


def quota(
    entity: list[tuple[str, str | None]], *operations: tuple[str, float | None]
) -> Message:
    """An operation without a value removes the quota."""
    return {
        "Entity": [{"EntityType": kind, "EntityName": name} for kind, name in entity],
        "Ops": [
            {"Key": key, "Value": value or 0, "Remove": value is None}
            for key, value in operations
        ],
    }


def credential(user: str, mechanism: int = SHA_256, **fields: Any) -> Message:
    salted = hashlib.pbkdf2_hmac(
        "sha512" if mechanism == SHA_512 else "sha256", PASSWORD, SALT, ITERATIONS
    )
    return {
        "Name": user,
        "Mechanism": mechanism,
        "Iterations": ITERATIONS,
        "Salt": SALT,
        "SaltedPassword": salted,
    } | fields


def create_acls(s: Script) -> None:
    for title, creations in {
        "a repeated ACL": [acl(), acl()],
        "no ACLs": [],
        "an unknown resource type": [acl(0)],
        "any resource type": [acl(ANY)],
        "a transactional id": [acl(TRANSACTIONAL_ID, "tx")],
        "an empty name": [acl(name=""), acl(name="valid")],
        "a name that no topic can have": [acl(name="a b"), acl(name="orders*")],
        "a long name": [acl(GROUP, "g" * 1000)],
        "another name for the cluster": [acl(CLUSTER, "nope")],
        "a prefix of the cluster": [
            acl(CLUSTER, "kafka-cluster", ResourcePatternType=PREFIXED)
        ],
        "the pattern type MATCH": [acl(ResourcePatternType=MATCH)],
        "any operation": [acl(operation=ANY)],
        "an operation that topics lack": [acl(operation=12)],
        "any permission": [acl(PermissionType=ANY)],
        "a principal without a type": [acl(Principal="ann")],
        "a principal of another type": [
            acl(Principal="user:ann"),
            acl(Principal="Group:staff"),
        ],
        "a principal without a name": [acl(Principal="User:")],
        "a host name": [acl(Host="example.com")],
        "an empty host": [acl(Host="")],
        "a subnet": [acl(Host="10.0.0.0/8")],
    }.items():
        s.ask("CreateAcls", title, Creations=creations)
    s.call("DeleteAcls", Filters=[acl_filter()])


def filter_acls(s: Script) -> None:
    address = "2001:db8:0:0:0:0:0:1"
    creations = [
        acl(),
        acl(name="ord", ResourcePatternType=PREFIXED),
        acl(name="*", Principal="User:*"),
    ]
    creations += [
        acl(GROUP, Host="10.0.0.1", PermissionType=DENY),
        acl(CLUSTER, "kafka-cluster", DESCRIBE),
    ]
    s.ask("CreateAcls", "ACLs of each kind", Creations=creations)
    for title, fields in {
        "all": {},
        "a resource type": {"ResourceTypeFilter": GROUP},
        "a name": {"ResourceNameFilter": "orders"},
        "an empty name": {"ResourceNameFilter": ""},
        "prefixes": {"PatternTypeFilter": PREFIXED},
        "all that match a name": {
            "ResourceTypeFilter": TOPIC,
            "ResourceNameFilter": "orders",
            "PatternTypeFilter": MATCH,
        },
        "the wildcard principal": {"PrincipalFilter": "User:*"},
        "a host": {"HostFilter": "10.0.0.1"},
        "an operation and a permission": {"Operation": READ, "PermissionType": DENY},
        "an unknown resource type": {"ResourceTypeFilter": 0},
        "an unknown operation": {"Operation": 99},
    }.items():
        s.ask("DescribeAcls", title, **acl_filter(**fields))
    s.ask("CreateAcls", "an IPv6 address", Creations=[acl(Host=address)])
    s.ask("DescribeAcls", "an IPv6 address", **acl_filter(HostFilter=address))
    s.ask(
        "DescribeAcls",
        "an IPv6 address in another spelling",
        **acl_filter(HostFilter="2001:db8::1"),
    )
    for title, filters in {
        "an IPv6 address": [acl_filter(HostFilter=address)],
        "no match": [acl_filter(ResourceNameFilter="nope")],
        "no filters": [],
        "an unknown operation": [acl_filter(Operation=99)],
        "a repeated filter": [acl_filter(ResourceTypeFilter=GROUP)] * 2,
        "all": [acl_filter()],
    }.items():
        s.ask("DeleteAcls", title, Filters=filters)
    s.ask("DescribeAcls", "after DeleteAcls", **acl_filter())


def quotas(s: Script) -> None:
    ann, app, rate = ("user", "ann"), ("client-id", "app"), (PRODUCER_RATE, 1e9)
    for title, entries in {
        "each kind of entity": [
            quota(entity, rate)
            for entity in ([ann], [app], [ann, app], [("user", None)])
        ],
        "a second quota": [quota([ann], ("consumer_byte_rate", 2e9))],
        "the removal of an absent quota": [quota([app], ("consumer_byte_rate", None))],
        "no operations": [quota([ann])],
        "no entries": [],
    }.items():
        s.ask("AlterClientQuotas", title, Entries=entries)
    bob = [("user", "bob")]
    for title, entries in {
        "validate only": [quota(bob, rate)],
        "zero": [quota(bob, (PRODUCER_RATE, 0))],
        "a negative rate": [quota(bob, (PRODUCER_RATE, -1))],
        "a fraction": [quota(bob, (PRODUCER_RATE, 1.5))],
        "an unknown key": [quota(bob, ("nope", 1))],
        "the removal of an unknown key": [quota(bob, ("nope", None))],
        "a repeated key": [quota(bob, rate, rate)],
        "a repeated entity": [quota(bob, rate)] * 2,
        "request_percentage": [quota(bob, ("request_percentage", 50))],
        "a request_percentage of 0": [quota(bob, ("request_percentage", 0))],
        "controller_mutation_rate": [quota(bob, ("controller_mutation_rate", 0.5))],
        "the removal of request_percentage": [quota(bob, ("request_percentage", None))],
        "an IP address": [quota([("ip", "10.0.0.1")], ("connection_creation_rate", 5))],
        "an empty entity": [quota([], rate)],
        "an empty name": [quota([("user", "")], rate)],
        "an unknown entity type": [quota([("nope", "x")], rate)],
    }.items():
        s.ask("AlterClientQuotas", title, Entries=entries, ValidateOnly=True)
    for title, components, strict in [
        ("all", [], False),
        ("nothing, strictly", [], True),
        ("a user", [("user", 0, "ann")], False),
        ("a user, strictly", [("user", 0, "ann")], True),
        ("the default user", [("user", 1, None)], False),
        ("any user", [("user", 2, None)], True),
        ("a user and a client id", [("user", 2, None), ("client-id", 0, "app")], True),
        ("IP addresses", [("ip", 2, None)], False),
        ("an IP address and a user", [("ip", 2, None), ("user", 2, None)], False),
        ("a repeated type", [("user", 2, None)] * 2, False),
        ("an unknown type", [("nope", 2, None)], False),
        ("an empty type", [("", 2, None)], False),
        ("a null name", [("user", 0, None)], False),
        ("a name for the default", [("user", 1, "ann")], False),
        ("an unknown match type", [("user", 9, None)], False),
    ]:
        wanted = [
            {"EntityType": kind, "MatchType": match, "Match": name}
            for kind, match, name in components
        ]
        s.ask("DescribeClientQuotas", title, Components=wanted, Strict=strict)


def credentials(s: Script) -> None:
    s.ask("DescribeUserScramCredentials", "no users yet", Users=None)
    deletion = {"Name": "ann", "Mechanism": SHA_256}
    for title, upsertions, deletions in [
        ("two users", [credential("ann"), credential("bob")], []),
        ("a second mechanism", [credential("ann", SHA_512)], []),
        ("two mechanisms at once", [credential("eve"), credential("eve", SHA_512)], []),
        ("a repeated user", [credential("dan")] * 2, []),
        ("a change and a deletion", [credential("ann")], [deletion]),
        ("too few iterations", [credential("dan", Iterations=4095)], []),
        ("too many iterations", [credential("dan", Iterations=16385)], []),
        ("an unknown mechanism", [credential("dan", 0)], []),
        ("an empty name", [credential("")], []),
        ("an empty salt", [credential("eve", Salt=b"")], []),
        ("a short password hash", [credential("eve", SaltedPassword=b"short")], []),
        ("a deletion", [], [deletion | {"Name": "bob"}]),
        ("the deletion of an absent credential", [], [deletion | {"Name": "bob"}]),
        ("a deletion with an unknown mechanism", [], [deletion | {"Mechanism": 9}]),
        ("no changes", [], []),
    ]:
        s.ask(
            "AlterUserScramCredentials",
            title,
            Upsertions=upsertions,
            Deletions=deletions,
        )
    for mechanism in (SHA_256, SHA_512):
        s.call(
            "AlterUserScramCredentials",
            Deletions=[{"Name": "eve", "Mechanism": mechanism}],
        )
    s.ask("DescribeUserScramCredentials", "a null list", Users=None)
    s.ask("DescribeUserScramCredentials", "an empty list", Users=[])
    s.ask(
        "DescribeUserScramCredentials",
        "known and unknown users",
        Users=[{"Name": name} for name in ("ann", "bob", "")],
    )
    s.ask(
        "DescribeUserScramCredentials", "a repeated user", Users=[{"Name": "ann"}] * 2
    )


SCENARIOS = [create_acls, filter_acls, quotas, credentials]
