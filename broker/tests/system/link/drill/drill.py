"""The state of a drill: two clusters, the link between them, the load, and what the operator still has to repair."""

import itertools
import random
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager

from linked import WITHIN, Link
from recovery.bucket import now_ms
from recovery.site import Site
from report import Report
from stage import Stage, binary, run
from system.applications import relay
from until import until

from . import rights
from .apache import ApacheKafka
from .applications import Applications
from .load import Load, create_topic
from .names import CONSUMER_GROUPS, CREW, JOBS, PARTITIONS
from .outcome import Outcome
from .side import Side

NO_AUTO_CREATION = "--auto-create-topics=false"
START_LINK = "start the link"


class Drill:
    """The source is Apache Kafka if `kafka` is given, and otherwise a node of Flotilla."""

    def __init__(self, stage: Stage, report: Report, luck: random.Random, kafka: ApacheKafka | None) -> None:
        self.stage = stage
        self.report = report
        self.luck = luck
        self.kafka = kafka
        self._numbers = itertools.count(1)

        self.destination = Side(Site(stage, "destination", size=3 if kafka else 1).start(NO_AUTO_CREATION))
        if kafka:
            self.source = kafka.side
            rights.grant(self.source, rights.SUFFICIENT)
            flags = (*kafka.login_flags, "--allow-anonymous")
            self.link = Link(stage, kafka.login_bootstrap, self.destination.bootstrap, *flags)
        else:
            self.source = Side(Site(stage, "source").start(NO_AUTO_CREATION))
            self.link = Link(stage, self.source.bootstrap, self.destination.bootstrap)
        self._link_process = stage.process("link", self.link.argv("run"))
        self.load: Load | None = None
        self.applications = Applications(report, has_queue=kafka is None)
        # The destination has the records and the state of the groups from this time or later.
        self.recovery_point_ms = 0

        # A release without these subcommands must still get as far as its first wrong result.
        subcommands = run([binary("flotilla"), "link", "--help"], check=True).stdout.split()
        self.lacking = {"verify", "copy-back"} - set(subcommands)

        # What the operator does after a refusal, by its description.
        self.remedies: dict[str, Callable[[], None]] = {}
        # The topics whose copies may be unable to follow the source.
        self.spoiled: set[str] = set()
        # The topics that have lost records at the source before the link copied them.
        self.missed: set[str] = set()
        # The groups that have left the source.
        self.moved: set[str] = set()
        # The groups that a promotion may leave different, with a warning.
        self.excusable: set[str] = set()
        self.accept_flags: list[str] = []

        for topic in PARTITIONS:
            create_topic(self.source, topic)
        self.source.set_positions(CREW, {(JOBS, 0): 0})

    def name(self, stem: str) -> str:
        return f"{stem}-{next(self._numbers)}"

    def toss(self) -> bool:
        return self.luck.random() < 0.5

    def tell(self, text: str) -> None:
        self.report.say(f"      {text}")

    def work(self, rounds: int = 5) -> None:
        """Lets the load run at the source for some rounds, and leaves it running."""
        self.load = self.load or Load(self.source, self.luck.random(), self.moved, self.applications)
        self.load.wait_rounds(rounds)

    def halt(self) -> None:
        if self.load:
            self.load.stop()
        self.load = None

    def start_link(self) -> None:
        if not self._link_process.alive:
            self._link_process.start()

    def kill_link(self) -> None:
        self._link_process.kill()

    @contextmanager
    def link_down(self, is_down: bool = True) -> Iterator[None]:
        """Afterwards the link returns at once, or only when a promotion has been refused."""
        stays_down = self.toss()
        if not is_down:
            yield
            return

        self.tell("the link is killed" + (", and stays down" if stays_down else " for a while"))
        self.kill_link()
        yield
        if stays_down:
            self.remedies[START_LINK] = self.start_link
        else:
            self.start_link()

    def linked_topics(self) -> set[str]:
        return {entry["topic"] for entry in Outcome.of(self.link, "status").said["topics"]}

    def wait_copied(self, topics: Collection[str] = ()) -> None:
        """Waits until the copies have the records that the source has now. The default is all that can follow."""
        self.start_link()
        counts = self.source.topics()
        names = topics or counts.keys() - self.spoiled
        wanted = self.source.ends((name, number) for name in names for number in range(counts[name]))

        def is_copied() -> bool:
            self._restart_link_if_asked()
            copies = self.destination.topics()
            if any(number >= copies.get(name, 0) for name, number in wanted):
                return False
            return all(end >= wanted[place] for place, end in self.destination.ends(wanted).items())

        until(f"the link copies {sorted(names)}", is_copied, WITHIN, every=0.2)
        if relay.INPUT in names:
            self.applications.copied_input = wanted[relay.INPUT, 0]

    def _restart_link_if_asked(self) -> None:
        """A running link does not bring back a promoted topic that was deleted."""
        if "Restart the link" in self._link_process.log_since().rpartition("--- start:")[2]:
            self.tell("the link is restarted, as it advises")
            self.kill_link()
            self.start_link()

    def quiesce(self) -> None:
        """Stops the applications, and waits for their last records. If they have stopped already, a link stays down."""
        if self.load:
            self.halt()
            self.wait_copied()

    def spoil(self, *topics: str) -> None:
        """Notes that the operator may have to delete these copies."""
        self.spoiled.update(topics)
        self.remedies[_deleting(topics)] = lambda: self.delete_copies(*topics)

    def delete_copies(self, *topics: str) -> None:
        self.destination.delete(topics)
        self.remedies.pop(_deleting(topics), None)
        self.spoiled.difference_update(topics)
        self.missed.difference_update(topics)

    def forget_mishaps(self) -> None:
        self.remedies.clear()
        self.accept_flags.clear()
        for names in (self.spoiled, self.missed, self.moved, self.excusable):
            names.clear()

    def heal_source(self) -> None:
        if self.kafka:
            self.kafka.heal()
            rights.grant(self.source, rights.SUFFICIENT)

    def link_anew(self) -> None:
        """Deletes all copies, and links the destination to the busy source."""
        self.kill_link()
        self.forget_mishaps()
        added = self.source.topics().keys() - PARTITIONS.keys()
        for side, topics in ((self.source, added), (self.destination, self.destination.topics())):
            side.delete(topics)
            side.wait_deleted(topics)

        self.applications.create(self.source)
        self.work()
        self.recovery_point_ms = now_ms()
        self.wait_copied()

        def have_offsets() -> bool:
            return all(self.destination.positions(group) for group in CONSUMER_GROUPS)

        until("the link copies the offsets of all consumer groups", have_offsets, WITHIN, every=0.2)
        until("the link copies the queue", lambda: self.applications.has_queue_arrived(self.destination), WITHIN)


def _deleting(topics: Collection[str]) -> str:
    return f"delete the copies of {', '.join(topics)}"
