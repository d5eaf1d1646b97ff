"""Measures what the cuts of a backup and a link cost transactions, and what a forced promotion loses.

Each program runs three nodes with a bucket in a directory, a standby of one node, and a link. The producers are those
of bench_transactions.py.
"""

import os
import random
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path
from statistics import median

import linked
from bench_transactions import PARTITIONS, Client, Commits
from beside_kafka import spread
from paired.against import paired_ratio
from paired.side import WITHIN
from recovery.bucket import Directory, now_ms
from recovery.site import Site
from stage import Process, Stage, binary, run
from until import until

PRODUCERS = 16
TOPIC = "commits"
# A backup takes five cuts in each interval, so every turn has some.
BACKUP_INTERVAL = "10s"
WARM_UP_SECONDS = 10
MAX_PROMOTIONS = 3

MIN_RATE_RATIO = 0.9
MAX_P99_RATIO = 1.5
MAX_P99_INCREASE_MS = 20
MAX_LOST_SECONDS = 2


class Deployment:
    def __init__(self, stage: Stage, program: Path) -> None:
        self._stage = stage
        self._program = program
        bucket = Directory(stage.dir / "bucket")
        self.source = Site(stage, "source", bucket, 3, BACKUP_INTERVAL, program=program).start()
        self.standby = Site(stage, "standby", program=program).start()
        self.source.wait_bucket()

    def link(self, topic: str) -> Process:
        """Creates a topic, and starts a link that copies only this topic."""
        self.source.create(topic, partitions=PARTITIONS)
        clusters = ["--from", self.source.bootstrap, "--bootstrap", self.standby.bootstrap]
        process = self._stage.process(topic, [self._program, "link", "run", *clusters, "--topics", topic]).start()
        until(f"the standby has {topic}", lambda: topic in self.standby.topics(), WITHIN, every=0.2)
        return process

    def commit(self, client: Client, topic: str, seconds: float) -> Commits:
        return client.run(self.source.bootstrap, topic, seconds, PRODUCERS)

    def take_turn(self, client: Client, seconds: float) -> Commits:
        """Returns when the link has caught up, so that it takes no CPU from the next turn."""
        commits = self.commit(client, TOPIC, seconds)
        until("the link catches up", lambda: _ends(self.standby) == _ends(self.source), WITHIN, every=0.1)
        os.sync()
        return commits


def measure(seconds: float, rounds: int, warm_up_seconds: float, baseline: str) -> str:
    """Returns a table of medians, with the least and the most in brackets."""
    with Stage("bench") as our_stage, Stage("bench-other") as their_stage, Stage("bench-clients") as clients:
        client = Client(clients)
        ours = Deployment(our_stage, Path(binary("flotilla")))
        theirs = Deployment(their_stage, Path(baseline, "flotilla").absolute())
        links = [one.link(TOPIC) for one in (ours, theirs)]

        order = random.sample([ours, theirs], 2)
        for one in order:
            one.take_turn(client, min(warm_up_seconds, WARM_UP_SECONDS))

        samples: dict[Deployment, list[Commits]] = {ours: [], theirs: []}
        for _ in range(rounds):
            order.reverse()
            for one in order:
                samples[one].append(one.take_turn(client, seconds))

        if not all(link.alive for link in links):
            raise RuntimeError("a link has ended")
        links[0].kill()
        their_stage.kill_all()

        losses = [_promote(ours, client, f"lost-{number}", seconds) for number in range(min(rounds, MAX_PROMOTIONS))]
    return _table(baseline, samples[ours], samples[theirs], losses)


def _promote(one: Deployment, client: Client, topic: str, seconds: float) -> tuple[float, float]:
    """Kills the link under load. Returns the age of the newest record then, before and after a forced promotion."""
    link = one.link(topic)

    # A standby that keeps up has a cut before the measured load begins.
    one.commit(client, topic, 0)
    shown = partial(_newest_ms, one.standby, topic, "read_committed")
    until("the standby shows a transaction", shown, WITHIN, every=0.2, ignoring=RuntimeError)

    with ThreadPoolExecutor() as background:
        load = background.submit(one.commit, client, topic, seconds + 2)
        time.sleep(seconds + random.random())
        link.kill()
        killed_ms = now_ms()
    load.result()

    copied_ms = _newest_ms(one.standby, topic, "read_uncommitted")
    run([binary("flotilla"), "link", "promote", "--force", "--bootstrap", one.standby.bootstrap], WITHIN, check=True)
    kept_ms = shown()
    return (killed_ms - copied_ms) / 1000, (killed_ms - kept_ms) / 1000


def _newest_ms(site: Site, topic: str, isolation: str) -> int:
    """The latest timestamp that all partitions have reached. Each transaction writes to all of them."""
    times: dict[int, list[int]] = {partition: [] for partition in range(PARTITIONS)}
    for partition, offset, *fields in linked.read(site.bootstrap, topic, isolation):
        if offset >= 0:
            _, time_ms = fields[0]
            times[partition].append(time_ms)

    if not all(times.values()):
        raise RuntimeError(f"the standby shows no transaction of {topic} to {isolation}")
    return min(map(max, times.values()))


def _ends(site: Site) -> list[int]:
    with closing(site.raw_client()) as client:
        return [client.offset(TOPIC, partition, -1) for partition in range(PARTITIONS)]


def _table(baseline: str, ours: list[Commits], theirs: list[Commits], losses: list[tuple[float, float]]) -> str:
    rates = [[it.count / it.seconds for it in samples] for samples in (ours, theirs)]
    rate_ratio = _ratio(*rates)
    p99s = [[it.p99_ms for it in samples] for samples in (ours, theirs)]
    p99_ratio = _ratio(*p99s)
    p99_increase = median(one - other for one, other in zip(*p99s, strict=True))
    uncopied, lost = zip(*losses, strict=True)

    rows = [
        ("", "these", baseline, "paired ratio", "target", "met"),
        ("---",) * 6,
        (
            "commits/s",
            *map(spread, rates),
            f"{rate_ratio:.2f}",
            f"at least {MIN_RATE_RATIO}",
            _verdict(rate_ratio >= MIN_RATE_RATIO),
        ),
        (
            "p99 of a commit, ms",
            *map(spread, p99s),
            f"{p99_ratio:.2f}",
            f"at most {MAX_P99_RATIO}, or {MAX_P99_INCREASE_MS} ms more",
            _verdict(p99_ratio <= MAX_P99_RATIO or p99_increase <= MAX_P99_INCREASE_MS),
        ),
        (
            "seconds of transactions that a forced promotion loses",
            spread(lost),
            "",
            "",
            f"at most {MAX_LOST_SECONDS}",
            _verdict(max(lost) <= MAX_LOST_SECONDS),
        ),
        ("of these, seconds that the link had not copied", spread(uncopied), "", "", "", ""),
    ]
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def _ratio(ours: list[float], theirs: list[float]) -> float:
    return paired_ratio(list(zip(ours, theirs, strict=True)))[0]


def _verdict(is_met: bool) -> str:
    return "yes" if is_met else "NO"
