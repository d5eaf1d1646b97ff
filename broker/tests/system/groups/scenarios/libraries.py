"""The programs of "Groups" in support/clients/README.md, and what their members report."""

import re
import shutil
import sys
from collections.abc import Iterator

from client_programs import BUILT, SCRIPTS
from jars import classpath, compiled, short_lived
from report import Report
from stage import Stage
from system.transactions.programs import Program

# A member, a kind and its words.
Event = tuple[str, str, list[str]]


class Library(Program):
    def events(self, prefix: str) -> Iterator[Event]:
        """The events of the members whose names begin with this, in order."""
        for member, kind, words in re.findall(r"event: (\S+) (\w+) (.*)\n", self.process.log_since()):
            if member.startswith(prefix):
                yield member, kind, words.split()

    def words(self, prefix: str, kind: str) -> list[str]:
        return [word for _, found, words in self.events(prefix) if found == kind for word in words]


class Member:
    """Its name is that of its group and its own, so `Library.events` can select a group."""

    def __init__(self, library: Library, command: str, group: str, name: str, topic: str, **options: str) -> None:
        self.library, self.name = library, f"{group}/{name}."
        library.do(command, self.name, group, topic, *map("=".join, options.items()))

    def words(self, kind: str) -> list[str]:
        return self.library.words(self.name, kind)

    def errors(self) -> str:
        return " ".join(self.words("error"))

    def resume(self) -> None:
        self.library.do("resume", self.name)

    def leave(self) -> None:
        self.library.do("leave", self.name)


def java() -> str | None:
    """The classpath of Apache Kafka's client and tools."""
    return classpath("group_clients")


def start(stage: Stage, report: Report, bootstrap: str) -> list[Library]:
    """Starts the program of each library that this machine can run."""
    commands: dict[str, list[object]] = {"librdkafka": [sys.executable, SCRIPTS / "python/groups.py"]}
    if shutil.which("go"):
        commands["franz-go"] = [BUILT / "go/franz-go-groups"]
    else:
        report.skip("franz-go, because go is missing")
    if jars := java():
        commands["Java"] = short_lived(compiled(jars, SCRIPTS / "java/Groups.java", stage.dir), "Groups")
    else:
        report.skip("the client and the tools of Apache Kafka, because java or mvn is missing")
    return [Library(stage, name, command, bootstrap) for name, command in commands.items()]
