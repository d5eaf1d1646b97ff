"""The state of a drill, and the restores that it judges. actions.py contains what the operator does."""

import itertools
import random
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace

from clock import Clock
from recovery.bucket import Directory, Outcome, now_ms
from recovery.site import Site
from report import Report
from stage import Stage
from system.applications import job_queue, relay
from system.applications.checker import Checker

from . import checker
from .checker import Claim, Found
from .copies import ColdCopy
from .custody import Custody
from .history import History
from .load import EVENTS, GROUP, create_topics
from .running import Running

# Short enough that brokers delete objects during a drill, and long enough for a restore on a busy machine.
UNDO_WINDOW_MS = 60_000
# These topics have their own checker.
APPLICATION_TOPICS = {job_queue.QUEUE, relay.INPUT, relay.OUTPUT}


@dataclass(frozen=True)
class Request:
    """What the operator wants back. `topic` is restored under the name `name`."""

    history: History
    topic: str | None = None
    name: str | None = None
    at_ms: int | None = None
    names_timeline: bool = False
    # Whether the command has a reason to report a problem.
    may_fail: bool = False
    # The command has such a reason if it ends after this time.
    expires_ms: int | None = None
    # Whether the relay may have deleted input before its upload.
    may_skip_input: bool = False


@dataclass
class Saved:
    """A cold copy, with the history up to its moment."""

    disks: ColdCopy
    history: History
    time_ms: int
    # Whether a prune or a clock has cut the undo window short since.
    is_exposed: bool = False

    @property
    def may_lack_objects(self) -> bool:
        return self.is_exposed or now_ms() - self.time_ms > UNDO_WINDOW_MS


class Drill:
    def __init__(self, stage: Stage, report: Report, luck: random.Random) -> None:
        self.stage = stage
        self.report = report
        self.luck = luck
        self._numbers = itertools.count(1)

        self.bucket = Directory(stage.dir / self.name("bucket"))
        self.custody = Custody()
        self.applications = Checker(report)
        self.clocks = {node: Clock(stage, f"clock-{node}") for node in (1, 2, 3)}
        self.saved: Saved | None = None
        # The histories whose cluster has stopped, until they are pruned.
        self.ended: list[History] = []
        self.cloned_clusters: set[str] = set()

        site = self.new_cluster().start()
        site.wait_bucket()
        self.live = Running(site, History(site.cluster_id()), luck)
        create_topics(site, self.live.history)

    def name(self, stem: str) -> str:
        return f"{stem}-{next(self._numbers)}"

    def new_cluster(self, stem: str = "cluster") -> Site:
        return Site(self.stage, self.name(stem), self.bucket, 3, configs={"bucket.undo.window.ms": UNDO_WINDOW_MS})

    @contextmanager
    def spare_node(self) -> Iterator[Site]:
        """An empty cluster without a bucket, for a rehearsal."""
        site = Site(self.stage, self.name("spare")).start()
        failed_before = self.report.failed
        yield site
        if self.report.failed == failed_before:
            site.discard()

    def end(self, running: Running) -> None:
        """Kills a cluster, perhaps in the middle of a transaction. Its timelines must not change afterwards."""
        running.halt(ends_transaction=self.luck.random() < 0.5)
        running.site.kill()
        self.custody.seal(self.bucket, running.history.cluster, running.history.timelines)
        self.ended.append(running.history)

    def rehearse(self, request: Request) -> None:
        with self.spare_node() as spare:
            self.restore(spare, request)

    def restore(self, target: Site, request: Request) -> Found | None:
        """Runs a restore, and checks the invariant. Returns the data, or None if the command has reported a problem."""
        promised_ms = request.history.promised_ms
        outcome = self._follow_hints(target, request)
        if outcome.code != 0:
            may_fail = request.may_fail or (request.expires_ms is not None and now_ms() > request.expires_ms)
            law = "the restore reports its problem" if may_fail else "a restore of a sound backup succeeds"
            self.report.require(law, may_fail and outcome.code == 1 and outcome.errors, outcome.complaint)
            return None

        claim = _claim(request, outcome)
        found = _read(target, request)
        with self.live.held():
            history = replace(request.history.snapshot(), promised_ms=promised_ms)

        problems = checker.flaws(history, claim, found) + _misreported(history, outcome)
        records = sum(len(partition.records) for partitions in found.topics.values() for partition in partitions)
        law = f"the restore of {request.topic or 'the cluster'} has exactly what it says: {records} records"
        self.report.check_none(law, problems and [*problems, str(outcome)])

        if request.may_skip_input and relay.INPUT in outcome.said.get("skipped-input", []):
            self.report.say("      the restore warns that it skips input")
            history.journal.inputs.clear()
        if claim.is_whole:
            with closing(target.raw_client()) as client:
                self.applications.check(client, target.bootstrap, history.journal, claim.point_ms)
        return replace(found, journal=history.journal.fork(claim.point_ms))

    def check_unharmed(self) -> None:
        """The running cluster must have all its records, and no history may have touched the files of another."""
        with self.live.held():
            claim = Claim(now_ms(), now_ms())
            problems = checker.flaws(self.live.history, claim, self.live.read())

        self.report.check_none("the cluster serves all its records", problems)
        self.report.check_none("the files of other timelines are untouched", self.custody.breaches(self.bucket), 4)

    def _follow_hints(self, target: Site, request: Request) -> Outcome:
        """Names the cluster or the timeline only if the command asks, which it may do only if there is a choice."""
        history = request.history
        flags = {"--topic": request.topic, "--as": request.name, "--at": request.at_ms}
        if request.names_timeline:
            flags |= {"--cluster": history.cluster, "--timeline": history.timelines[-1]}

        clusters = {other.cluster for other in (*self.ended, self.live.history)}
        answers = {"--cluster": history.cluster} if len(clusters) > 1 else {}
        if history.cluster in self.cloned_clusters:
            answers["--timeline"] = history.timelines[-1]

        while True:
            words = [word for flag, value in flags.items() if value is not None for word in (flag, value)]
            outcome = self.bucket.restore(target.bootstrap, *words)
            asked = {
                flag: value
                for flag, value in answers.items()
                if flags.get(flag) is None and flag in outcome.errors and value in outcome.errors
            }
            if outcome.code != 1 or not asked:
                return outcome
            flags |= asked


def _claim(request: Request, outcome: Outcome) -> Claim:
    bounds = {
        (request.topic or entry["topic"], entry["partition"]): (entry["start"], entry["end"])
        for entry in outcome.said.get("partitions", [])
        if request.topic or entry["topic"] not in request.history.copies | APPLICATION_TOPICS
    }
    offsets_ms = outcome.said.get("offsets-ms")
    return Claim(outcome.said["recovery-point-ms"], now_ms(), request.topic is None, request.at_ms, bounds, offsets_ms)


def _read(target: Site, request: Request) -> Found:
    if request.topic:
        return Found({request.topic: target.read(request.name)})

    topics = {name: target.read(name) for name in target.topics() - request.history.copies - APPLICATION_TOPICS}
    return Found(topics, _position(target))


def _position(target: Site) -> tuple[int, str | None]:
    """confluent-kafka 2.16 reads past the end of an offset's metadata, unless that client has committed the offset."""
    topics = [{"Name": EVENTS, "PartitionIndexes": [0]}]
    with closing(target.raw_client()) as client:
        response = client.ask_group("OffsetFetch", 7, GroupId=GROUP, Topics=topics)

    (partition,) = response["Topics"][0]["Partitions"]
    return partition["CommittedOffset"], partition["Metadata"]


def _misreported(history: History, outcome: Outcome) -> list[str]:
    said = outcome.said
    problems = [f"the exit code is 0 despite: {text}" for text in said["failures"] + said.get("gaps", [])]
    if said["cluster"] != history.cluster:
        problems.append(f"it has chosen cluster {said['cluster']} instead of {history.cluster}")
    if said.get("timeline", history.timelines[-1]) not in history.timelines:
        problems.append(f"it has chosen timeline {said['timeline']} instead of {history.timelines[-1]}")
    return problems
