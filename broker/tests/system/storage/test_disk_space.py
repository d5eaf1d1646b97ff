"""Three brokers on small disks: deleted and replaced records leave them, and what cannot be compacted shows."""

import json
import os
import random
import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient

import compacted
from cluster import NOT_YET, Cluster
from report import Report
from stage import http_get, run
from until import TimedOut, until

MIB = 1 << 20
DISK_MIB = 160
WITHIN = 90
RECORD = os.urandom(10_000)
RECORDS_PER_MB = 100
FULL = "the disk is nearly full"


@pytest.mark.long
@pytest.mark.needs("root")
@pytest.mark.timeout(600)
def test_disk_space_follows_the_live_records(stage, report):
    cluster = Cluster(stage, over_http=True)
    with ExitStack() as mounts:
        for disk in map(cluster.data, cluster.brokers):
            disk.mkdir()
            run(["mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m", "tmpfs", disk], check=True)
            mounts.callback(run, ["umount", disk])
        mounts.callback(cluster.kill_all)
        cluster.start().wait_ready()
        for part in (_bound, _large_segments, _tables, _full_disks, _no_room, _full_follower):
            part(cluster, report)
    return None


def _bound(cluster: Cluster, report: Report) -> None:
    """A replica takes what it retains, two segments and 2 MiB."""
    with _topic(cluster, "bound", 1, {"segment.bytes": MIB, "retention.bytes": 24 * MIB}):
        _write(cluster, "bound", 50)
        _check_largest_replica(cluster, report, "with a retention of 24 MiB", 28 * MIB)
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
        for answer in admin.delete_records([TopicPartition("bound", 0, 49 * RECORDS_PER_MB)]).values():
            answer.result(WITHIN)
        _check_largest_replica(cluster, report, "after the deletion of all but 1 MB", 5 * MIB)
        _write(cluster, "bound", 20, key=lambda number: number % 100)
        cluster.broker("topic", "alter", "bound", "--config", "cleanup.policy=compact")
        _check_largest_replica(cluster, report, "compacted to 1 MB", 5 * MIB)


def _large_segments(cluster: Cluster, report: Report) -> None:
    with _topic(cluster, "many", 32, {"retention.bytes": MIB // 2}):
        taken = _write(cluster, "many", 2 * DISK_MIB, partitions=32)
    report.check("32 partitions with segments of 64 MiB take twice the size of a disk", taken == 2 * DISK_MIB, taken)
    full = [f"broker {node}" for node, broker in cluster.brokers.items() if FULL in broker.log_since()]
    report.check_none("no disk was full meanwhile", full)


def _tables(cluster: Cluster, report: Report) -> None:
    for partitions in (1, 3, 12):
        _table(cluster, report, partitions)


def _table(cluster: Cluster, report: Report, partitions: int) -> None:
    name, rows, luck = f"table-{partitions}", _free(cluster) // 3 // len(RECORD) // partitions, random.Random(1)

    def key(number: int) -> str:
        return f"{number % partitions}/{number // partitions if number < rows * partitions else luck.randrange(rows)}"

    with _topic(cluster, name, partitions, {"cleanup.policy": "compact"}):
        taken = _write(cluster, name, 2 * DISK_MIB, key, partitions)
        law = f"{name}, a third of the free space, takes updates without end"
        report.check(law, taken == 2 * DISK_MIB, taken)
        read = (compacted.messages(cluster.bootstrap, name, partition=partition) for partition in range(partitions))
        found, keys = len({message.key() for messages in read for message in messages}), rows * partitions
        report.check(f"{name} has all its keys", found == keys, f"{found} of {keys}")


def _full_disks(cluster: Cluster, report: Report) -> None:
    with _topic(cluster, "filled", 1, {}):
        filled = _write(cluster, "filled", DISK_MIB, lambda number: number % 400, patience=10)
        report.check("records of 400 keys fill all disks", filled < DISK_MIB, f"{filled} MB")
        cluster.broker("topic", "alter", "filled", "--config", "cleanup.policy=compact")
        until("a pass frees all disks", lambda: _free(cluster) > DISK_MIB // 2 * MIB, WITHIN)
        taken = _write(cluster, "filled", 5, lambda number: number % 400)
        report.check("a pass with 4 MB of survivors has freed them", taken == 5, taken)


def _no_room(cluster: Cluster, report: Report) -> None:
    with _topic(cluster, "stuck", 1, {"segment.bytes": MIB}):
        _write(cluster, "stuck", 5, lambda number: number % 100)
        with _filled(map(cluster.data, cluster.brokers)):
            cluster.broker("topic", "alter", "stuck", "--config", "cleanup.policy=compact")
            text = "cannot compact stuck/0, because there is no disk space"
            until("the status names the cause", lambda: text in _problems(cluster), WITHIN, 0.5, NOT_YET)
            report.check("a partition without room for a pass counts as uncleanable", _uncleanable(cluster) == 1)
        until("it is compacted", lambda: compacted.states(cluster, "stuck")[0]["passes"], WITHIN, 0.5, NOT_YET)
        until("it counts no more", lambda: _uncleanable(cluster) == 0, WITHIN, 0.5)


def _full_follower(cluster: Cluster, report: Report) -> None:
    full = cluster.brokers[1]
    lines = "too little free space for a snapshot", "installing a snapshot", "the snapshot did not arrive"

    def counts() -> list[int]:
        return [full.log_since().count(line) for line in lines]

    with _topic(cluster, "brief", 20, {"retention.ms": 2000}):
        before = counts()
        with _filled([cluster.data(1)]):
            until("the full broker leads nothing", lambda: 1 not in cluster.leaders("brief").values(), WITHIN, 0.5)
            _write(cluster, "brief", 2, partitions=20)
            until("the full broker needs a snapshot", lambda: counts() != before, WITHIN, 0.5)
            # The leaders repeat their offers meanwhile.
            _write(cluster, "brief", 10, partitions=20)
            logged = [now - then for now, then in zip(counts(), before, strict=True)]
            report.check("a full follower says once why it gets no snapshots", logged == [1, 0, 0], logged)
        cluster.wait_no_problems("once it has room", WITHIN)


@contextmanager
def _topic(cluster: Cluster, name: str, partitions: int, configs: dict[str, object]) -> Iterator[None]:
    """A topic whose space is free again afterwards."""
    free, flags = _free(cluster), compacted.config_flags({key: str(value) for key, value in configs.items()})
    cluster.broker("topic", "create", name, "--partitions", partitions, "--replicas", 3, *flags)
    cluster.wait_led(name, partitions)
    yield
    cluster.broker("topic", "delete", name)
    until(f"the space of {name} is free", lambda: _free(cluster) > free - 2 * MIB, WITHIN)


@contextmanager
def _filled(disks: Iterable[Path]) -> Iterator[None]:
    """Another program leaves 1.5 MiB of these disks, which is less than any use of the reserve needs."""
    files = [disk / "of-another-program" for disk in disks]
    for file in files:
        run(["fallocate", "-l", shutil.disk_usage(file.parent).free - 3 * MIB // 2, file], check=True)
    yield
    for file in files:
        file.unlink()


def _write(
    cluster: Cluster,
    topic: str,
    megabytes: int,
    key: Callable[[int], object] = lambda _: 0,
    partitions: int = 1,
    patience: int = WITHIN,
) -> int:
    """Writes 1 MB at a time. Returns how many were acknowledged before one had waited for `patience` seconds."""
    errors = []
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "message.timeout.ms": patience * 1000, "log_level": 0})
    for done in range(megabytes):
        for number in range(done * RECORDS_PER_MB, (done + 1) * RECORDS_PER_MB):
            partition = number % partitions
            producer.produce(topic, RECORD, str(key(number)), partition, lambda error, _: errors.append(error))
        if producer.flush(patience + 10) or any(errors):
            return done
    return megabytes


def _check_largest_replica(cluster: Cluster, report: Report, when: str, most: int) -> None:
    def largest() -> int:
        replicas = [replica for broker in cluster.brokers for replica in (cluster.data(broker) / "groups").iterdir()]
        return max(sum(file.stat().st_blocks * 512 for file in replica.iterdir()) for replica in replicas)

    with suppress(TimedOut):
        until("the replicas shrink", lambda: largest() <= most, WITHIN, 0.5, OSError)
    found = until("no file goes while they are measured", largest, WITHIN, ignoring=OSError)
    report.check(f"{when}, a replica takes at most {most // MIB} MiB", found <= most, f"{found / MIB:.1f} MiB")


def _free(cluster: Cluster) -> int:
    return min(shutil.disk_usage(cluster.data(broker)).free for broker in cluster.brokers)


def _problems(cluster: Cluster) -> str:
    return " ".join(json.loads(cluster.manager("status", "--json").stdout)["problems"])


def _uncleanable(cluster: Cluster) -> int:
    pages = (http_get(f"http://127.0.0.1:{port}/metrics")[1] for port in cluster.queue_port.values())
    lines = (line for page in pages for line in page.splitlines())
    return sum(int(line.split()[1]) for line in lines if line.startswith("flotilla_cleaner_uncleanable_partitions "))
