"""A replica that has lost its log, or the end of it, must not vote as if it were new.

Brokers A, B and C hold a partition. C is down. A and B acknowledge records, and are killed. A's disk loses a part of its
data. Then A and C start, and later B. A and C are a majority, but only B still has the records. If A voted for C, they
would be lost.
"""

import shutil
import time

import pytest

import text
import verify
from clients import PythonProducer, read_all
from cluster import NOT_YET, Cluster
from until import until

TITLE = "logs that vanish from one disk"
SECONDS = 300
LINES = 600
# The node marks a log as durable every 100 ms.
QUIET = 0.5
# An election takes a fraction of this.
ELECTION = 3.0
A, B, C = 1, 2, 3


def _remove_group(_, group):
    shutil.rmtree(group)


def _remove_segments(_, group):
    for segment in group.glob("*.seg"):
        segment.unlink()


def _remove_all_groups(data, _):
    shutil.rmtree(data / "groups")


def _cut_end(_, group):
    segment = max(group.glob("*.seg"))
    with open(segment, "r+b") as file:
        file.truncate(segment.stat().st_size - 4096)


DAMAGES = {
    "the group's directory removed": _remove_group,
    "its segments removed": _remove_segments,
    "all groups removed": _remove_all_groups,
    "the last 4,096 bytes cut off": _cut_end,
}


def play(stage, report):
    cluster = Cluster(stage).start().wait_ready()
    for number, (what, damage) in enumerate(DAMAGES.items()):
        _damaged_broker(cluster, report, f"topic-{number}", what, damage)
    _copied_broker(cluster, report)
    _damaged_manager(cluster, report)


def _groups(data):
    return {path for path in (data / "groups").iterdir() if path.is_dir()}


def _acknowledge(cluster, topic):
    """Produces records that A and B have and C does not."""
    cluster.brokers[C].kill()
    lines = text.numbered(topic, LINES)
    client = PythonProducer(cluster.bootstrap, topic, lines, 4 * LINES)
    client.start()
    client.finish(within=60)
    time.sleep(QUIET)
    cluster.brokers[A].kill()
    cluster.brokers[B].kill()
    return lines, [(ack.partition, ack.offset, ack.line) for ack in client.acknowledged]


def _create(cluster, topic):
    before = _groups(cluster.data(A))
    cluster.create_topic(topic, 1)
    cluster.wait_led(topic, 1)
    # The directory appears with the first entry.
    return until("a log on the disk", lambda: next(iter(_groups(cluster.data(A)) - before), None), 30)


def _no_leader_is_elected(cluster, topic, brokers):
    """Whether no leader is elected during the time of several elections."""
    end = time.monotonic() + ELECTION
    while time.monotonic() < end:
        for broker in brokers:
            try:
                if cluster.leaders(topic, via=cluster.kafka(broker)).get(0, -1) != -1:
                    return False
            except NOT_YET:
                pass
        time.sleep(0.1)
    return True


def _judge(cluster, report, topic, what, lines, acknowledged):
    cluster.wait_led(topic, 1)
    read = read_all(cluster.bootstrap, topic, 1)
    report.check_none(
        f"{what}: each of the {len(acknowledged)} acknowledged records is there",
        verify.problems(read, acknowledged, complete=lines, sent=lines),
    )
    cluster.wait_same_logs(topic, 0)


def _damaged_broker(cluster, report, topic, what, damage):
    group = _create(cluster, topic)
    lines, acknowledged = _acknowledge(cluster, topic)
    # Its journal still has the newest records. After one more start, only the logs have them.
    cluster.brokers[A].start()
    until("it has opened its logs", lambda: cluster.metadata(cluster.kafka(A)), 60, ignoring=NOT_YET)
    cluster.brokers[A].kill()
    damage(cluster.data(A), group)
    cluster.brokers[A].start()
    cluster.brokers[C].start()
    until("both serve", lambda: all(cluster.metadata(cluster.kafka(node)) for node in (A, C)), 60, ignoring=NOT_YET)
    report.check(f"{what}: no leader is elected without the disk that has the records", _no_leader_is_elected(cluster, topic, (A, C)))
    cluster.brokers[B].start()
    _judge(cluster, report, topic, what, lines, acknowledged)


def _copied_broker(cluster, report):
    topic, what = "topic-copied", "an older copy of the whole directory"
    _create(cluster, topic)
    data, copy = cluster.data(A), cluster.stage.dir / "copy"
    cluster.brokers[A].kill()
    shutil.copytree(data, copy)
    cluster.brokers[A].start()
    cluster.wait_led(topic, 1)
    cluster.wait_same_logs(topic, 0)
    lines, acknowledged = _acknowledge(cluster, topic)
    newest = cluster.stage.dir / "newest"
    data.rename(newest)
    copy.rename(data)
    position = cluster.brokers[A].log_size()
    cluster.brokers[A].start().expect_exit(1)
    ended = until("the broker on the copy ends", lambda: not cluster.brokers[A].alive, 60)
    said = cluster.brokers[A].log_since(position).strip().splitlines()[-1]
    report.check(f"{what} is refused", ended and cluster.brokers[A].child.returncode != 0, said[:200])
    cluster.brokers[B].start()
    cluster.brokers[C].start()
    cluster.wait_led(topic, 1)
    data.rename(copy)
    newest.rename(data)
    cluster.brokers[A].start()
    _judge(cluster, report, topic, what, lines, acknowledged)


def _damaged_manager(cluster, report):
    """Does the same to the metadata: only managers 101 and 102 know the newest topic."""
    topic, what = "topic-managers", "all groups of a manager removed"
    one, other, away = cluster.managers
    cluster.managers[away].kill()
    cluster.create_topic(topic, 1)
    cluster.wait_led(topic, 1)
    lines = text.numbered(topic, LINES)
    client = PythonProducer(cluster.bootstrap, topic, lines, 4 * LINES)
    client.start()
    client.finish(within=60)
    acknowledged = [(ack.partition, ack.offset, ack.line) for ack in client.acknowledged]
    time.sleep(QUIET)
    cluster.kill_all()
    shutil.rmtree(cluster.data(one) / "groups")
    for node in (one, away, *cluster.brokers):
        cluster.nodes[node].start()
    time.sleep(ELECTION)
    cluster.managers[other].start()
    cluster.wait_ready()
    _judge(cluster, report, topic, what, lines, acknowledged)
    cluster.create_topic("topic-afterwards", 3)
    report.check(f"{what}: topics can be created afterwards", bool(cluster.wait_led("topic-afterwards", 3)))


@pytest.mark.timeout(SECONDS)
def test_logs_that_vanish_from_one_disk_lose_no_record(stage, report):
    play(stage, report)
