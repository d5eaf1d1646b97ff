"""OffsetCommit, OffsetFetch and OffsetDelete."""

from ..script import Script
from .groups import stable_group
from .requests import commit, delete_offsets, delete_topics, fetch_offsets


def values(s: Script) -> None:
    s.create_topic("commits", 2)
    for title, offset, fields in [
        ("an offset", 5, {"CommittedMetadata": "note", "CommittedLeaderEpoch": 0}),
        ("offset -1", -1, {"CommittedMetadata": "note"}),
        ("offset -2", -2, {}),
        ("the lowest offset", -(2**63), {}),
        ("the highest offset", 2**63 - 1, {}),
        ("null metadata", 1, {"CommittedMetadata": None}),
        ("the longest metadata", 2, {"CommittedMetadata": "m" * 4096}),
        ("too much metadata", 3, {"CommittedMetadata": "m" * 4097}),
        ("the longest metadata, not ASCII", 4, {"CommittedMetadata": "é" * 4096}),
        ("a negative epoch", 5, {"CommittedLeaderEpoch": -7}),
    ]:
        s.ask("OffsetCommit", title, **commit("simple", "commits", offset, **fields))
        s.ask("OffsetFetch", f"after {title}", **fetch_offsets("simple", "commits"))


def commits(s: Script) -> None:
    s.ask("OffsetCommit", "an unknown topic", **commit("simple", "nope"))
    s.ask("OffsetCommit", "an invalid topic", **commit("simple", "a b"))
    s.ask(
        "OffsetCommit",
        "an unknown partition",
        **commit("simple", "commits", partition=7),
    )
    s.ask(
        "OffsetCommit",
        "a negative partition",
        **commit("simple", "commits", partition=-1),
    )
    s.ask("OffsetCommit", "no topics", GroupId="simple")
    s.ask(
        "OffsetCommit", "no partitions", GroupId="simple", Topics=[{"Name": "commits"}]
    )
    s.ask("OffsetCommit", "an empty group id", **commit("", "commits"))
    s.ask("OffsetFetch", "an empty group id", **fetch_offsets("", "commits"))
    twice = (
        commit("simple", "commits", 8)["Topics"]
        + commit("simple", "commits", 7)["Topics"]
    )
    s.ask("OffsetCommit", "a repeated partition", GroupId="simple", Topics=twice)
    s.ask(
        "OffsetFetch",
        "after a repeated partition",
        **fetch_offsets("simple", "commits"),
    )
    s.ask(
        "OffsetCommit",
        "a retention time",
        RetentionTimeMs=3_600_000,
        **commit("simple", "commits"),
    )
    member = stable_group(s, "active", topic="commits")["MemberId"]
    for title, group, member_id, generation in [
        ("a generation of an unknown group", "nope", "some", 1),
        ("a member id without a generation", "simple", "some", -1),
        ("a generation of a group without members", "simple", "some", 1),
        ("a member", "active", member, 1),
        ("another generation", "active", member, 7),
        ("a member without a generation", "active", member, -1),
        ("an unknown member", "active", "nope", 1),
        ("no member of an active group", "active", "", -1),
    ]:
        s.ask(
            "OffsetCommit",
            title,
            MemberId=member_id,
            GenerationIdOrMemberEpoch=generation,
            **commit(group, "commits"),
        )


def fetches(s: Script) -> None:
    s.ask("OffsetFetch", "an unknown group", **fetch_offsets("nope", "commits"))
    s.ask("OffsetFetch", "an unknown topic", **fetch_offsets("simple", "nope"))
    s.ask(
        "OffsetFetch",
        "partitions without offsets",
        **fetch_offsets("simple", "commits", (1, 7, -1)),
    )
    s.ask(
        "OffsetFetch",
        "a repeated partition",
        **fetch_offsets("simple", "commits", (0, 0)),
    )
    s.ask("OffsetFetch", "no partitions", **fetch_offsets("simple", "commits", ()))
    s.ask("OffsetFetch", "no topics", GroupId="simple", Groups=[{"GroupId": "simple"}])
    s.ask(
        "OffsetFetch",
        "all topics",
        since=2,
        RequireStable=True,
        **fetch_offsets("simple", None),
    )
    s.ask(
        "OffsetFetch",
        "all topics, for one group",
        version=7,
        **fetch_offsets("simple", None),
    )
    s.ask(
        "OffsetFetch",
        "all topics of an unknown group",
        since=2,
        **fetch_offsets("nope", None),
    )
    groups = [
        {"GroupId": group, "Topics": None} for group in ("simple", "active", "simple")
    ]
    s.ask("OffsetFetch", "a repeated group", since=8, Groups=groups)
    s.ask("OffsetFetch", "no groups", since=8)
    s.ask(
        "OffsetFetch",
        "a member epoch",
        since=9,
        Groups=[groups[1] | {"MemberId": "nope", "MemberEpoch": 7}],
    )


def deletions(s: Script) -> None:
    stable_group(s, "workers", ProtocolType="connect")
    for title, request in {
        "an offset": delete_offsets("simple", "commits"),
        "a partition without an offset": delete_offsets("simple", "commits", 1),
        "an unknown partition": delete_offsets("simple", "commits", 7),
        "a negative partition": delete_offsets("simple", "commits", -1),
        "an unknown topic": delete_offsets("simple", "nope"),
        "no topics": {"GroupId": "simple"},
        "an unknown group": delete_offsets("nope", "commits"),
        "an empty group id": delete_offsets("", "commits"),
        "a subscribed topic": delete_offsets("active", "commits"),
        "another topic of an active group": delete_offsets("active", "read"),
        "a group that is not of consumers": delete_offsets("workers", "commits"),
    }.items():
        s.ask("OffsetDelete", title, **request)
    s.ask("OffsetFetch", "after OffsetDelete", **fetch_offsets("simple", "commits"))
    s.call("DeleteTopics", **delete_topics("commits"))
    s.create_topic("commits")
    s.ask(
        "OffsetFetch",
        "a topic that was created again",
        **fetch_offsets("active", "commits"),
    )


SCENARIOS = [values, commits, fetches, deletions]
