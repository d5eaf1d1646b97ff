"""The application for Celery. It reads celeryconfig.py from the working directory.

`stream` is a further action, which sends numbered jobs until the file `stop` exists.
"""

import itertools
import os
import sys
import time
from pathlib import Path

from celery import Celery, Task
from celery.exceptions import Reject

COUNTDOWNS = {"delayed": 3, "postponed": 600}

sys.path.insert(0, os.getcwd())
app = Celery("jobs")
app.config_from_object("celeryconfig")


def note(event: str, job: str) -> None:
    # Celery replaces sys.stdout, and several processes write at once.
    os.write(1, f"{event} {job} at {time.time_ns() // 1_000_000}\n".encode())


@app.task(name="perform", bind=True)
def perform(task: Task, job: str) -> None:
    note("started", job)
    marker = Path(f"{job}.attempted")
    is_first_attempt = not marker.exists()
    marker.touch()

    # A rejected task keeps its message, and the backoff policy shortens its timeout. `retry` sends a new message.
    if job == "doomed" or (job == "flaky" and is_first_attempt):
        raise Reject(requeue=False)
    if job == "raising" and not Path("repaired").exists():
        raise ValueError(job)
    if job == "resent" and is_first_attempt:
        raise task.retry(countdown=1)
    if job == "long":
        time.sleep(35)

    note("finished", job)


def send(job: str) -> None:
    note("sending", job)
    perform.apply_async([job], countdown=COUNTDOWNS.get(job))


def stream() -> None:
    for number in itertools.count():
        if Path("stop").exists():
            return
        send(f"job-{number}")
        time.sleep(0.1)


match sys.argv[1:]:
    case ["work"]:
        app.worker_main(["worker", "--concurrency=2", "--loglevel=INFO"])
    case ["stream"]:
        stream()
    case ["send", *jobs]:
        for job in jobs:
            send(job)
