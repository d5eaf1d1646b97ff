"""Starts and warms up the sides of a part: our programs, the baseline, and one Kafka for all parts."""

import functools
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from paired import loads, side, slow_disk, volume, warmup
from paired.side import Side
from stage import Process, Stage

OURS = "Flotilla"
BASELINE = "baseline"
KAFKA = "Kafka"
BROKERS = (1, 2, 3)
# A warm-up of our programs ends after this many samples, even if a journal still grows.
WARM_UP_SAMPLES = 4


@dataclass(frozen=True)
class Options:
    rounds: int
    seconds: float
    # The longest warm-up of Kafka under one load, in seconds.
    warm: float
    # A factor for partitions, data and volumes.
    scale: float
    # The directory with the program to compare with.
    baseline: str | None

    def scaled(self, amount: int, least: int = 1) -> int:
        return max(least, round(amount * self.scale))


@dataclass(frozen=True)
class Disks:
    """The disks of a cluster's brokers. By default they share the disk of the target directory."""

    # With a value, the disks have the latency of a network volume, and each sync takes this much longer.
    sync_ms: int | None = None
    # These brokers get a volume each.
    on_volumes: Sequence[int] = ()
    volume_bytes: int = 0
    budget: volume.Budget | None = None


LOCAL = Disks()


class Clusters:
    def __init__(self, options: Options) -> None:
        self.options = options
        # The volumes of each running side, by its name.
        self.volumes: dict[str, list[volume.Volume]] = {}
        self._kafka_stage = ExitStack()

    def close(self) -> None:
        self._kafka_stage.close()

    def kafka(self, is_encrypted: bool = False) -> Side:
        """Starts Kafka on the first call. What its compiler has learned in one part carries over to the next."""
        plain, encrypted = self._kafka
        return encrypted if is_encrypted else plain

    @functools.cached_property
    def _kafka(self) -> tuple[Side, Side]:
        with ExitStack() as stack:
            sides = side.kafka_with_tls(stack.enter_context(Stage("bench-kafka")))
            self._kafka_stage = stack.pop_all()
        return sides

    @contextmanager
    def both(self, is_encrypted: bool = False, disks: Disks = LOCAL) -> Iterator[list[Side]]:
        """Runs a cluster of our programs, and one of the baseline if there is a baseline."""
        names = [OURS, BASELINE] if self.options.baseline else [OURS]
        with ExitStack() as stack:
            yield [stack.enter_context(self.one(name, is_encrypted, disks)) for name in names]

    @contextmanager
    def one(self, name: str, is_encrypted: bool = False, disks: Disks = LOCAL) -> Iterator[Side]:
        """Runs three brokers and three managers. Every name but `BASELINE` stands for our programs."""
        programs = Path(self.options.baseline) if name == BASELINE else None
        with ExitStack() as stack:
            stage = stack.enter_context(Stage("bench"))
            self.volumes[name] = [
                stack.enter_context(volume.mounted(_home(stage, node), disks.volume_bytes, disks.budget))
                for node in disks.on_volumes
            ]
            # A volume cannot be unmounted while its broker runs.
            stack.callback(stage.kill_all)

            slowing = slow_disk.wrapper(stage.dir, disks.sync_ms) if disks.sync_ms else []
            yield side.flotilla(name, stage, programs, is_encrypted=is_encrypted, wrapper=slowing)

    def warm_up(self, each: Sequence[loads.Load], notes: list[str]) -> None:
        """Runs Kafka until its CPU per record stops falling, and the other sides until their journals stop growing."""
        for load in each:
            if load.side.name == KAFKA:
                warmup.warm_up(load, self.options.warm, notes)
                continue

            for _ in range(WARM_UP_SAMPLES):
                before = journal_bytes(load.side)
                load.sample(self.options.seconds)
                if journal_bytes(load.side) == before:
                    break


def broker(one: Side, node: int = 1) -> Process:
    return next(process for process in one.stage.processes if process.name == f"broker-{node}")


def log_directory(one: Side) -> Path:
    """The directory with the logs and the journal of broker 1."""
    return _home(one.stage, 1) / "broker"


def journal_bytes(one: Side) -> int:
    """The size of both files of the journal of broker 1."""
    return sum((log_directory(one) / "journal" / name).stat().st_size for name in ("0", "1"))


def _home(stage: Stage, node: int) -> Path:
    return stage.dir / f"data-{node}"
