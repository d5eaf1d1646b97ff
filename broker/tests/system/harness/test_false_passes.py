"""Plants crashes, skips and failures in small tests, and checks that pytest reports each of them."""

import runpy
import sys
import textwrap
from xml.etree import ElementTree

import pytest

from stage import repository, run

TESTS = repository() / "broker/tests/system"
# Stands in for the program. The last argument is a shell command.
PROGRAM = '#!/bin/sh\nfor last; do :; done\neval "$last"\n'
PRELUDE = """
import os, signal, threading
from pathlib import Path
import pytest
from stage import Stage, run
from until import until

FLOTILLA = Path(__file__).with_name("flotilla")
PANIC = "printf 'thread main %s at src/log.rs:7:1:\\\\nplanted\\\\n' panicked >&2"
SERVE = "echo ready; exec tail -f /dev/null"

def ended(stage, *words):
    process = stage.process("node", ["env", FLOTILLA, *words]).start()
    process.child.wait()
    return process

def serving(stage, script=SERVE):
    process = stage.process("node", [FLOTILLA, "serve", script]).start()
    until("the node is ready", lambda: "\\nready" in process.log_since(), 60)
    return process

def stopping(stage, code):
    return serving(stage, f"trap 'exit {code}' TERM; tail -f /dev/null & echo ready; wait")
"""
# The body of each test, and what its failure must say.
FAILING = {
    "panic_before_a_restart": (
        'node = ended(stage, "serve", f"{PANIC}; exit 101")\nnode.argv[-1] = SERVE\nnode.start()',
        "exit code 101 in run 1 of 2",
    ),
    "panic_of_one_thread": ('serving(stage, f"{PANIC}; {SERVE}")', "src/log.rs:7:1: planted"),
    "panic_with_a_declared_exit": ('ended(stage, "serve", f"{PANIC}; exit 74").expect_exit(74)', "planted"),
    "panic_of_a_command": ('assert run([FLOTILLA, "topic", f"{PANIC}; exit 101"]).returncode', "planted"),
    "abort_of_a_client": ('ended(stage, "consume", "ulimit -c 0; kill -ABRT $$")', "signal 6"),
    "exit_with_zero": ('ended(stage, "serve", "exit 0").terminate(60)', "exit code 0"),
    "exit_with_another_code": ('ended(stage, "serve", "exit 70").expect_exit(74)', "exit code 70"),
    "exit_after_a_declared_one": (
        'node = ended(stage, "serve", "exit 74")\nnode.expect_exit(74)\nnode.start().child.wait()',
        "run 2 of 2",
    ),
    "kill_by_the_kernel": ('ended(stage, "serve", "kill -KILL $$").kill()', "signal 9"),
    "failed_stop": ("stopping(stage, 1).terminate(60)", "exit code 1"),
    "exit_in_an_inner_stage": ('with Stage("inner") as inner:\n    ended(inner, "dev", "exit 1")', "exit code 1"),
    "exit_of_a_discarded_process": ('stage.processes.remove(ended(stage, "link", "run", "exit 1"))', "exit code 1"),
    "failed_check": ('report.check("the sum is right", False)', "the sum is right"),
    "failed_requirement": ('report.require("the sum is right", False)', "the sum is right"),
    "failed_check_before_a_skip": ('report.check("the sum is right", False)\npytest.skip("no go")', "the sum is right"),
    "exception_in_a_thread": (
        "thread = threading.Thread(target=lambda: 1 / 0)\nthread.start()\nthread.join()",
        "ZeroDivisionError",
    ),
}
PASSING = {
    "kill_and_restart": "node = serving(stage)\nnode.kill()\nnode.start()",
    "clean_stop": "assert stopping(stage, 0).terminate(60) == 0",
    "declared_exit": 'ended(stage, "serve", "exit 74").expect_exit(74)',
    "refused_client": 'ended(stage, "consume", "exit 1")',
    "changed_process": 'os.environ["LEFT_BEHIND"] = "1"',
    "fresh_process": 'assert "LEFT_BEHIND" not in os.environ',
}
SKIPPING = """
@pytest.mark.needs("a-missing-program")
def test_whole():
    pass

def test_part(report):
    report.skip("the Java client")
"""


@pytest.fixture
def run_pytest(stage):
    """Runs the tests in a source text under the real harness. Returns the result, and the message of each failure."""
    program = stage.dir / "flotilla"
    program.write_text(PROGRAM)
    program.chmod(0o755)
    # The hooks of a plugin would run in another order.
    (stage.dir / "conftest.py").write_text("from system.conftest import *\n")

    def run_source(source, *options):
        file = stage.dir / "test_planted.py"
        file.write_text(PRELUDE + source)
        results = stage.dir / "results.xml"

        harness = ["-c", TESTS / "pytest.ini", "-o", f"cache_dir={stage.dir / 'cache'}"]
        env = {"PYTHONPATH": str(TESTS.parent), "CARGO_TARGET_DIR": str(stage.dir)}
        done = run([sys.executable, "-m", "pytest", *harness, f"--junitxml={results}", file, *options], 240, env)

        cases = ElementTree.parse(results).iter("testcase")
        return done, {case.get("name").removeprefix("test_"): case.findtext("failure", "") for case in cases}

    return run_source


def source_of(bodies):
    return "".join(f"\ndef test_{name}(stage, report):\n{textwrap.indent(body, '    ')}\n" for name, body in bodies)


def verdict(done):
    return done.returncode, done.stdout.splitlines()[-1]


@pytest.mark.parametrize("workers", [0, 2])
def test_each_planted_fault_fails_its_test_and_no_other(run_pytest, workers):
    failing = source_of((name, body) for name, (body, _) in FAILING.items())
    done, failures = run_pytest(failing + source_of(PASSING.items()), f"--numprocesses={workers}", "--allow-skips")

    for name, (_, message) in FAILING.items():
        assert message in failures[name], name
    assert verdict(done) == (1, f"{len(PASSING)} passed, {len(FAILING)} failed"), done.stdout


def test_the_last_lines_of_a_script_say_why_tests_failed(run_pytest, stage):
    bodies = {
        "check": 'report.check_none("the sums are right", ["1 is not 2", "3 is not 4"])',
        "wait": 'until("the node is ready", bool, 0)',
        "panic": FAILING["panic_of_one_thread"][0],
        "sound": "pass",
    }
    done, _ = run_pytest(source_of(bodies.items()), "--verbose", "--numprocesses=1")
    output = stage.dir / "output"
    output.write_text(done.stdout)

    script = 'set -euo pipefail; . "$0"; counted "end to end" cat "$1"; finish'
    *_, check, wait, panic, total = run(["bash", "-c", script, repository() / ".ci/lib.sh", output]).stdout.splitlines()

    assert "the sums are right: 1 is not 2; 3 is not 4" in check
    assert "the node is ready" in wait
    assert "src/log.rs:7:1: planted" in panic
    assert total == "1 passed, 3 failed"


@pytest.mark.parametrize("workers", [0, 2])
def test_the_report_of_a_failed_test_has_the_logs_of_its_servers(run_pytest, workers):
    bodies = {"wait": 'serving(stage)\nuntil("the node is healthy", bool, 0)', "sound": "serving(stage)"}
    done, _ = run_pytest(source_of(bodies.items()), f"--numprocesses={workers}")

    assert done.stdout.count("--- end of node.log") == 1, done.stdout


def test_a_skip_fails_unless_the_caller_allows_skips(run_pytest):
    done, _ = run_pytest(SKIPPING)
    assert verdict(done) == (1, "0 passed, 2 failed")
    assert "needs a-missing-program" in done.stdout

    done, _ = run_pytest(SKIPPING, "--allow-skips")
    assert verdict(done) == (0, "0 passed, 0 failed")
    assert "2 skipped" in done.stdout


def test_a_skipped_file_fails(run_pytest):
    done, _ = run_pytest('pytest.importorskip("a_missing_module")')
    assert verdict(done) == (2, "0 passed, 1 failed")


def test_a_test_that_hangs_fails_and_the_next_test_runs(run_pytest):
    hanging = "\n@pytest.mark.timeout(0.5)" + source_of([("hanging", "signal.pause()"), ("next", "pass")])
    done, failures = run_pytest(hanging)

    assert "Timeout" in failures["hanging"]
    assert verdict(done) == (1, "1 passed, 1 failed")


def test_an_unknown_case_is_refused():
    command = [sys.executable, TESTS / "support", "backup-status", "--collect-only"]

    misspelt = run(command, env={"E2E_CASES": "election,unmountd"})
    assert misspelt.returncode == 2
    assert "test_unmountd" in misspelt.stderr

    assert "2 tests collected" in run(command, env={"E2E_CASES": "election,unmounted"}, check=True).stdout


def test_each_short_name_leads_to_a_file():
    files = runpy.run_path(str(TESTS / "support/__main__.py"))["POINTS"].values()
    assert [file for file in files if not (TESTS / file).is_file()] == []
