"""Flink's exactly-once sink is killed at both sides of a commit, and restored from its last checkpoint.

Its transactions have a timeout of an hour, so only Flink can end those that a killed job leaves. It finds them by
trying ids in turn (INCREMENTING), or with DescribeProducers and ListTransactions (POOLING).
"""

import re
from collections import Counter
from collections.abc import Callable

import pytest

import committed
from cluster import Cluster
from committed import WITHIN
from jars import classpath, compiled, short_lived
from report import Report
from stage import Stage, repository
from until import until

SOURCE = repository() / "broker/tests/system/support/flink/Numbers.java"
STRATEGIES = ("INCREMENTING", "POOLING")
PARTITIONS, NUMBERS = 3, 150_000
# A run takes so many checkpoints before it holds.
CHECKPOINTS = 5


@pytest.mark.long
@pytest.mark.needs("java", "mvn")
@pytest.mark.timeout(1800)
def test_flinks_sink_writes_exactly_once(stage, report):
    libraries = classpath("flink")
    libraries = compiled(libraries, SOURCE, stage.dir / "classes")
    cluster = Cluster(stage).start().wait_ready()
    for strategy in STRATEGIES:
        job = Job(stage, cluster, libraries, strategy)
        _killed_before_commit(report, cluster, job)
        _killed_after_commit(report, cluster, job)
        _finished(report, cluster, job)


class Job:
    """Numbers.java, with its topic and its checkpoints."""

    def __init__(self, stage: Stage, cluster: Cluster, libraries: str, strategy: str) -> None:
        self.topic = strategy.lower()
        cluster.create_topic(self.topic, PARTITIONS)
        self._directory = stage.dir / self.topic
        self._directory.mkdir()
        self.slow = self._directory / "slow"
        self.slow.touch()
        words = ["Numbers", cluster.bootstrap, self.topic, strategy, NUMBERS, self._directory]
        self._command = short_lived(libraries, f"-Djava.io.tmpdir={self._directory}", *words)
        self.process = stage.process(f"flink-{self.topic}", self._command)
        self._position = 0

    def checkpoint(self) -> int:
        """The last complete one, or 0."""
        complete = self._directory.glob("checkpoints/chk-*/_metadata")
        return max((int(it.parent.name.removeprefix("chk-")) for it in complete), default=0)

    def start(self, tasks: int, *settings: str) -> None:
        if last := self.checkpoint():
            settings += (f"execution.state-recovery.path={self._directory}/checkpoints/chk-{last}",)
            self._position = self.process.log_size()
        self.process.argv = [*map(str, self._command), f"parallelism.default={tasks}", *settings]
        self.process.start()

    def log(self) -> str:
        """That of the last run."""
        return self.process.log_since(self._position)

    def wait(self, what: str, condition: Callable[[], object]) -> None:
        def is_met() -> object:
            assert self.process.alive, f"Flink has ended: {re.findall('(?m)^Caused by: .*', self.log())[-1:]}"
            return condition()

        until(what, is_met, WITHIN, every=0.2, ignoring=FileNotFoundError)

    def wait_checkpoints(self, count: int) -> None:
        wanted = self.checkpoint() + count
        self.wait(f"Flink completes checkpoint {wanted}", lambda: self.checkpoint() >= wanted)

    def wait_holding(self, tasks: int) -> int:
        """Returns the checkpoint at which they hold."""
        self.wait("each task holds", lambda: self.log().count("holding at") == tasks)
        return int(re.findall(r"holding at checkpoint (\d+)", self.log())[0])


def _killed_before_commit(report: Report, cluster: Cluster, job: Job) -> None:
    """The checkpoint is complete, so its records are lost unless the next run can commit their transactions."""
    job.start(3, f"hold.snapshot={CHECKPOINTS}")
    held = job.wait_holding(3)
    job.wait("the checkpoint is complete", lambda: job.checkpoint() == held)
    job.process.kill()
    behind = committed.wait_open(cluster.bootstrap, job.topic)
    for broker in cluster.brokers.values():
        broker.kill()
    for broker in cluster.brokers.values():
        broker.start()
    cluster.wait_no_problems("after all brokers were killed", WITHIN)
    after = committed.wait_open(cluster.bootstrap, job.topic)
    stable, still = ({name: offset for name, (offset, _) in it.items()} for it in (behind, after))
    report.check(f"{job.topic}: its open transactions outlive the job and all brokers", stable == still, str(after))


def _killed_after_commit(report: Report, cluster: Cluster, job: Job) -> None:
    """This run has a task less, and must end that one's transactions, too. It leaves some that must be aborted."""
    seen = committed.values(committed.read(cluster.bootstrap, job.topic))
    job.start(2, f"hold.commit={job.checkpoint() + CHECKPOINTS}")
    job.wait_holding(2)
    committed.wait_open(cluster.bootstrap, job.topic)
    job.process.kill()
    more = len(committed.values(committed.read(cluster.bootstrap, job.topic))) - len(seen)
    report.check(f"{job.topic}: the restored job ends them, and goes on", more > 0, f"{more} more records are stable")
    report.check_none(f"{job.topic}: it commits the transactions of its checkpoint", _refused_commits(job))


def _finished(report: Report, cluster: Cluster, job: Job) -> None:
    """The run repeats the last one's commits. Apache Kafka 4.4 refuses that, because each has bumped the epoch."""
    job.start(2)
    job.wait_checkpoints(2)
    report.check_none(f"{job.topic}: it may commit a committed transaction again", _refused_commits(job))
    for number, broker in cluster.brokers.items():
        broker.kill()
        job.wait_checkpoints(3)
        broker.start()
        cluster.wait_no_problems(f"after the restart of broker {number}", WITHIN)
    job.slow.unlink()
    until("the job ends", lambda: not job.process.alive, WITHIN)
    report.require(f"{job.topic}: it comes to its end while each broker is killed", job.process.child.returncode == 0)
    committed.wait_stable(cluster.bootstrap)
    found = Counter(map(int, committed.values(committed.read(cluster.bootstrap, job.topic))))
    problems = [f"{number} is there {found[number]} times" for number in range(NUMBERS) if found[number] != 1]
    report.check_none(f"{job.topic}: each of {NUMBERS} numbers is there once", problems)
    aborted = committed.count_aborted(cluster.bootstrap, job.topic)
    report.check(f"{job.topic}: `read_uncommitted` also shows aborted records", aborted > 0, str(aborted))


def _refused_commits(job: Job) -> list[str]:
    """Flink only logs these, and goes on."""
    return re.findall(r"Unable to commit transaction .{0,200}", job.log())
