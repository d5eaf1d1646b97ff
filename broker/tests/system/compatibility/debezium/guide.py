"""Follows the last part of docs/schemas.md as a reader would. Only the ports differ from the page.

An `sh` block runs once and must succeed. The block that starts Java keeps running. The commands of a `console` block
only watch, so each is repeated until it prints what the page shows. Other blocks are files.
"""

import os
import re
import shutil
from pathlib import Path

import pages
from cluster import Cluster
from committed import WITHIN
from readme import sections, transcript
from shown_output import matches
from report import Report
from stage import CommandFailed, Stage, binary, repository, run
from until import until

from .postgres import Postgres

PAGE = "docs/schemas.md"
HEADING = "\n## Capture database changes\n"
POM = repository() / "broker/tests/system/support/debezium/pom.xml"
FILES = {"sql": "setup.sql", "properties": "worker.properties", "json": "connector.json"}
# The language of the block for postgresql.conf, which the server needs before it starts.
DATABASE_SETTINGS = "ini"
SHELL = ["bash", "-e", "-o", "pipefail", "-c"]
# These options only shorten the start of Java.
JAVA_OPTIONS = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"


def _steps() -> str:
    """The page from HEADING on. The blocks before it need a schema registry."""
    page = pages.read(PAGE)
    return page[page.index(HEADING) :]


def database_settings() -> str:
    return "".join(code for language, code in pages.blocks(_steps()) if language == DATABASE_SETTINGS)


class Guide:
    """The reader's directory and terminals. `worker` is the terminal of Kafka Connect."""

    def __init__(self, stage: Stage, report: Report, cluster: Cluster, postgres: Postgres) -> None:
        self._report = report
        self._directory = stage.dir / "reader"
        self._directory.mkdir()
        shutil.copy(POM, self._directory)

        ports = {"5432": postgres.port, "8083": stage.port()}
        ports |= {str(9091 + broker): port for broker, port in cluster.kafka_port.items()}
        page = re.sub(rf"\b({'|'.join(ports)})\b", lambda port: str(ports[port[0]]), _steps())
        self._sections = [blocks for _, blocks in sections(page)]

        self._env = {
            **postgres.env,
            "PATH": f"{Path(binary('flotilla')).resolve().parent}:{postgres.programs}:{os.environ['PATH']}",
            "FLOTILLA_BOOTSTRAP": cluster.bootstrap,
            "JDK_JAVA_OPTIONS": JAVA_OPTIONS,
        }
        self.worker = stage.process("connect", [], env=self._env, cwd=self._directory)

    def set_up(self) -> None:
        """Follows all sections but the last, which removes the connector."""
        for blocks in self._sections[:-1]:
            self._follow(blocks)

    def tear_down(self) -> None:
        self._follow(self._sections[-1])

    def _follow(self, blocks: list[tuple[str, str]]) -> None:
        for language, code in blocks:
            if language == "console":
                for _, command, shown in transcript(code):
                    self._watch(command, shown)
            elif language == "sh" and code.startswith("java "):
                self.worker.argv = [*SHELL, f"exec {code}"]
                self.worker.start()
            elif language == "sh":
                self._run(code)
                self._report.note("seen", f"the page's `{code.splitlines()[0]}` succeeds")
            elif language != DATABASE_SETTINGS:
                (self._directory / FILES[language]).write_text(code)

    def _watch(self, command: str, shown: str) -> None:
        def is_as_shown() -> bool:
            assert self.worker.alive, "the worker has ended"
            printed = self._run(command)
            if not matches(shown, printed):
                raise ValueError(printed)
            return True

        until(f"`{command}` prints what the page shows", is_as_shown, WITHIN, 0.5, (CommandFailed, ValueError))
        self._report.note("seen", f"`{command}` prints what the page shows")

    def _run(self, commands: str) -> str:
        return run(["env", "-C", self._directory, *SHELL, commands], WITHIN, self._env, check=True).stdout
