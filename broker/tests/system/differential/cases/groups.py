"""FindCoordinator, the membership of groups, and the requests that list, describe and delete them."""

from typing import Any

from ..codec import Message
from ..connection import Connection
from ..script import Script
from .requests import (
    commit,
    delete_records,
    describe_configs,
    fetch,
    find_coordinator,
    join,
    leave,
    list_offsets,
    metadata,
    produce,
)

OFFSETS = "__consumer_offsets"
# An empty assignment of the consumer protocol.
ASSIGNMENT = bytes(10)
PROTOCOL = {"ProtocolType": "consumer", "ProtocolName": "range"}


def invite(s: Script, alias: str, group: str, on: Connection | None = None) -> str:
    """Gets the id with which a new member joins, in the versions that need one."""
    if s.version("JoinGroup") < 4:
        return ""
    member = s.ask("JoinGroup", f"{alias} without an id", on=on, **join(group))[
        "MemberId"
    ]
    s.aliases[member] = alias
    return member


def joined(s: Script, alias: str, response: Message) -> Message:
    """The fields by which a member that has joined identifies itself, except for the group."""
    s.aliases[response["MemberId"]] = alias
    return {"MemberId": response["MemberId"], "GenerationId": response["GenerationId"]}


def stable_group(s: Script, group: str, **fields: Any) -> Message:
    """Makes a group with one member. Returns the fields of its heartbeat."""
    response = s.call("JoinGroup", **join(group, **fields))
    if response["ErrorCode"]:
        response = s.call(
            "JoinGroup", **join(group, MemberId=response["MemberId"], **fields)
        )
    member = {"GroupId": group, **joined(s, f"member of {group}", response)}
    parts = [{"MemberId": member["MemberId"], "Assignment": ASSIGNMENT}]
    s.call(
        "SyncGroup",
        ProtocolType=response["ProtocolType"],
        ProtocolName="range",
        Assignments=parts,
        **member,
    )
    return member


def coordinators(s: Script) -> None:
    # These three groups belong to different partitions of the internal topic.
    for group in "abc":
        s.wait(
            "FindCoordinator",
            lambda found: not found["Coordinators"][0]["ErrorCode"],
            **find_coordinator(group),
        )
        s.wait(
            "DescribeGroups",
            lambda found: not found["Groups"][0]["ErrorCode"],
            version=5,
            Groups=[group],
        )
    s.ask("FindCoordinator", "a group", **find_coordinator("some"))
    s.ask("FindCoordinator", "an empty name", **find_coordinator(""))
    s.ask(
        "FindCoordinator", "repeated groups", since=4, **find_coordinator("a", "b", "a")
    )
    s.ask("FindCoordinator", "no groups", since=4)
    s.ask(
        "FindCoordinator", "a share group", since=1, KeyType=2, **find_coordinator("a")
    )
    s.ask("FindCoordinator", "a share group, too early", version=5, KeyType=2, **find_coordinator("a"))
    s.ask(
        "FindCoordinator",
        "an unknown key type",
        since=1,
        KeyType=9,
        **find_coordinator("a"),
    )


def internal_topic(s: Script) -> None:
    s.ids[OFFSETS] = s.call("Metadata", **metadata(OFFSETS))["Topics"][0]["TopicId"]
    s.aliases[s.ids[OFFSETS]] = f"id of {OFFSETS}"
    s.ask("Metadata", "the internal topic", **metadata(OFFSETS))
    s.ask("ListOffsets", "the internal topic", **list_offsets(OFFSETS))
    s.ask("Fetch", "the internal topic", **fetch(s, OFFSETS))
    s.ask("Produce", "the internal topic", **produce(OFFSETS))
    s.ask("DeleteRecords", "the internal topic", **delete_records(OFFSETS, 0))
    s.ask(
        "DescribeConfigs",
        "the internal topic",
        **describe_configs(OFFSETS, "cleanup.policy"),
    )
    s.ask(
        "DescribeProducers",
        "the internal topic",
        Topics=[{"Name": OFFSETS, "PartitionIndexes": [0]}],
    )


def refused_joins(s: Script) -> None:
    for title, request in {
        "an empty group id": join(""),
        "a short session": join("refused", SessionTimeoutMs=5999),
        "a long session": join("refused", SessionTimeoutMs=1_800_001),
        "a negative session": join("refused", SessionTimeoutMs=-1),
        "no protocol type": join("refused", ProtocolType=""),
        "no protocols": join("refused", Protocols=[]),
        "an unknown member of an unknown group": join("refused", MemberId="nope"),
    }.items():
        s.ask("JoinGroup", title, **request)
    for title, group in {"an unknown group": "nope", "an empty group id": ""}.items():
        s.ask(
            "SyncGroup",
            title,
            **PROTOCOL,
            GroupId=group,
            MemberId="nope",
            GenerationId=1,
        )
        s.ask("Heartbeat", title, GroupId=group, MemberId="nope", GenerationId=1)
        s.ask("LeaveGroup", title, **leave(group, "nope"))
    s.ask("DescribeGroups", "after refused joins", Groups=["refused"])


def rebalances(s: Script) -> None:
    response = s.ask(
        "JoinGroup",
        "the first member",
        **join("team", MemberId=invite(s, "ann", "team")),
    )
    ann = {"GroupId": "team", **joined(s, "ann", response)}
    progress = commit("team", "read") | {
        "MemberId": ann["MemberId"],
        "GenerationIdOrMemberEpoch": 1,
    }
    s.ask("Heartbeat", "before the assignment", **ann)
    s.ask("DescribeGroups", "before the assignment", Groups=["team"])
    s.ask("OffsetCommit", "before the assignment", **progress)
    s.ask(
        "SyncGroup",
        "another protocol",
        since=5,
        ProtocolType="consumer",
        ProtocolName="nope",
        **ann,
    )
    parts = [
        {"MemberId": member, "Assignment": ASSIGNMENT}
        for member in (ann["MemberId"], "nope")
    ]
    s.ask("SyncGroup", "the leader", **PROTOCOL, Assignments=parts, **ann)
    s.ask("SyncGroup", "a null protocol", since=5, **ann)
    for title, changed in {
        "a member": {},
        "another generation": {"GenerationId": 7},
        "a negative generation": {"GenerationId": -1},
        "an unknown member": {"MemberId": "nope"},
        "an empty member id": {"MemberId": ""},
    }.items():
        s.ask("Heartbeat", title, **ann | changed)
        s.ask("SyncGroup", title, **PROTOCOL, **ann | changed)
    s.ask("JoinGroup", "an unknown member", **join("team", MemberId="nope"))
    s.ask("JoinGroup", "another protocol type", **join("team", ProtocolType="connect"))
    s.ask("JoinGroup", "another protocol", **join("team", Protocols=[{"Name": "nope"}]))

    second = s.connect(client=None)
    request = join("team", MemberId=invite(s, "bob", "team", second))
    waiting = s.start("JoinGroup", "the second member", on=second, **request)
    s.wait("Heartbeat", lambda response: response["ErrorCode"], **ann)
    s.ask("Heartbeat", "during a rebalance", **ann)
    s.ask("SyncGroup", "during a rebalance", **PROTOCOL, **ann)
    s.ask("DescribeGroups", "during a rebalance", Groups=["team"])
    s.ask("OffsetCommit", "during a rebalance", **progress)
    ann |= joined(
        s,
        "ann",
        s.ask(
            "JoinGroup",
            "the leader joins again",
            **join("team", MemberId=ann["MemberId"]),
        ),
    )
    bob = {"GroupId": "team", **joined(s, "bob", waiting())}
    waiting = s.start(
        "SyncGroup", "a member without a part", on=second, **PROTOCOL, **bob
    )
    s.ask(
        "SyncGroup", "the second generation", **PROTOCOL, Assignments=parts[:1], **ann
    )
    waiting()
    s.ask(
        "JoinGroup",
        "a follower joins again",
        on=second,
        **join("team", MemberId=bob["MemberId"]),
    )
    s.ask(
        "DescribeGroups",
        "a stable group",
        Groups=["team"],
        IncludeAuthorizedOperations=True,
    )

    s.ask("LeaveGroup", "an unknown member", **leave("team", "nope"))
    s.ask("LeaveGroup", "an empty member id", **leave("team", ""))
    s.ask("LeaveGroup", "no members", since=3, GroupId="team")
    s.ask("LeaveGroup", "a member", **leave("team", bob["MemberId"]))
    s.ask("Heartbeat", "after a member has left", **ann)
    s.ask("LeaveGroup", "the last member", **leave("team", ann["MemberId"]))
    s.ask("Heartbeat", "an empty group", **ann)
    s.ask("DescribeGroups", "an empty group", Groups=["team"])


def static_members(s: Script) -> None:
    if not s.highest:
        return
    old = stable_group(s, "static", GroupInstanceId="one") | {"GroupInstanceId": "one"}
    response = s.ask(
        "JoinGroup", "a static member restarts", **join("static", GroupInstanceId="one")
    )
    new = old | joined(s, "restarted", response)
    s.ask("SyncGroup", "a static member restarts", **PROTOCOL, **new)
    s.ask("Heartbeat", "a fenced member", **old)
    s.ask("SyncGroup", "a fenced member", **PROTOCOL, **old)
    s.ask(
        "JoinGroup",
        "a fenced member",
        **join("static", MemberId=old["MemberId"], GroupInstanceId="one"),
    )
    s.ask("Heartbeat", "an unknown instance", **new | {"GroupInstanceId": "nope"})
    s.ask("DescribeGroups", "a static member", Groups=["static"])
    members = [
        {"MemberId": old["MemberId"], "GroupInstanceId": "one"},
        {"GroupInstanceId": "nope"},
    ]
    s.ask(
        "LeaveGroup", "fenced and unknown instances", GroupId="static", Members=members
    )
    s.ask(
        "LeaveGroup",
        "by instance",
        GroupId="static",
        Members=[{"GroupInstanceId": "one"}],
    )


def long_names(s: Script) -> None:
    opaque = ["MemberId", "Leader"]
    s.ask(
        "JoinGroup",
        "a long client id",
        on=s.connect("c" * 5000),
        only=["."],
        ignoring=opaque,
        **join("long-client"),
    )
    s.ask("OffsetCommit", "a long group id", **commit("g" * 5000, "read"))
    s.call("DeleteGroups", GroupsNames=["g" * 5000])


def administration(s: Script) -> None:
    stable_group(s, "busy")
    s.call("OffsetCommit", **commit("idle", "read"))
    ours = [".", "Groups[busy]", "Groups[idle]", "Groups[team]"]
    s.ask("ListGroups", "all groups", only=ours)
    for states in (["Stable"], ["EMPTY", "nope"], ["nope"], [""]):
        s.ask(
            "ListGroups",
            f"the states {states}",
            since=4,
            only=ours,
            StatesFilter=states,
        )
    for types in (["Classic"], ["consumer"], ["nope"]):
        s.ask("ListGroups", f"the types {types}", since=5, only=ours, TypesFilter=types)
    s.ask("DescribeGroups", "a group with only offsets", Groups=["idle"])
    s.ask(
        "DescribeGroups",
        "an unknown group",
        Groups=["nope"],
        IncludeAuthorizedOperations=True,
    )
    s.ask("DescribeGroups", "an empty group id", Groups=[""])
    s.ask("DescribeGroups", "a repeated group", Groups=["idle", "idle"])
    s.ask("DescribeGroups", "no groups")
    s.ask(
        "DeleteGroups", "groups in each state", GroupsNames=["busy", "idle", "nope", ""]
    )
    s.ask("DeleteGroups", "a deleted group", GroupsNames=["idle"])
    s.ask("DeleteGroups", "a repeated group", GroupsNames=["team", "team"])
    s.ask("DeleteGroups", "no groups")
    s.ask("ListGroups", "after DeleteGroups", only=ours)


SCENARIOS = [
    coordinators,
    internal_topic,
    refused_joins,
    rebalances,
    static_members,
    long_names,
    administration,
]
