"""SASL, and what each API tells a principal that lacks the ACLs for it."""

import base64
import hashlib
import hmac
from collections.abc import Callable

from ..codec import Message
from ..connection import CLOSED, Connection
from ..script import TIMEOUT_MS, Script
from . import requests
from .access import (
    ALTER_CONFIGS,
    CLUSTER,
    DESCRIBE,
    GROUP,
    PREFIXED,
    PRODUCER_RATE,
    READ,
    TOPIC,
    TRANSACTIONAL_ID,
    WRITE,
    acl,
    acl_filter,
    credential,
    quota,
)
from .configs import SET, change, replace
from .groups import PROTOCOL
from .transactional import Producer, protocols

MECHANISM = "SCRAM-SHA-256"


def scram(
    exchange: Callable[[int, bytes], bytes | None],
    user: str,
    key: bytes,
    extension: str = "",
) -> bool:
    """The client's side of SCRAM-SHA-256 (RFC 5802) with the salted password `key`. Returns whether it succeeds."""
    first = f"n={user},r=nonce{extension}".encode()
    challenge = exchange(1, b"n,," + first)
    if not challenge:
        return False
    final = b"c=biws," + challenge.split(b",")[0]
    client_key = hmac.digest(key, b"Client Key", "sha256")
    signature = hmac.digest(
        hashlib.sha256(client_key).digest(),
        b",".join([first, challenge, final]),
        "sha256",
    )
    proof = bytes(one ^ other for one, other in zip(client_key, signature, strict=True))
    return (exchange(2, final + b",p=" + base64.b64encode(proof)) or b"").startswith(
        b"v="
    )


def log_in(
    s: Script, title: str, user: str, key: bytes | None = None, extension: str = ""
) -> Connection:
    """Authenticates a new connection with SaslHandshake 1, and records both steps."""
    connection = s.connect(sasl=True)
    s.call("SaslHandshake", on=connection, Mechanism=MECHANISM)

    def exchange(step: int, token: bytes) -> bytes | None:
        return s.ask(
            "SaslAuthenticate", f"{title}, step {step}", on=connection, AuthBytes=token
        ).get("AuthBytes")

    scram(exchange, user, key or credential(user)["SaltedPassword"], extension)
    return connection


def log_in_with_raw_tokens(s: Script, title: str, key: bytes) -> None:
    """After SaslHandshake 0, the tokens are frames without a header."""
    connection = s.connect(sasl=True)
    s.ask("SaslHandshake", title, on=connection, Mechanism=MECHANISM)

    def exchange(_step: int, token: bytes) -> bytes | None:
        connection.send_frame(token)
        return connection.receive_frame()

    s.record(
        f"SaslHandshake v0: {title}, then the tokens",
        {"IsAuthenticated": scram(exchange, "ann", key)},
    )
    s.ask(
        "Metadata",
        f"after raw tokens with {title}",
        on=connection,
        **requests.metadata("mine"),
    )


def prepare(s: Script) -> None:
    for topic in ("mine", "secret"):
        s.create_topic(topic)
    for topic in ("mine", "secret"):
        s.call("OffsetCommit", **requests.commit("my-group", topic))
    for user in ("root", "guest", "tuner"):
        s.call("AlterUserScramCredentials", Upsertions=[credential(user)])
    acls = [acl(TOPIC, "mine", WRITE), acl(GROUP, "my-group", READ)]
    acls += [
        acl(TRANSACTIONAL_ID, "mine-", WRITE, ResourcePatternType=PREFIXED),
        acl(TRANSACTIONAL_ID, "watched", DESCRIBE),
    ]
    watched = Producer(s, protocols(s)[0], "watched", topic="secret", exact=True).init()
    watched.call("AddPartitionsToTxn", **watched.partitions(("mine", 0), ("secret", 0)))
    s.call(
        "CreateAcls",
        Creations=[
            *acls,
            acl(CLUSTER, "kafka-cluster", ALTER_CONFIGS, Principal="User:tuner"),
        ],
    )
    s.server.require_authentication("root")
    s.wait("Metadata", lambda response: response == CLOSED, on=s.connect(sasl=True))


def sasl(s: Script) -> None:
    for title, mechanism in {
        "SCRAM": MECHANISM,
        "an unknown mechanism": "NOPE",
        "no mechanism": "",
    }.items():
        s.ask("SaslHandshake", title, on=s.connect(sasl=True), Mechanism=mechanism)
    s.ask("Metadata", "without authentication", on=s.connect(sasl=True))
    s.ask(
        "SaslAuthenticate",
        "without a handshake",
        on=s.connect(sasl=True),
        AuthBytes=b"n,,n=ann,r=nonce",
    )
    connection = log_in(s, "a user", "ann")
    s.ask(
        "SaslAuthenticate",
        "after authentication",
        on=connection,
        AuthBytes=b"n,,n=ann,r=nonce",
    )
    log_in(s, "a wrong password", "ann", key=bytes(32))
    log_in(s, "an extension", "ann", extension=",color=blue")
    for title, token in {
        "an unknown user": b"n,,n=nope,r=nonce",
        "an invalid token": b"nope",
    }.items():
        connection = s.connect(sasl=True)
        s.call("SaslHandshake", on=connection, Mechanism=MECHANISM)
        s.ask("SaslAuthenticate", title, on=connection, AuthBytes=token)
    if not s.highest:
        log_in_with_raw_tokens(
            s, "the right password", credential("ann")["SaltedPassword"]
        )
        log_in_with_raw_tokens(s, "a wrong password", bytes(32))


def forbidden_requests(s: Script) -> dict[str, Message]:
    """A request of each API that needs an ACL, about the topic `secret` or the group `busy`."""
    member = {"GroupId": "busy", "MemberId": "some", "GenerationId": 1}
    indexes = [{"Name": "secret", "PartitionIndexes": [0]}]
    return {
        "Produce": requests.produce("secret"),
        "Fetch": requests.fetch(s, "secret"),
        "ListOffsets": requests.list_offsets("secret"),
        "Metadata": requests.metadata("secret", "nope", create=True)
        | {"IncludeTopicAuthorizedOperations": True},
        "OffsetCommit": requests.commit("busy", "secret"),
        "OffsetFetch": requests.fetch_offsets("busy", "secret"),
        "FindCoordinator": requests.find_coordinator("busy"),
        "JoinGroup": requests.join("busy"),
        "Heartbeat": member,
        "LeaveGroup": requests.leave("busy", "some"),
        "SyncGroup": member | PROTOCOL,
        "DescribeGroups": {"Groups": ["busy"], "IncludeAuthorizedOperations": True},
        "ListGroups": {},
        "CreateTopics": {"Topics": [requests.new_topic("nope")]},
        "DeleteTopics": requests.delete_topics("secret", "nope"),
        "DeleteRecords": requests.delete_records("secret", 0),
        "InitProducerId": {"TransactionalId": None},
        "OffsetForLeaderEpoch": {"Topics": [{"Topic": "secret", "Partitions": [{}]}]},
        "DescribeAcls": acl_filter(),
        "CreateAcls": {"Creations": [acl()]},
        "DeleteAcls": {"Filters": [acl_filter()]},
        "DescribeConfigs": requests.describe_configs("secret"),
        "AlterConfigs": {"Resources": [replace("secret", {})]},
        "AlterReplicaLogDirs": {"Dirs": [{"Path": "/nope", "Topics": [{"Name": "secret", "Partitions": [0]}]}]},
        "DescribeLogDirs": {"Topics": None},
        "CreatePartitions": {
            "Topics": [{"Name": "secret", "Count": 2, "Assignments": None}],
            "TimeoutMs": TIMEOUT_MS,
        },
        "DeleteGroups": {"GroupsNames": ["busy"]},
        "ElectLeaders": {"TopicPartitions": [{"Topic": "secret", "Partitions": [0]}]},
        "IncrementalAlterConfigs": {
            "Resources": [change("secret", ("retention.ms", SET, "1"))]
        },
        "AlterPartitionReassignments": {
            "Topics": [{"Name": "secret", "Partitions": [{"Replicas": [1]}]}]
        },
        "ListPartitionReassignments": {},
        "OffsetDelete": requests.delete_offsets("busy", "secret"),
        "DescribeClientQuotas": {},
        "AlterClientQuotas": {
            "Entries": [quota([("user", "bob")], (PRODUCER_RATE, 1e9))]
        },
        "DescribeUserScramCredentials": {"Users": [{"Name": "ann"}]},
        "AlterUserScramCredentials": {"Upsertions": [credential("bob")]},
        "DescribeQuorum": {
            "Topics": [{"TopicName": "__cluster_metadata", "Partitions": [{}]}]
        },
        "DescribeCluster": {"IncludeClusterAuthorizedOperations": True},
        "DescribeProducers": {"Topics": indexes},
        "ListConfigResources": {},
    }


def without_acls(s: Script) -> None:
    guest = log_in(s, "a principal without ACLs", "guest")
    for api, request in forbidden_requests(s).items():
        s.ask(api, "without ACLs", on=guest, **request)
    by_id = [{"TopicId": s.ids["secret"], "Name": None}]
    s.ask("Metadata", "by id, without ACLs", since=12, on=guest, Topics=by_id)
    s.ask(
        "DeleteTopics",
        "by id, without ACLs",
        since=6,
        on=guest,
        Topics=by_id,
        TimeoutMs=TIMEOUT_MS,
    )


def with_some_acls(s: Script) -> None:
    ann = log_in(s, "a producer", "ann")
    everything = None if s.highest else []
    s.ask(
        "Metadata",
        "all that a producer sees",
        on=ann,
        Topics=everything,
        IncludeTopicAuthorizedOperations=True,
    )
    s.ask("InitProducerId", "with Write on a topic", on=ann, TransactionalId=None)
    s.ask("Fetch", "with Write", on=ann, **requests.fetch(s, "mine"))
    s.ask("DeleteTopics", "with Write", on=ann, **requests.delete_topics("mine"))
    s.ask("ListGroups", "with Read on a group", on=ann)
    s.ask(
        "DescribeGroups",
        "with Read",
        on=ann,
        Groups=["my-group"],
        IncludeAuthorizedOperations=True,
    )
    s.ask(
        "OffsetCommit",
        "without Read on the topic",
        on=ann,
        **requests.commit("my-group", "mine"),
    )
    s.ask(
        "OffsetFetch",
        "without Describe on the topic",
        on=ann,
        **requests.fetch_offsets("my-group", "secret"),
    )
    s.ask(
        "OffsetFetch",
        "all that a principal sees",
        since=2,
        on=ann,
        **requests.fetch_offsets("my-group", None),
    )
    tuner, forbidden = (
        log_in(s, "a principal with AlterConfigs", "tuner"),
        forbidden_requests(s),
    )
    for api in ("AlterClientQuotas", "DescribeClientQuotas", "CreateAcls"):
        s.ask(api, "with AlterConfigs on the cluster", on=tuner, **forbidden[api])


def transactional_ids(s: Script) -> None:
    ann = log_in(s, "a transactional producer", "ann")
    for name, title in [("watched", "with Describe on the id"), ("hidden", "without ACLs on the id")]:
        s.ask("FindCoordinator", title, since=1, on=ann, KeyType=1, **requests.find_coordinator(name))
        s.ask("DescribeTransactions", title, on=ann, TransactionalIds=[name])
        stranger = Producer(s, protocols(s)[-1], name, topic="mine", exact=True, on=ann)
        stranger.id = stranger.epoch = 0
        for api, request in stranger.requests("my-group").items():
            stranger.ask(api, title, **request)
    s.ask("ListTransactions", "with Describe on one id", on=ann)
    s.ask("WriteTxnMarkers", "without ACLs", on=ann, **stranger.marker())
    for protocol in protocols(s):
        mine = Producer(s, protocol, "mine", topic="mine", on=ann)
        mine.init("with Write on the id")
        mine.ask("AddPartitionsToTxn", "without Write on a topic", **mine.partitions(("mine", 0), ("secret", 0)))
        mine.ask("Produce", "without Write on the topic", **mine.records(topic="secret"))
        mine.ask("AddOffsetsToTxn", "without Read on the group", GroupId="busy", **mine.identity)
        mine.ask("TxnOffsetCommit", "without Read on the group", **mine.offsets("busy"))
        mine.ask("AddOffsetsToTxn", "with Read on the group", GroupId="my-group", **mine.identity)
        mine.ask("TxnOffsetCommit", "without Read on the topic", **mine.offsets("my-group"))
        mine.end(False, "with Write on the id")


def delegation_tokens(s: Script) -> None:
    """Kafka has no secret for tokens, as by default."""
    ann = log_in(s, "a principal that asks for tokens", "ann")
    for verb in ("Create", "Renew", "Expire", "Describe"):
        owner = {"OwnerPrincipalType": None, "OwnerPrincipalName": None} if verb == "Create" else {}
        s.ask(f"{verb}DelegationToken", "tokens are disabled", on=ann, **owner)


SCENARIOS = [prepare, sasl, without_acls, with_some_acls, transactional_ids, delegation_tokens]
