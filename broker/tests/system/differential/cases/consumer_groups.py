"""Consumer groups of KIP-848: ConsumerGroupHeartbeat, ConsumerGroupDescribe, and offsets with member epochs."""

from ..script import Script
from .members import ANY_PARTITIONS, JOINED, Consumer
from .requests import commit, delete_offsets, fetch_offsets

HEARTBEAT, DESCRIBE = "ConsumerGroupHeartbeat", "ConsumerGroupDescribe"


def refused_heartbeats(s: Script) -> None:
    s.create_topic("pair", 2)
    s.create_topic("single")
    ann = Consumer(s, "refused-848")
    for title, changed in {
        "an empty group id": {"GroupId": ""},
        "a blank group id": {"GroupId": " "},
        "an empty instance id": {"InstanceId": ""},
        "an empty rack": {"RackId": ""},
        "a join without a rebalance timeout": {"RebalanceTimeoutMs": -1},
        "a join with null partitions": {"TopicPartitions": None},
        "a join with partitions": {"TopicPartitions": [{"TopicId": s.ids["pair"], "Partitions": [0]}]},
        "a join without a subscription": {"SubscribedTopicNames": None},
        "an unknown assignor": {"ServerAssignor": "nope"},
        "an epoch in an unknown group": {"MemberEpoch": 1},
        "leaving an unknown group": {"MemberEpoch": -1},
        "leaving for a while without an instance id": {"MemberEpoch": -2},
        "epoch -3": {"MemberEpoch": -3},
        "an epoch without a member id": {"MemberEpoch": 1, "MemberId": ""},
    }.items():
        s.ask(HEARTBEAT, title, **ann.joining("pair", **changed))
    s.ask(DESCRIBE, "after refused heartbeats", GroupIds=[ann.group])
    nameless = Consumer(s, "nameless", "").joining("pair")
    if member := s.ask(HEARTBEAT, "a join without a member id", **nameless, **JOINED)["MemberId"]:
        s.aliases[member] = "a new id"
    for title, topics in {"no topics": (), "an unknown topic": ("nope",), "an invalid topic": ("a b",)}.items():
        Consumer(s, f"with {title}").join(*topics, title=f"a join with {title}")


def one_member(s: Script) -> None:
    ann = Consumer(s, "alone").join("pair", title="the first member", RackId="east").settle(2)
    ann.beat("nothing has changed")
    everything = ann.joining("pair", MemberEpoch=ann.epoch, TopicPartitions=ann.assigned)
    ann.beat("all fields", **everything)
    s.ask(DESCRIBE, "a stable group", GroupIds=["alone"], IncludeAuthorizedOperations=True)
    s.ask(HEARTBEAT, "an unknown member", **ann.identity | {"MemberId": "nope"})
    s.ask(HEARTBEAT, "an unknown member leaves", **ann.identity | {"MemberId": "nope", "MemberEpoch": -1})
    s.ask(HEARTBEAT, "a later epoch", **ann.identity | {"MemberEpoch": ann.epoch + 7})
    ann.beat("a fenced member joins again", **ann.joining("pair"))

    previous, owned = ann.epoch, ann.assigned
    ann.beat(SubscribedTopicNames=["pair", "single", "pair"])
    ann.wait_for(3)
    lost = ann.identity | {"MemberEpoch": previous}
    s.ask(HEARTBEAT, "the previous epoch with its partitions", **lost, TopicPartitions=owned, **JOINED)
    s.ask(HEARTBEAT, "the previous epoch with null partitions", **lost)
    foreign = [{"TopicId": s.ids["pair"], "Partitions": [0, 1, 2]}]
    s.ask(HEARTBEAT, "the previous epoch with other partitions", **lost, TopicPartitions=foreign)
    ann.settle(3)
    s.ask(DESCRIBE, "a repeated topic in the subscription", GroupIds=["alone"])
    ann.beat(SubscribedTopicNames=[])
    ann.settle(0)
    s.ask(DESCRIBE, "a member without a subscription", GroupIds=["alone"])
    ann.leave("the last member leaves")
    s.ask(DESCRIBE, "an empty group", GroupIds=["alone"])
    s.ask(DESCRIBE, "unknown, empty and repeated ids", GroupIds=["nope", "", "alone", "alone"])
    s.ask(DESCRIBE, "no groups")


def two_members(s: Script) -> None:
    ann = Consumer(s, "couple").join("pair", ServerAssignor="range").settle(2)
    before = ann.epoch
    bob = Consumer(s, "couple", "bob").join("pair", title="the second member", ServerAssignor="range")
    ann.wait_for(1)
    name = f"{HEARTBEAT} v{s.version(HEARTBEAT)}: a member must give up a partition"
    s.record(name, {"KeepsEpoch": ann.epoch == before})
    bob.beat()
    bob.beat("a partition is not yet given up")
    s.ask(DESCRIBE, "a partition is not yet given up", GroupIds=["couple"], ignoring=ANY_PARTITIONS)
    s.ask("ListGroups", "a reconciling group", only=["Groups[couple]"])
    ann.beat("a member has given up a partition", TopicPartitions=ann.assigned, **JOINED)
    bob.beat("a partition has become free", ignoring=ANY_PARTITIONS)
    bob.settle(1)
    s.ask(DESCRIBE, "two members", GroupIds=["couple"], ignoring=ANY_PARTITIONS)
    bob.leave("a member leaves")
    ann.settle(2)
    s.ask(DESCRIBE, "after a member has left", GroupIds=["couple"])


def static_members(s: Script) -> None:
    old = Consumer(s, "fixed", "old").join("pair", InstanceId="one").settle(2)
    new = Consumer(s, "fixed", "new")
    s.ask(HEARTBEAT, "an instance id that is in use", **new.joining("pair", InstanceId="one"))
    s.ask(HEARTBEAT, "the instance id of another member", **old.identity | {"MemberId": "new"}, InstanceId="one")
    s.ask(HEARTBEAT, "an unknown instance id", **old.identity, InstanceId="nope")
    s.ask(HEARTBEAT, "a static member leaves for a while", **old.identity | {"MemberEpoch": -2}, InstanceId="one")
    s.ask(DESCRIBE, "a static member is away", GroupIds=["fixed"])
    new.beat("a static member returns", **new.joining("pair", InstanceId="one"))
    s.ask(HEARTBEAT, "a replaced static member", **old.identity, InstanceId="one")
    s.ask(DESCRIBE, "a static member has returned", GroupIds=["fixed"])
    s.ask("LeaveGroup", "a static member of KIP-848", since=3, GroupId="fixed", Members=[{"GroupInstanceId": "one"}])
    s.ask(DESCRIBE, "after LeaveGroup", GroupIds=["fixed"], only=["Groups[fixed]"])


def patterns(s: Script) -> None:
    if not s.highest:
        return
    for topic in ("logs-1", "logs.2"):
        s.create_topic(topic)
    ann = Consumer(s, "patterns")
    for pattern in ("[", "(?=logs)", r"(l)\1", "l{1001}"):
        s.ask(HEARTBEAT, f"the pattern {pattern}", **ann.joining(SubscribedTopicRegex=pattern), **JOINED)
    ann.join(title="a pattern", SubscribedTopicNames=None, SubscribedTopicRegex="logs.*").settle(2)
    s.ask(DESCRIBE, "a pattern", GroupIds=["patterns"])
    ann.beat(SubscribedTopicRegex=r"^logs|\Qlogs.\E\d|pair")
    ann.settle(3)
    s.ask(DESCRIBE, "a pattern that must match the whole name", GroupIds=["patterns"])
    ann.beat(SubscribedTopicNames=["single"], SubscribedTopicRegex="")
    ann.settle(1)
    s.ask(DESCRIBE, "an empty pattern", GroupIds=["patterns"])


def offsets(s: Script) -> None:
    ann = Consumer(s, "progress").join("pair").settle(2)
    first = ann.epoch
    ann.beat(SubscribedTopicNames=["pair", "single"])
    ann.settle(3)
    for title, member, epoch, topic in [
        ("a member epoch", "ann", ann.epoch, "pair"),
        ("the epoch in which the partition was assigned", "ann", first, "pair"),
        ("an epoch before the partition was assigned", "ann", first, "single"),
        ("a later member epoch", "ann", ann.epoch + 1, "pair"),
        ("a topic that is not assigned", "ann", ann.epoch, "read"),
        ("a member without an epoch", "ann", -1, "pair"),
        ("an unknown member of KIP-848", "nope", ann.epoch, "pair"),
        ("no member of an active group of KIP-848", "", -1, "pair"),
    ]:
        s.ask("OffsetCommit", title, MemberId=member, GenerationIdOrMemberEpoch=epoch, **commit("progress", topic))
    wanted = fetch_offsets("progress", "pair")["Groups"][0]
    for title, member, epoch in [
        ("the member's epoch", "ann", ann.epoch),
        ("an earlier member epoch", "ann", first),
        ("a later member epoch", "ann", ann.epoch + 1),
        ("a member without an epoch", "ann", -1),
        ("an unknown member of KIP-848", "nope", ann.epoch),
        ("no member of an active group of KIP-848", None, -1),
    ]:
        s.ask("OffsetFetch", title, since=9, Groups=[wanted | {"MemberId": member, "MemberEpoch": epoch}])
    s.ask("OffsetDelete", "a subscribed topic of KIP-848", **delete_offsets("progress", "pair"))
    s.ask("OffsetDelete", "another topic of KIP-848", **delete_offsets("progress", "read"))
    s.ask("DeleteGroups", "a group of KIP-848 with a member", GroupsNames=["progress"])
    ann.leave()
    s.ask("OffsetCommit", "an empty group of KIP-848", **commit("progress", "pair", 5))
    s.ask("OffsetFetch", "an empty group of KIP-848", **fetch_offsets("progress", "pair"))
    s.ask("DeleteGroups", "an empty group of KIP-848", GroupsNames=["progress"])
    s.ask("OffsetFetch", "a deleted group of KIP-848", **fetch_offsets("progress", "pair"))
    s.ask(DESCRIBE, "a deleted group", GroupIds=["progress"])


SCENARIOS = [refused_heartbeats, one_member, two_members, static_members, patterns, offsets]
