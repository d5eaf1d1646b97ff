"""The sessions of ShareFetch and ShareAcknowledge, and requests that are refused as a whole or for a partition."""

from ..script import Script
from .members import ACCEPT, RENEW, Worker
from .requests import produce

NO_LIMITS = {"MaxWaitMs": 0, "MinBytes": 0, "MaxBytes": 0, "MaxRecords": 0, "BatchSize": 0}


def refused_requests(s: Script) -> None:
    ann = Worker.of_new_queue(s, "sessions")
    for title, changed in {
        "a null group id": {"GroupId": None},
        "an empty group id": {"GroupId": ""},
        "a null member id": {"MemberId": None},
        "an empty member id": {"MemberId": ""},
        "a long member id": {"MemberId": "m" * 37},
        "no session": {"MemberId": "nope"},
        "closing no session": {"MemberId": "nope", "ShareSessionEpoch": -1},
        "a later session epoch": {"ShareSessionEpoch": 7},
        "session epoch -2": {"ShareSessionEpoch": -2},
    }.items():
        ann.open()
        ann.fetch_nothing(title, **changed)
        ann.open()
        ann.acknowledge(title, **changed)
    ann.acknowledge("session epoch 0", ShareSessionEpoch=0)
    ann.fetch_nothing("acknowledgements that open a session", (0, 0, ACCEPT), ShareSessionEpoch=0)
    for title, changed in {
        "a renewal that waits": {"MaxWaitMs": 1},
        "a renewal with a record limit": {"MaxRecords": 1},
        "a renewal with a byte limit": {"MaxBytes": 1},
    }.items():
        ann.open()
        ann.fetch(title, (0, 0, RENEW), since=2, IsRenewAck=True, **NO_LIMITS | changed)
    ann.open()
    ann.fetch_nothing("an unknown acquire mode", since=2, ShareAcquireMode=7)


def refused_partitions(s: Script) -> None:
    ann = Worker(s, "sessions", "sessions")
    for title, where in {
        "an unknown topic": {"topic": "nope"},
        "an unknown partition": {"partition": 7},
        "a topic that is not subscribed": {"topic": "single"},
    }.items():
        ann.fetch(title, ShareSessionEpoch=0, MaxWaitMs=500, Topics=ann.topics(**where))
        ann.open()
        ann.acknowledge(title, Topics=ann.topics((0, 0, ACCEPT), **where))
    Worker(s, "no-such-group", "sessions").fetch("an unknown group", MaxWaitMs=500)


def sessions(s: Script) -> None:
    ann = Worker(s, "sessions", "sessions")
    ann.fetch_nothing("a session without topics", Topics=[])
    ann.fetch_nothing("a partition is added")
    ann.fetch_nothing("no records in a session", Topics=[])
    ann.acknowledge("no topics", Topics=[])
    ann.acknowledge("no acknowledgements")
    s.call("Produce", **produce("sessions"))
    ann.fetch("records of a partition that the session remembers", Topics=[], hiding=[])
    s.call("Produce", **produce("sessions"))
    forgotten = [{"TopicId": s.ids["sessions"], "Partitions": [0]}]
    ann.fetch_nothing("a partition is forgotten", Topics=[], ForgottenTopicsData=forgotten)
    ann.acknowledge("a record of a forgotten partition", (0, 0, ACCEPT))
    ann.fetch("a forgotten partition is added again")
    s.call("Produce", **produce("sessions"))
    ann.fetch("a new session of a member with a lock", ShareSessionEpoch=0)
    ann.fetch("closing a session", (2, 2, ACCEPT), ShareSessionEpoch=-1)
    ann.fetch_nothing("a closed session", ShareSessionEpoch=1)

    stranger = Worker(s, "sessions", "sessions", "stranger")
    stranger.fetch_again("a record of a closed session, for a member that has not joined")
    stranger.acknowledge("closing a session", ShareSessionEpoch=-1)
    ann.session = 0
    ann.fetch_again("a record of a session that ShareAcknowledge has closed")
    assert ann.on is not None
    ann.on.close()
    stranger.fetch_again("a record of a closed connection")
    ann.fetch_nothing("the session of a closed connection")


SCENARIOS = [refused_requests, refused_partitions, sessions]
