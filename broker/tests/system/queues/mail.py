"""A queue that a person operates with `flotilla queue`."""

import os
import subprocess
from typing import Any

from stage import binary
from system.harness.node import Node
from until import until

WITHIN = 60
DAY_MS = 86_400_000


class Mail:
    """The queue `mail` on a new node. Each job has one attempt."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.run("create", "--attempts=1")

    def argv(self, verb: str, *words: str) -> list[str]:
        return [str(binary("flotilla")), "queue", verb, "mail", "--bootstrap", self.node.bootstrap, *words]

    def run(self, *words: str, status: int = 0, data: bytes = b"") -> str:
        done = subprocess.run(self.argv(*words), input=data, capture_output=True, timeout=WITHIN, check=False)
        assert done.returncode == status, done
        return (done.stdout + done.stderr).decode()

    def answer(self, answer: str, *words: str) -> str:
        """Runs a command in a terminal, and returns its question."""
        keyboard, terminal = os.openpty()
        os.write(keyboard, f"{answer}\n".encode())
        done = subprocess.run(self.argv(*words), stdin=terminal, capture_output=True, timeout=WITHIN, check=False)
        os.close(keyboard)
        os.close(terminal)

        assert done.returncode == (0 if answer == "y" else 1), done
        return done.stderr.decode()

    def json(self, verb: str, *words: str) -> Any:
        return self.node.json("queue", verb, "mail", *words)

    def jobs(self, state: str) -> list[str]:
        return [job["value"] for job in self.json("jobs", "--state", state)["jobs"]]

    def fail(self, *jobs: str) -> None:
        self.run("send", *jobs)
        self.run("work", f"--count={len(jobs)}", "--", "sh", "-c", "echo no such user >&2; exit 1")
        until("the jobs have failed", lambda: set(jobs) <= set(self.jobs("failed")), WITHIN)

    def keeps_days(self, days: int) -> bool:
        config = f"retention.ms={days * DAY_MS}"
        return all(config in self.node.run("topic", "describe", topic).stdout for topic in ("mail", "mail.dead"))
