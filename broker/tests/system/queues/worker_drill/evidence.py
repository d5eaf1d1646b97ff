"""Checks the notes of each workload. Each function yields a description of every violation."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator

# A ready key waits for one job of each other key. One more may be running already, and a new leader can add a third.
MOST_JOBS_BEFORE_A_TURN = 3
PAYMENT_STEPS = ("order", "pay", "ship")
STEPS_AFTER = {"retry": ["pay", "ship"], "discard": ["ship"]}


def wrong_reminders(notes: Iterable[str], due: set[str]) -> Iterator[str]:
    """The notes are `ran JOB DUE_MS NOW_MS`. Every job in `due` must run, and no job before its time."""
    ran = set()
    for note in notes:
        match note.split():
            case ["ran", job, due_ms, now_ms]:
                ran.add(job)
                if int(now_ms) < int(due_ms):
                    yield f"'{note}' is early"

    yield from (f"job {job} is due, and has not run" for job in sorted(due - ran))


def missed_turns(notes: Iterable[str]) -> Iterator[str]:
    """The notes are `ready KEY` and `start WORKER KEY NUMBER ATTEMPT`. A ready key waits for few jobs of other keys."""
    started = set()
    waiting: dict[str, Counter[str]] = {}
    for note in notes:
        match note.split():
            case ["ready", key] if key not in started:
                waiting[key] = Counter()
            case ["start", _, key, _, attempt]:
                started.add(key)
                passed_by = waiting.pop(key, Counter())
                # If a delivery got lost, the key has had its turn, and has waited for the lock to expire.
                if attempt == "1" and max(passed_by.values(), default=0) > MOST_JOBS_BEFORE_A_TURN:
                    yield f"{key} has waited for these jobs: {dict(passed_by)}"
                for others in waiting.values():
                    others[key] += 1

    yield from (f"{key} has had no turn" for key in waiting)


def broken_holds(notes: Iterable[str]) -> Iterator[str]:
    """The notes are `start KEY STEP`, `done KEY STEP`, `held KEY`, and `retry KEY` or `discard KEY`.

    A held key runs nothing. After the remedy, it runs its remaining steps in order. A step may run repeatedly.
    """
    held = set()
    remedies: dict[str, str] = {}
    done: dict[str, list[str]] = defaultdict(list)
    for note in notes:
        match note.split():
            case ["held", key]:
                held.add(key)
            case [("retry" | "discard") as remedy, key]:
                remedies[key] = remedy
            case ["start", key, step] if key not in remedies and (key in held or step == "ship"):
                yield f"'{note}' before the operator has released the key"
            case ["done", key, step] if done[key][-1:] != [step]:
                done[key].append(step)

    for key, remedy in remedies.items():
        if done[key] != ["order", *STEPS_AFTER[remedy]]:
            yield f"after a {remedy}, {key} has done {done[key]}"


def wrong_versions(notes: Iterable[str]) -> Iterator[str]:
    """The notes are `confirmed ID VERSION`, `start ID VERSION` and `done ID VERSION`.

    No version runs once a later version is confirmed or has run, and the last confirmed version is done last.
    """
    confirmed: dict[str, int] = {}
    newest: dict[str, int] = {}
    done: dict[str, int] = {}
    for note in notes:
        event, job, *rest = note.split()
        if event == "killed":
            continue

        version = int(rest[0])
        if event != "confirmed" and version < newest.get(job, 0):
            yield f"'{note}' although version {newest[job]} has replaced it"
        newest[job] = max(version, newest.get(job, 0))

        if event == "confirmed":
            confirmed[job] = version
        elif event == "done":
            done[job] = version

    for job, version in confirmed.items():
        if done.get(job) != version:
            yield f"the last version of {job} is {version}, but {done.get(job)} was done last"


def wrong_refunds(notes: Iterable[str], amounts: dict[str, str]) -> Iterator[str]:
    """The notes are `done REFUND AMOUNT JOB`. Each refund is paid by one job, which may run repeatedly."""
    jobs: dict[str, set[str]] = defaultdict(set)
    for note in notes:
        match note.split():
            case ["done", refund, amount, job]:
                jobs[refund].add(job)
                if amount != amounts[refund]:
                    yield f"'{note}' although the amount is {amounts[refund]}"

    for refund in amounts:
        if len(jobs[refund]) != 1:
            yield f"{refund} was paid by {len(jobs[refund])} jobs"
