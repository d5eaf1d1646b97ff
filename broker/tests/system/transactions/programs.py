"""The programs that run transactions with a real client, as support/clients/README.md describes."""

import shutil
import subprocess
import sys

from client_programs import BUILT, SCRIPTS
from jars import classpath, compiled, short_lived
from report import Report
from stage import Stage
from until import until

WITHIN = 90
# These speak the protocol of KIP-890 part 2 if the broker announces it.
V2 = ("Java 4", "franz-go")
_ANSWER = "answer: "


class Refused(Exception):
    """The client has reported an error."""


def installed(stage: Stage, report: Report) -> dict[str, list[object]]:
    """The command line of each program that this machine can run, without the brokers."""
    found = {
        name: [sys.executable, SCRIPTS / "python/transactions.py", name] for name in ("librdkafka", "kafka-python")
    }
    if shutil.which("go"):
        found["franz-go"] = [BUILT / "go/franz-go-transactions"]
    else:
        report.skip("franz-go, because go is missing")
    if (old := classpath("java-tools")) and (new := classpath("clients/java")):
        compiled(old, SCRIPTS / "java/Transactions.java", stage.dir)
        for name, libraries in {"Java 3": old, "Java 4": new}.items():
            found[name] = short_lived(f"{stage.dir}:{libraries}", "Transactions")
    else:
        report.skip("the clients and the tools of Apache Kafka, because java or mvn is missing")
    return found


class Program:
    """`label` names its log, and is fit for the names of topics and transactional ids."""

    def __init__(self, stage: Stage, name: str, command: list[object], bootstrap: str, purpose: str = "") -> None:
        self.name, self.label = name, purpose + name.lower().replace(" ", "-")
        self.process = stage.process(self.label, [*command, bootstrap], stdin=subprocess.PIPE).start()

    def do(self, *words: object) -> str:
        """Gives a command, and returns its result."""
        position = self.process.log_size()
        self.process.child.stdin.write(" ".join(map(str, words)).encode() + b"\n")
        self.process.child.stdin.flush()

        def answer() -> str | None:
            assert self.process.alive, f"{self.name} has ended"
            line, end, _ = self.process.log_since(position).partition(_ANSWER)[2].partition("\n")
            return line if end else None

        status, _, result = until(f"{self.name} answers to {words[:4]}", answer, WITHIN, every=0.002).partition(" ")
        if status != "ok":
            raise Refused(f"{self.name}, {words[:4]}: {result}")
        return result

    def refusal(self, *commands: tuple[object, ...]) -> str:
        """The first error of these commands, or an empty text."""
        try:
            for words in commands:
                self.do(*words)
        except Refused as error:
            return str(error)
        return ""
