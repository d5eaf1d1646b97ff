"""What happens to the command of `flotilla queue work` when its lock, its worker or its output ends."""

import json
import os
import signal
from collections.abc import Iterator
from contextlib import closing, suppress

import pytest

from stage import Stage, run
from system.harness.node import Node
from system.queues.commands import WITHIN, Shop
from until import until

GATED = 'echo "$JOB_ID" >> started; until [ -e gate ]; do sleep 0.1; done; echo "$JOB_ID" >> finished'
# The child leaves the process group and ignores SIGTERM. The shell cleans up, and claims success.
STUBBORN = """
trap 'echo cleaning >&2; echo >> cleaned; exit 0' TERM
setsid sh -c 'trap "" TERM; echo >> started; exec sleep 600' &
wait
"""


@pytest.fixture
def node(start_node) -> Node:
    return start_node()


@pytest.fixture
def shop(stage: Stage, node: Node) -> Iterator[Shop]:
    with closing(Shop(stage, node.bootstrap)) as shop:
        shop.queue("create", "--lock=4s", "--backoff=0")
        yield shop


@pytest.mark.parametrize(("concurrency", "workers"), [(1, 3), (3, 1), (8, 1)])
def test_commands_continue_through_a_restart(node: Node, shop: Shop, concurrency: int, workers: int) -> None:
    shop.queue("send", "a", "b", "c")
    for number in range(workers):
        shop.worker(f"worker-{number}", GATED, f"--concurrency={concurrency}")
    shop.wait_lines("started", 3)

    node.process.terminate(WITHIN)
    node.start()
    until("the jobs are locked again", lambda: shop.states() == ["running"] * 3, WITHIN)
    (shop.stage.dir / "gate").touch()

    until("the jobs are finished", lambda: not shop.states(), WITHIN)
    assert sorted(shop.lines("started")) == sorted(shop.lines("finished")) == ["0:0", "0:1", "0:2"]


def test_a_command_continues_through_a_restart_of_a_paused_queue(node: Node, shop: Shop) -> None:
    shop.queue("send", "a")
    # The job outlasts the attempts after which the worker would give up a job that is taken.
    worker = shop.worker("worker", f"{GATED}; sleep 8; echo >> survived", "--count=1")
    shop.wait_lines("started")

    shop.queue("pause")
    node.process.terminate(WITHIN)
    node.start()
    (shop.stage.dir / "gate").touch()
    shop.wait_lines("survived")
    shop.queue("resume")

    assert worker.child.wait(WITHIN) == 0
    assert shop.states() == []


def test_a_job_that_ends_during_an_outage_is_accepted(node: Node, shop: Shop) -> None:
    shop.queue("send", "a")
    worker = shop.worker("worker", GATED, "--count=1")
    shop.wait_lines("started")

    node.process.kill()
    (shop.stage.dir / "gate").touch()
    shop.wait_lines("finished")
    node.start()

    assert worker.child.wait(WITHIN) == 0
    assert shop.states() == []


@pytest.mark.parametrize("fate", ["cancelled", "taken"])
def test_a_lost_lock_stops_the_command(shop: Shop, fate: str) -> None:
    shop.queue("send", "a")
    worker = shop.worker("worker", STUBBORN, "--grace=2s")
    shop.wait_lines("started")

    worker.pause()
    until("the lock expires", lambda: shop.states() == ["waiting"], WITHIN, every=0.5)
    if fate == "cancelled":
        shop.queue("cancel", "0:0")
    else:
        shop.worker("other", GATED)
        shop.wait_lines("started", 2)
    worker.resume()

    shop.wait_no_command(worker)
    assert "lost the lock of job 0:0" in worker.log_since()
    assert shop.lines("cleaned")
    assert worker.alive


def test_commands_end_with_a_killed_worker_even_after_its_guard_was_killed(shop: Shop) -> None:
    shop.queue("send", "a")
    worker = shop.worker("worker", STUBBORN, "--grace=2s")
    shop.wait_lines("started")

    known = {worker.pid, *shop.processes("JOB_QUEUE=jobs")}
    (guard,) = set(shop.processes()) - known
    os.kill(guard, signal.SIGKILL)
    (guard,) = until("a new guard starts", lambda: set(shop.processes()) - known - {guard}, WITHIN)
    until("the guard has its own session", lambda: os.getsid(guard) == guard, WITHIN)
    worker.kill()

    until("no process remains", lambda: not shop.processes(), WITHIN)
    assert shop.lines("cleaned")


def test_a_command_reads_the_whole_job_after_its_worker_was_killed(shop: Shop) -> None:
    shop.queue("send", "x" * 120_000)
    worker = shop.worker("worker", f"trap '' TERM; {GATED}; wc -c > size", "--grace=1m")
    shop.wait_lines("started")

    worker.kill()
    (shop.stage.dir / "gate").touch()
    shop.wait_lines("size")
    assert shop.lines("size") == ["120000"]


def test_a_hangup_drains_the_worker_except_under_nohup(shop: Shop) -> None:
    shop.queue("send", "a", "b", "c")
    plain = shop.worker("plain", GATED)
    immune = shop.worker("immune", GATED, "--count=2", wrapper=("nohup",))
    shop.wait_lines("started", 2)

    immune.signal(signal.SIGHUP)
    plain.signal(signal.SIGHUP)
    until("the worker drains", lambda: "Finishing" in plain.log_since(), WITHIN)
    (shop.stage.dir / "gate").touch()

    assert [plain.child.wait(WITHIN), immune.child.wait(WITHIN)] == [0, 0]
    assert shop.states() == []


@pytest.mark.parametrize("handler", ["-", "exit 0", "exit 1"])
def test_a_signal_to_every_process_costs_no_attempt_and_accepts_no_job(shop: Shop, handler: str) -> None:
    shop.queue("send", "a", "b")
    worker = shop.worker("worker", f"trap '{handler}' TERM; {GATED}", "--concurrency=2")
    shop.wait_lines("started", 2)

    _signal_all(shop)
    assert worker.child.wait(WITHIN) == 0
    assert _attempts(shop) == [("waiting", 0)] * 2
    assert "job 0:1 was interrupted" in worker.log_since()


def test_a_command_that_ignores_the_signal_finishes_its_job(shop: Shop) -> None:
    shop.queue("send", "a")
    worker = shop.worker("worker", f"trap '' TERM; {GATED}")
    shop.wait_lines("started")

    _signal_all(shop)
    until("the worker drains", lambda: "Finishing" in worker.log_since(), WITHIN)
    (shop.stage.dir / "gate").touch()
    assert worker.child.wait(WITHIN) == 0
    assert shop.states() == []


@pytest.mark.parametrize(("flags", "signals", "status"), [((), 2, 1), (("--stop-timeout=1s",), 1, 0)])
def test_a_forced_stop_costs_no_attempt(shop: Shop, flags: tuple[str, ...], signals: int, status: int) -> None:
    shop.queue("send", "a")
    worker = shop.worker("worker", STUBBORN, "--grace=1s", *flags)
    shop.wait_lines("started")

    for _ in range(signals):
        worker.signal(signal.SIGTERM)
        until("the worker drains", lambda: "Finishing" in worker.log_since(), WITHIN)
    assert worker.child.wait(WITHIN) == status
    assert _attempts(shop) == [("waiting", 0)]


def test_a_signal_to_only_the_command_or_the_guard_is_no_stop(shop: Shop) -> None:
    shop.queue("send", "a")
    worker = shop.worker("worker", f'[ "$JOB_ATTEMPT" != 1 ] || kill $$; {GATED}', "--count=2")
    shop.wait_lines("started")

    (guard,) = set(shop.processes()) - {worker.pid, *shop.processes("JOB_QUEUE=jobs")}
    os.kill(guard, signal.SIGTERM)
    (shop.stage.dir / "gate").touch()
    assert worker.child.wait(WITHIN) == 0
    assert "failed after 1 attempt: killed by signal 15" in worker.log_since()
    assert shop.states() == []


def test_a_command_gets_the_headers_of_its_own_job(shop: Shop) -> None:
    shop.queue("send", "a", "--header=tenant=acme", "--header=trace-id=a b", f"--header=long={'x' * 5000}")
    done = run(shop.argv("work", "--count=1", "--", "env"), env={"JOB_HEADER_OTHER": "inherited"})

    variables = sorted(line for line in done.stdout.splitlines() if line.startswith("JOB_HEADER"))
    assert variables == ["JOB_HEADERS_OMITTED=1", "JOB_HEADER_TENANT=acme", "JOB_HEADER_TRACE_ID=a b"]


def test_a_command_can_tell_a_binary_key_from_no_key(shop: Shop) -> None:
    def variables() -> list[str]:
        done = run(shop.argv("work", "--count=1", "--", "env"), env={"JOB_KEY_BASE64": "", "JOB_KEY_OMITTED": "1"})
        return sorted(line for line in done.stdout.splitlines() if line.startswith("JOB_KEY"))

    shop.queue("send", "--json-lines", '{"key_base64": "AAAAAAAAABE=", "value": "a"}', '{"value": "b"}')
    assert variables() == ["JOB_KEY=", "JOB_KEY_BASE64=AAAAAAAAABE=", "JOB_KEY_OMITTED=1"]
    assert variables() == ["JOB_KEY="]


def _signal_all(shop: Shop) -> None:
    """Signals the worker first, and then its other processes, as systemd does by default."""
    commands = set(shop.processes("JOB_QUEUE=jobs"))
    for process in sorted(shop.processes(), key=commands.__contains__):
        with suppress(ProcessLookupError):
            os.kill(process, signal.SIGTERM)


def _attempts(shop: Shop) -> list[tuple[str, int]]:
    return [(job["state"], job["attempts"]) for job in json.loads(shop.queue("jobs", "--json"))["jobs"]]


def test_a_timeout_allows_cleanup_and_fails_the_attempt(shop: Shop) -> None:
    shop.queue("send", "a")
    worker = shop.worker("worker", STUBBORN, "--count=1", "--timeout=2s")

    assert worker.child.wait(WITHIN) == 0
    assert "failed after 1 attempt: killed after --timeout: cleaning" in worker.log_since()
    assert not shop.processes()


def test_children_end_before_the_next_attempt_and_with_the_worker(shop: Shop) -> None:
    shop.queue("send", "a")
    script = 'exec 9> lock; flock -n 9 && echo "$JOB_ATTEMPT" >> alone; sleep 600 & [ "$JOB_ATTEMPT" = 3 ]'

    assert shop.worker("worker", script, "--count=3", "--concurrency=4").child.wait(WITHIN) == 0
    assert shop.lines("alone") == ["1", "2", "3"]
    assert not shop.processes()


def test_a_closed_output_stops_the_worker_and_costs_no_attempt(shop: Shop) -> None:
    shop.queue("send", "a", "b", "c")
    done = run(["bash", "-o", "pipefail", "-c", '"$@" | head -1', "bash", *shop.argv("work", "--", "yes")])

    assert done.returncode == 1
    assert "standard output is closed" in done.stderr
    assert [job["attempts"] for job in json.loads(shop.queue("jobs", "--json"))["jobs"]] == [0, 0, 0]


def test_the_reason_keeps_the_message_and_the_end(shop: Shop) -> None:
    def reason(stderr: str) -> str:
        shop.queue("send", "a")
        done = run(shop.argv("work", "--count=1", "--json", "--", "sh", "-c", 'echo "$0" >&2; exit 1', stderr))
        return str(json.loads(done.stderr.splitlines()[-1])["reason"])

    assert reason(" ") == "exit status 1"
    assert reason("first\r\n\n  second") == "exit status 1: first | second"
    assert reason("Error: no\n" + "    at f\n" * 200 + "\nNode.js") == "exit status 1: Error: no | at f | Node.js"
    assert reason("a" + "é" * 900 + "z") == f"exit status 1: a{'é' * 59}…{'é' * 60}z"

    long = reason("日本語\n" * 9000 + "the end")
    assert long.endswith("日本語 | the end")
    assert 500 < len(long.encode()) <= 512
