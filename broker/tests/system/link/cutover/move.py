"""The commands of `flotilla link` for one source and one destination, with the checks that most cases need."""

import json
from collections.abc import Sequence
from typing import Any

from confluent_kafka import KafkaException

import linked
from cluster import NOT_YET
from linked import WITHIN, Link
from recovery.bucket import Outcome
from recovery.site import Site
from stage import Process
from system.backup.case import Case
from until import until

from .records import committed


class Move:
    """`source` is an address. The default destination is a new node without a bucket."""

    def __init__(self, case: Case, source: str, destination: Site | None = None, flags: Sequence[str] = ()) -> None:
        self.case = case
        self.source = source
        self.destination = destination or case.spare()
        self.link = Link(case.stage, source, self.destination.bootstrap, *flags)

    def start(self, *flags: str) -> Process:
        """Starts `link run`."""
        process: Process = self.case.stage.process(f"{self.destination.dir.name}-link", self.link.argv("run", *flags))
        return process.start()

    def attempt(self, *words: str) -> Outcome:
        done = self.link.command(*words, "--json")
        return Outcome(done.returncode, json.loads(done.stdout or "{}"), done.stderr)

    def succeed(self, *words: str) -> dict[str, Any]:
        """Runs a command that must succeed, and returns its JSON."""
        return self.case.succeeds(f"`link {' '.join(words)}`", self.attempt(*words))

    def refuse(self, *words: str) -> list[dict[str, Any]]:
        """Runs a command that must refuse, and returns the differences that are not accepted."""
        outcome = self.attempt(*words)
        differences = [it for it in outcome.said.get("differences", []) if not it["accepted"]]
        self.case.check(f"`link {' '.join(words)}` refuses", outcome.code == 1 and differences, outcome)
        return differences

    def verify(self, *flags: str) -> dict[str, Any]:
        """Both clusters must be equal."""
        said = self.succeed("verify", *flags)
        self.case.same("`verify` finds no difference", (said["equal"], said["differences"]), (True, []))
        return said

    def promote(self, *topics: str) -> list[str]:
        """Exactly these topics must be promoted, without a difference. Returns the warnings."""
        said = self.succeed("promote")
        found = (sorted(said["promoted"]), said["differences"])
        self.case.same("`promote` lists the topics, and no difference", found, (sorted(topics), []))
        return list(said["warnings"])

    def copied(self, topic: str) -> int:
        """The number of offsets that the copy contains, which is 0 before the link has created the topic."""
        return int(self.link.status().get(topic, {}).get("records", 0))

    def wait_copied(self, topic: str, count: int, within: float = WITHIN) -> None:
        what = f"the copy of {topic} has {count} records"
        until(what, lambda: self.copied(topic) >= count, within, every=0.5, ignoring=NOT_YET)

    def wait_same_from(self, topic: str, offset: int) -> None:
        """Waits until both clusters have the same records from this offset on."""
        expected = [record for record in committed(self.source, topic) if record.offset >= offset]

        def is_same() -> bool:
            copy = committed(self.destination.bootstrap, topic)
            return [record for record in copy if record.offset >= offset] == expected

        until(f"{topic} is copied from offset {offset}", is_same, WITHIN, every=0.5, ignoring=KafkaException)

    def wait_position(self, group: str, topic: str, offset: int) -> None:
        what = f"{group} is at offset {offset} in the destination"
        until(what, lambda: self.destination.position(group, topic)[0] == offset, WITHIN, every=0.5)

    def write(self, topic: str, count: int, settings: dict[str, Any] | None = None, size: int = 10) -> None:
        """Writes to the source."""
        if errors := linked.write(self.source, topic, count, settings, size):
            raise ValueError(f"cannot write to {topic}: {errors[0]}")
