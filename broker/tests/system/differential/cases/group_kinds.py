"""Requests for one kind of group that name a group of another kind, and groups that change their kind."""

from ..codec import Message
from ..script import Script
from . import requests
from .groups import PROTOCOL, stable_group
from .members import Consumer, Worker, forget, reset, share_offsets

KINDS = ["a-classic", "a-consumer", "a-share"]


def share_requests(s: Script, group: str, topic: str) -> dict[str, Message]:
    return {
        "ShareGroupHeartbeat": Worker(s, group, topic, "new").joining(topic),
        "DescribeShareGroupOffsets": share_offsets(group, topic),
        "AlterShareGroupOffsets": reset(group, topic),
        "DeleteShareGroupOffsets": forget(group, topic),
    }


def classic_requests(group: str) -> dict[str, Message]:
    member = {"GroupId": group, "MemberId": "ann", "GenerationId": 1}
    return {
        "Heartbeat": member,
        "SyncGroup": member | PROTOCOL,
        "LeaveGroup": requests.leave(group, "nope"),
        "JoinGroup": requests.join(group, "single", ProtocolType="connect"),
    }


def mixed(s: Script) -> None:
    stable_group(s, "a-classic", topic="single")
    Consumer(s, "a-consumer").join("single").settle(1)
    worker = Worker(s, "a-share", "single").join("single").wait_for(1)
    ours = [".", *(f"Groups[{group}]" for group in KINDS)]
    s.ask("ListGroups", "each kind", only=ours)
    for types in (["consumer"], ["SHARE"], ["classic", "share"], ["streams"]):
        s.ask("ListGroups", f"each kind, with the types {types}", since=5, only=ours, TypesFilter=types)
    s.ask("ListGroups", "each kind, if it is stable", since=4, only=ours, StatesFilter=["stable"])
    s.ask("DescribeGroups", "each kind", only=ours, Groups=KINDS)
    s.ask("DescribeGroups", "each kind", version=5, only=ours, Groups=KINDS)
    for api in ("ConsumerGroupDescribe", "ShareGroupDescribe"):
        s.ask(api, "each kind", only=ours, GroupIds=KINDS)
    for group in ("a-classic", "a-consumer"):
        for api, request in share_requests(s, group, "single").items():
            s.ask(api, f"the group {group}", **request)
    for group in ("a-consumer", "a-share"):
        for api, request in classic_requests(group).items():
            s.ask(api, f"the group {group}", **request)
    s.ask("ConsumerGroupHeartbeat", "an epoch in a classic group", GroupId="a-classic", MemberId="ann", MemberEpoch=1)
    worker.leave()
    for api, request in {
        "ConsumerGroupHeartbeat": Consumer(s, "a-share").joining("single"),
        "JoinGroup": requests.join("a-share", "single"),
        "OffsetCommit": requests.commit("a-share", "single"),
        "OffsetFetch": requests.fetch_offsets("a-share", "single"),
        "OffsetDelete": requests.delete_offsets("a-share", "single"),
    }.items():
        s.ask(api, "an empty share group", **request)


def empty_groups(s: Script) -> None:
    s.call("OffsetCommit", **requests.commit("changing", "single", 4))
    s.ask("ShareGroupHeartbeat", "a group with only offsets", **Worker(s, "changing", "single").joining("single"))
    ann = Consumer(s, "changing").join("single", title="a group with only offsets").settle(1)
    s.ask("OffsetFetch", "after a change to KIP-848", **requests.fetch_offsets("changing", "single"))
    ann.leave()
    s.ask("ListGroups", "an empty group of KIP-848", only=["Groups[changing]"])
    s.ask("ShareGroupHeartbeat", "an empty group of KIP-848", **Worker(s, "changing", "single").joining("single"))
    stable_group(s, "changing", topic="single")
    s.ask("ListGroups", "after a change to the classic protocol", only=["Groups[changing]"])
    s.ask("OffsetFetch", "after a change to the classic protocol", **requests.fetch_offsets("changing", "single"))


def migration(s: Script) -> None:
    stable_group(s, "connectors", ProtocolType="connect")
    s.ask("ConsumerGroupHeartbeat", "a group that is not of consumers", **Consumer(s, "connectors").joining("single"))
    old = stable_group(s, "moving", topic="single")
    ann = Consumer(s, "moving").join("pair", title="a running classic group").wait_for(2)
    s.ask("ListGroups", "a converted group", only=["Groups[moving]"])
    s.ask("Heartbeat", "a converted group", **old)
    progress = {"MemberId": old["MemberId"], "GenerationIdOrMemberEpoch": old["GenerationId"]}
    s.ask("OffsetCommit", "a classic member of a converted group", **progress, **requests.commit("moving", "single"))
    again = requests.join("moving", "single", MemberId=old["MemberId"])
    old["GenerationId"] = s.ask("JoinGroup", "a converted group", ignoring=["GenerationId"], **again)["GenerationId"]
    s.ask("SyncGroup", "a converted group", **PROTOCOL, **old)
    s.ask("Heartbeat", "a reconciled member of a converted group", **old)
    s.ask("Heartbeat", "another generation of a converted group", **old | {"GenerationId": 77})
    s.ask("ConsumerGroupDescribe", "a converted group", GroupIds=["moving"])
    ann.leave()
    s.ask("ListGroups", "only classic members remain", only=["Groups[moving]"], ignoring=["GroupState"])
    s.ask("LeaveGroup", "a converted group", **requests.leave("moving", old["MemberId"]))


SCENARIOS = [mixed, empty_groups, migration]
