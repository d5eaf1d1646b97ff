"""Checks the notes of the workers, which all append to one file: `EVENT WORKER KEY NUMBER`, or `killed WORKER`.

A worker notes `start` before it runs a job, and `done` or `failed` before it acknowledges the job.
"""

from collections.abc import Iterable, Iterator

# These workers can acknowledge at a new leader, so only their own death repeats a job that they have done.
KEEPS_LOCKS = ("http", "command")


def violations(notes: Iterable[str], sent: dict[str, int]) -> Iterator[str]:
    """`sent` has the number of jobs of each key. The jobs of a key are numbered from 0."""
    running: dict[str, str] = {}
    done: dict[str, tuple[int, str]] = {}
    killed: set[str] = set()

    for line, note in enumerate(notes, 1):
        event, worker, *job = note.split()
        if event == "killed":
            killed.add(worker)
            running = {key: other for key, other in running.items() if other != worker}
            continue

        key = job[0]
        number = int(job[1])
        last, done_by = done.get(key, (-1, ""))
        if event != "start":
            running.pop(key, None)
            done[key] = (number, worker) if event == "done" else (last, done_by)
            continue

        if key in running:
            yield f"line {line}: '{note}' while {running[key]} runs a job of that key"
        if number not in (last, last + 1):
            yield f"line {line}: '{note}' after job {last} of that key"
        if number == last and done_by.startswith(KEEPS_LOCKS) and done_by not in killed:
            yield f"line {line}: '{note}' although {done_by} has done that job"
        running[key] = worker

    for key, count in sent.items():
        if done.get(key, (-1, ""))[0] != count - 1:
            yield f"key {key} has {count} jobs, and its last done job is {done.get(key)}"
