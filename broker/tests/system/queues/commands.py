"""A queue whose workers are real `flotilla queue work` processes that run shell scripts."""

import json
import os
import signal
from contextlib import suppress
from pathlib import Path

from stage import Process, Stage, binary, run
from until import until

WITHIN = 60


class Shop:
    """A queue. Its scripts run in the stage's directory, and write their evidence into files there."""

    def __init__(self, stage: Stage, bootstrap: str, name: str = "jobs") -> None:
        self.stage = stage
        self.bootstrap = bootstrap
        self.name = name

    def argv(self, verb: str, *words: str) -> list[str]:
        return [binary("flotilla"), "queue", verb, self.name, "--bootstrap", self.bootstrap, *words]

    def queue(self, verb: str, *words: str) -> str:
        return str(run(self.argv(verb, *words), 2 * WITHIN, check=True).stdout)

    def worker(self, name: str, script: str, *flags: str, wrapper: tuple[str, ...] = ()) -> Process:
        argv = ["env", "--default-signal=HUP", *wrapper, *self.argv("work", *flags, "--", "sh", "-c", script)]
        env = {"WORKER": name, "SHOP": str(self.stage.dir), "TMPDIR": "/no/such/directory"}
        worker: Process = self.stage.process(name, argv, env=env, cwd=self.stage.dir).start()
        return worker

    def lines(self, file: str) -> list[str]:
        path: Path = self.stage.dir / file
        return path.read_text().splitlines() if path.exists() else []

    def wait_lines(self, file: str, count: int = 1) -> None:
        until(f"{file} has {count} lines", lambda: len(self.lines(file)) >= count, WITHIN)

    def states(self) -> list[str]:
        return [job["state"] for job in json.loads(self.queue("jobs", "--json"))["jobs"]]

    def processes(self, *variables: str) -> list[int]:
        """The processes that descend from this shop's workers, and have these variables."""
        wanted = {variable.encode() for variable in (f"SHOP={self.stage.dir}", *variables)}
        found = []
        for path in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                if wanted <= set((path / "environ").read_bytes().split(b"\0")):
                    found.append(int(path.name))
        return found

    def wait_no_command(self, worker: Process) -> None:
        variables = (f"WORKER={worker.name}", f"JOB_QUEUE={self.name}")
        until(f"no command of {worker.name} remains", lambda: not self.processes(*variables), WITHIN / 2, every=0.2)

    def close(self) -> None:
        self.stage.kill_all()
        for process in self.processes():
            with suppress(ProcessLookupError):
                os.kill(process, signal.SIGKILL)
