"""The commands of `flotilla`, directed at a node or at a cluster."""

import json
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any

from stage import Process, Stage, binary, run
from until import TimedOut, until

from .status import Status, find_notice, find_problem, is_healthy

WITHIN = 120


class NoStatus(Exception):
    """No manager has answered `cluster status`."""


class Commands(ABC):
    stage: Stage

    @abstractmethod
    def client_env(self) -> dict[str, str]:
        """The variables from which a command takes its addresses and credentials."""

    def run(self, *words: object, check: bool = True) -> subprocess.CompletedProcess[str]:
        return run([binary("flotilla"), *words], WITHIN, self.client_env(), check)

    def json(self, *words: object) -> Any:
        return json.loads(self.run(*words, "--json").stdout)

    def spawn(self, name: str, *words: object) -> Process:
        """Starts a command in the background, with its output in the log `name`."""
        return self.stage.process(name, [binary("flotilla"), *words], env=self.client_env()).start()

    def replicas(self, topic: str) -> list[set[int]]:
        """The assigned brokers of each partition."""
        return [set(partition["replicas"]) for partition in self.json("topic", "describe", topic)["partitions"]]

    def status(self) -> Status:
        done = self.run("cluster", "status", "--json", check=False)
        status = json.loads(done.stdout or "{}")
        if "problems" not in status:
            raise NoStatus(done.stdout + done.stderr)
        return status

    def wait_status(self, what: str, holds: Callable[[Status], object], within: float = WITHIN) -> Status:
        """Returns the first status for which `holds` is true."""
        latest: Status = {}

        def check() -> object:
            nonlocal latest
            latest = self.status()
            return holds(latest)

        try:
            until(what, check, within, every=0.3, ignoring=NoStatus)
        except TimedOut as error:
            error.add_note(f"the last status: {latest}")
            raise
        return latest

    def wait_problem(self, *parts: str, within: float = WITHIN) -> Status:
        return self.wait_status(f"a problem contains {parts}", lambda status: find_problem(status, *parts), within)

    def wait_notice(self, *parts: str) -> Status:
        return self.wait_status(f"a notice contains {parts}", lambda status: find_notice(status, *parts))

    def wait_healthy(self) -> Status:
        return self.wait_status("the cluster is healthy", is_healthy)
