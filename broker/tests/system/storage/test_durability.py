"""Checks that no answer to a produce request, and no vote, leaves before its fdatasync(2) has returned.

There are two kinds of tests. *Slowed* tests delay every fdatasync of some nodes. Then no answer may arrive earlier than
the delay. *Traced* tests record the system calls with strace, and check their order.
"""

import contextlib
import time
import uuid
from dataclasses import dataclass

import pytest

import strace
import wire
from cluster import NOT_YET, Cluster
from until import TimedOut, until

TITLE = "nothing is answered before it is durable"
SECONDS = 420
TOPIC = "lines"
DELAY = 0.2
RECORDS = 15
TRACED_RECORDS = 5
VOTE_TRIALS = 2
VOTE_DELAY_MIN = 2.0
# A deposed leader refuses new records with NOT_LEADER_OR_FOLLOWER, and ends pending records with REQUEST_TIMED_OUT.
LEADER_CHANGE_ERRORS = {6, 7}


@dataclass(frozen=True)
class Answered:
    """An acknowledged record, and the connection that carried it."""

    marker: str
    broker: int
    own_port: int
    seconds: float


def play(stage, report):
    cluster = Cluster(stage).start().wait_ready()
    cluster.create_topic(TOPIC, 1)
    _slowed_produce(cluster, report)
    _traced_produce(stage, cluster, report)
    for trial in range(VOTE_TRIALS):
        _slowed_vote(cluster, report, trial)
    _traced_vote(stage, cluster, report)


def _leader_and_followers(cluster):
    leader = cluster.wait_led(TOPIC, 1)[0]
    return leader, [broker for broker in cluster.brokers if broker != leader]


def _slowed_produce(cluster, report):
    """Slows two of three brokers. Every majority includes one of them, so every answer must be late."""
    usual = _produce_times(cluster)
    report.check(
        "without a delay, answers take less than 100 ms",
        min(usual) < DELAY / 2,
        f"median {_median(usual):.4f} s",
    )
    for places in (0, 1), (0, 2), (1, 2):
        kind = "the leader and a follower" if 0 in places else "both followers"
        with _slowed(cluster, places):
            times = _produce_times(cluster)
        report.check(
            f"with every fdatasync of {kind} 200 ms late, no answer takes less",
            min(times) >= DELAY,
            f"fastest {min(times):.3f} s, median {_median(times):.3f} s, {RECORDS} records",
        )
    for place, kind in enumerate(("the leader", "one follower")):
        with _slowed(cluster, [place]):
            times = _produce_times(cluster)
        report.note(
            f"median answer with every fdatasync of {kind} alone 200 ms late", f"{_median(times):.4f} s"
        )


@contextlib.contextmanager
def _slowed(cluster, places):
    """Slows the brokers at these places. The current leader has place 0, and its followers have 1 and 2."""
    leader, followers = _leader_and_followers(cluster)
    brokers = [leader, *followers]

    with contextlib.ExitStack() as stack:
        for place in places:
            stack.enter_context(strace.slow_fdatasync(cluster.brokers[brokers[place]], DELAY))
        yield


def _produce_times(cluster: Cluster) -> list[float]:
    return [record.seconds for record in _produce(cluster, RECORDS)]


def _produce(cluster: Cluster, count: int) -> list[Answered]:
    """Sends records to the current leader until `count` of them are acknowledged.

    The partition gets another leader if a disk stalls, as it can on a busy machine. Each attempt has its own marker
    and its own time, so a failed attempt cannot make a later answer look late or durable.
    """
    answered: list[Answered] = []

    def send_the_rest() -> list[Answered] | None:
        leader, _ = _leader_and_followers(cluster)
        with wire.Connection(cluster.kafka(leader)) as connection:
            while len(answered) < count:
                marker = f"marker-{uuid.uuid4()}"
                try:
                    _, seconds = connection.produce(TOPIC, 0, marker.encode())
                except wire.ProduceError as error:
                    if error.code in LEADER_CHANGE_ERRORS:
                        return None
                    raise

                answered.append(Answered(marker, leader, connection.local_port, seconds))
        return answered

    return until(f"{count} records are acknowledged", send_the_rest, 90)


def _traced_produce(stage, cluster, report):
    with contextlib.ExitStack() as stack:
        traces = {
            broker: stack.enter_context(strace.Traced(process, stage.dir / f"trace-{broker}"))
            for broker, process in cluster.brokers.items()
        }
        # strace may write the last answer only with the next call, so one more record follows.
        *records, _ = _produce(cluster, TRACED_RECORDS + 1)
    calls = {broker: trace.calls() for broker, trace in traces.items()}
    for number, record in enumerate(records, 1):
        leader = record.broker
        answer = strace.answer_after(calls[leader], record.marker, cluster.kafka_port[leader], record.own_port)
        syncs = {broker: strace.first_sync_covering(seen, record.marker) for broker, seen in calls.items()}
        if answer is None:
            report.check(f"traced record {number}: its answer is in the trace", False, f"of broker {leader}")
            continue
        ahead = {broker: answer.begin - sync.end for broker, sync in syncs.items() if sync}
        covered = sum(by >= 0 for by in ahead.values())
        report.check(
            f"traced record {number}: two of three brokers have synced it before its answer leaves",
            covered >= 2,
            "before the answer, in ms, by broker: "
            + ", ".join(f"{broker}: {by * 1000:.2f}" for broker, by in sorted(ahead.items())),
        )


def _slowed_vote(cluster, report, trial):
    """Kills the leading manager and slows one of the two others by D. Neither can be elected before D has passed.

    Each needs the vote of the other. If the slowed one votes, its vote is late. If it campaigns, its own vote is late.
    """
    usual = _manager_failover(cluster)
    delay = max(VOTE_DELAY_MIN, 4 * usual)
    leader = until("a manager leads", cluster.leading_manager, 30, ignoring=NOT_YET)
    survivors = [manager for manager in cluster.managers if manager != leader]
    slowed = survivors[trial % 2]
    early = None
    with strace.slow_fdatasync(cluster.managers[slowed], delay):
        begin = time.monotonic()
        cluster.managers[leader].kill()
        try:
            early = until(
                "another manager leads",
                lambda: cluster.leading_manager(other_than=leader),
                delay - (time.monotonic() - begin),
                every=0.02,
                ignoring=NOT_YET,
            )
        except TimedOut:
            pass
        took = time.monotonic() - begin
    successor = until(
        "another manager leads", lambda: cluster.leading_manager(other_than=leader), 60, ignoring=NOT_YET
    )
    report.check(
        f"no manager is elected before a vote is durable (trial {trial + 1})",
        early is None or took >= delay,
        f"fdatasync of {slowed} late by {delay:.1f} s, usual election {usual:.2f} s; "
        + (f"{early} led after {took:.2f} s" if early else f"{successor} leads only after that"),
    )
    _restart_manager(cluster, leader)


def _manager_failover(cluster):
    """Kills the leading manager and restarts it. Returns the seconds until another one led."""
    leader = until("a manager leads", cluster.leading_manager, 30, ignoring=NOT_YET)
    begin = time.monotonic()
    cluster.managers[leader].kill()
    until(
        "another manager leads",
        lambda: cluster.leading_manager(other_than=leader),
        60,
        every=0.02,
        ignoring=NOT_YET,
    )
    took = time.monotonic() - begin
    _restart_manager(cluster, leader)
    return took


def _restart_manager(cluster, manager):
    cluster.managers[manager].start()
    until(
        f"manager {manager} follows",
        lambda: cluster.healthy(manager) and cluster.leading_manager(),
        60,
        ignoring=NOT_YET,
    )


def _traced_vote(stage, cluster, report):
    """Kills the leading manager and traces the others. The voter must receive the request, write, sync, then answer."""
    leader = until("a manager leads", cluster.leading_manager, 30, ignoring=NOT_YET)
    survivors = [manager for manager in cluster.managers if manager != leader]
    with contextlib.ExitStack() as stack:
        traces = {
            manager: stack.enter_context(
                strace.Traced(cluster.managers[manager], stage.dir / f"trace-{manager}", hex=True)
            )
            for manager in survivors
        }
        cluster.managers[leader].kill()
        until(
            "another manager leads", lambda: cluster.leading_manager(other_than=leader), 60, ignoring=NOT_YET
        )
    votes = 0
    for manager, trace in traces.items():
        calls = trace.calls()
        for vote, send in strace.votes_given(calls):
            votes += 1
            sync = strace.sync_before_vote(calls, vote, send)
            report.check(
                f"traced vote of manager {manager} in term {vote.term}: it is written and synced before it leaves",
                sync is not None,
                f"{(send.begin - sync.end) * 1000:.2f} ms before"
                if sync
                else "no such fdatasync in the trace",
            )
    report.check("the trace of the survivors shows a vote", votes > 0, f"{votes} votes")
    _restart_manager(cluster, leader)


def _median(times):
    return sorted(times)[len(times) // 2]


@pytest.mark.timeout(SECONDS)
def test_nothing_is_acknowledged_before_it_is_durable(stage, report):
    play(stage, report)
