"""The members of share groups, and the requests that describe, reset and delete their offsets."""

from ..batches import T, batch
from ..script import Script
from .configs import GROUP, read_back
from .group_configs import RESET
from .members import ACCEPT, REJECT, RELEASE, Worker, forget, reset, share_offsets
from .requests import find_coordinator, produce

HEARTBEAT, DESCRIBE = "ShareGroupHeartbeat", "ShareGroupDescribe"
OFFSETS, ALTER, DELETE = "DescribeShareGroupOffsets", "AlterShareGroupOffsets", "DeleteShareGroupOffsets"


def refused_heartbeats(s: Script) -> None:
    ann = Worker(s, "refused-share", "single")
    for title, changed in {
        "an empty group id": {"GroupId": ""},
        "an empty member id": {"MemberId": ""},
        "a long member id": {"MemberId": "m" * 37},
        "an empty rack": {"RackId": ""},
        "a join without a subscription": {"SubscribedTopicNames": None},
        "a join with no topics": {"SubscribedTopicNames": []},
        "an epoch in an unknown group": {"MemberEpoch": 1},
        "leaving an unknown group": {"MemberEpoch": -1},
        "epoch -2": {"MemberEpoch": -2},
    }.items():
        s.ask(HEARTBEAT, title, **ann.joining("single", **changed))
    s.ask(DESCRIBE, "after refused heartbeats", GroupIds=[ann.group])
    Worker(s, "waiting", "nope").join("nope", title="a join with an unknown topic")


def members(s: Script) -> None:
    ann = Worker(s, "crew", "single").join("single", title="the first member", RackId="east").wait_for(1)
    ann.beat("nothing has changed")
    ann.beat("all fields", SubscribedTopicNames=["single"], RackId="east")
    s.ask(DESCRIBE, "a stable group", GroupIds=["crew"], IncludeAuthorizedOperations=True)
    s.ask(HEARTBEAT, "an unknown member", **ann.identity | {"MemberId": "nope"})
    s.ask(HEARTBEAT, "an unknown member leaves", **ann.identity | {"MemberId": "nope", "MemberEpoch": -1})
    s.ask(HEARTBEAT, "a later epoch", **ann.identity | {"MemberEpoch": ann.epoch + 7})
    ann.beat("a fenced member joins again", **ann.joining("single"))
    bob = Worker(s, "crew", "single", "bob").join("single", title="the second member").wait_for(1)
    s.ask(DESCRIBE, "two members share a partition", GroupIds=["crew"])
    bob.beat(SubscribedTopicNames=["pair"])
    bob.wait_for(2)
    s.ask(DESCRIBE, "another subscription", GroupIds=["crew"])
    key = find_coordinator(f"crew:{'A' * 21}Q:0")
    s.ask("FindCoordinator", "the state of a share group", since=6, KeyType=2, **key)
    s.ask(OFFSETS, "a group that has not fetched", **share_offsets("crew", None))
    s.ask(ALTER, "a group with members", **reset("crew", "single"))
    s.ask(DELETE, "a group with members", **forget("crew", "single"))
    s.ask("DeleteGroups", "a share group with members", GroupsNames=["crew"])
    bob.leave("a member leaves")
    ann.leave()
    s.ask(DESCRIBE, "an empty group", GroupIds=["crew"])
    s.ask(DESCRIBE, "unknown, empty and repeated ids", GroupIds=["nope", "", "crew", "crew"])
    s.ask(DESCRIBE, "no groups")


def offsets(s: Script) -> None:
    ann = Worker.of_new_queue(s, "backlog")
    s.call("Produce", **produce("backlog", batch([T] * 10)))
    ann.fetch(None)
    ann.describe_offsets("all records are locked")
    ann.acknowledge(None, (0, 1, ACCEPT), (4, 4, ACCEPT), (6, 6, REJECT))
    # Kafka stores the start offset only with the next change.
    ann.acknowledge(None, (2, 2, RELEASE))
    ann.describe_offsets("some records are settled")
    ann.leave()
    for title, request in {
        "all topics": share_offsets("backlog", None),
        "no topics": {"Groups": [{"GroupId": "backlog", "Topics": []}]},
        "no groups": {},
        "a topic that the group has not read": share_offsets("backlog", "single"),
        "an unknown topic": share_offsets("backlog", "nope"),
        "an unknown partition": share_offsets("backlog", "backlog", 7),
        "a negative partition": share_offsets("backlog", "backlog", -1),
        "an unknown group": share_offsets("nope", "backlog"),
        "all topics of an unknown group": share_offsets("nope", None),
        "an empty group id": share_offsets("", "backlog"),
    }.items():
        s.ask(OFFSETS, title, **request)
    for title, request in {
        "an unknown topic": reset("backlog", "nope"),
        "an unknown partition": reset("backlog", "backlog", partition=7),
        "a negative partition": reset("negative", "backlog", partition=-1),
        "no topics": {"GroupId": "backlog"},
        "an empty group id": reset("", "backlog"),
    }.items():
        s.ask(ALTER, title, **request)
    starts = {"an offset after the end": 99, "offset -1": -1, "offset -2": -2, "an earlier offset": 1}
    for title, offset in starts.items():
        s.ask(ALTER, title, **reset("backlog", "backlog", offset))
        ann.describe_offsets(f"after {title}")


def deletions(s: Script) -> None:
    s.ask(ALTER, "an unknown group", **reset("early", "backlog", 3))
    s.ask(OFFSETS, "a group that a reset has created", **share_offsets("early", None))
    s.ask(DESCRIBE, "a group that a reset has created", GroupIds=["early"])
    for title, request in {
        "an unknown group": forget("nope", "backlog"),
        "an empty group id": forget("", "backlog"),
        "no topics": forget("early"),
        "an unknown topic": forget("early", "nope"),
        "a topic that the group has not read": forget("early", "single"),
        "a topic": forget("early", "backlog"),
        "a topic again": forget("early", "backlog"),
    }.items():
        s.ask(DELETE, title, **request)
    s.ask(OFFSETS, "deleted offsets", **share_offsets("early", "backlog"))
    s.ask(OFFSETS, "all topics after a deletion", **share_offsets("early", None))
    s.ask("DeleteGroups", "an empty share group", GroupsNames=["backlog"])
    s.ask(DESCRIBE, "a deleted group", GroupIds=["backlog"])
    s.ask(OFFSETS, "a deleted group", **share_offsets("backlog", "backlog"))
    read_back(s, "deleting a share group", "backlog", RESET, kind=GROUP)
    s.call(ALTER, **reset("resumed", "backlog", 3))
    Worker(s, "resumed", "backlog").join("backlog").wait_for(1).fetch("after a reset")


SCENARIOS = [refused_heartbeats, members, offsets, deletions]
