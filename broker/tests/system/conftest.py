"""The fixtures of the end-to-end tests, and the rules that keep a test from passing by accident.

A test fails if an assertion or a check of its report fails, if a program crashes, or if any part is skipped.
"""

import os
import shutil
import signal
from contextlib import ExitStack

import pytest

from report import Failed, Report
from stage import Stage
from system.backup.case import Case
from system.harness.node import Node
from system.harness.nodes import Nodes

# The programs that most tests need, and their Debian packages.
PACKAGES = {"kcat": "kcat", "strace": "strace", "chromedriver": "chromium-driver"}
OPEN_STAGE = pytest.StashKey[ExitStack]()
REASON_LENGTH = 1000


@pytest.fixture(autouse=True)
def report(request):
    """Collects checks after which the test continues, as a long drill must. Other tests use `assert`."""
    report = Report()
    report.point = request.path.stem.removeprefix("test_")
    Stage.count_failures = lambda: report.failed
    return report


@pytest.fixture(autouse=True)
def stage(request, report):
    """The test's directory, ports and processes."""
    with ExitStack() as stack:
        request.node.stash[OPEN_STAGE] = stack
        yield stack.enter_context(Stage(report.point))


@pytest.fixture
def start_nodes(request, stage):
    """`start_nodes(3, *flags, **options)` returns a healthy cluster. The arguments are those of `Nodes`."""
    stack = request.node.stash[OPEN_STAGE]
    return lambda count, *flags, **options: stack.enter_context(Nodes(stage, count, *flags, **options))


@pytest.fixture
def start_node(stage):
    """`start_node(*flags, **options)` returns a single node that is ready. The arguments are those of `Node`."""
    return lambda *flags, **options: Node(stage, *flags, **options).start()


@pytest.fixture
def case(request, stage, report):
    """A bucket in a directory, and clusters that back up into the bucket."""
    return Case(stage, report, request.node.originalname.removeprefix("test_"))


def pytest_addoption(parser):
    parser.addoption("--allow-skips", action="store_true", help="do not fail a test that this machine cannot run")


def pytest_configure(config):
    if missing := [package for program, package in PACKAGES.items() if not shutil.which(program)]:
        raise pytest.UsageError(f"missing: {', '.join(missing)}\nHint: apt-get install {' '.join(missing)}")

    # As after Ctrl-C, the running test then stops its processes and removes its mounts.
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(Output(config))


def pytest_collection_finish(session):
    # Tests enter mount namespaces, change limits and leave threads behind, so each test gets its own process.
    # A single test needs no isolation, which lets `-s` and `--pdb` work.
    session.config.option.forked = len(session.items) > 1


def pytest_runtest_setup(item):
    for marker in item.iter_markers("needs"):
        missing = [need for need in marker.args if not (os.geteuid() == 0 if need == "root" else shutil.which(need))]
        if missing:
            pytest.skip(f"the test needs {', '.join(missing)}")


@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_runtest_call(item):
    """Ends the stage as a part of the test. After a crash in the teardown, pytest would still count a pass.

    This is the innermost wrapper, so pytest captures the logs that a failed stage prints.
    """
    report = item.funcargs["report"]

    with item.stash[OPEN_STAGE]:
        try:
            yield
        except (Failed, pytest.skip.Exception):
            # A check that has failed is reported below, and a later skip must not hide that check.
            if not report.failed:
                raise
        except pytest.fail.Exception as error:
            # A timeout is no `Exception`, so the stage would not keep its logs.
            report.check("the test completes", False, error.msg)
            raise

    if report.failed:
        pytest.fail("\n".join(report.failures), pytrace=False)
    if report.skips:
        pytest.skip("; ".join(report.skips))


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item):
    return _fail_if_skipped((yield), item.config)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report(collector):
    return _fail_if_skipped((yield), collector.config)


def _fail_if_skipped(result, config):
    if result.skipped and not hasattr(result, "wasxfail") and not config.getoption("allow_skips"):
        _, _, reason = result.longrepr
        result.outcome = "failed"
        result.longrepr = f"{reason}\nHint: install what is missing, or pass --allow-skips"
    return result


def _reason(result):
    """Why a test has failed, in one line. A forked test reports only text, in which "E" marks the exceptions."""
    lines = str(result.longrepr).splitlines()
    errors = [line.removeprefix("E") for line in lines if line.startswith("E ")]
    return "; ".join(line.strip() for line in errors or lines if line.strip())[:REASON_LENGTH]


class Output:
    """Prints what the scripts in .ci and the readers of their logs need."""

    def __init__(self, config):
        self._config = config
        self._passed = set()
        self._failed = {}

    def pytest_collectreport(self, report):
        if report.failed:
            self._failed.setdefault(report.nodeid, _reason(report))

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_logreport(self, report):
        if report.failed:
            self._failed.setdefault(report.nodeid, _reason(report))
        elif report.passed and report.when == "call":
            self._passed.add(report.nodeid)

        # Seeds and figures are printed after each test, because a long run may not reach its summary.
        if report.when == "call" and self._config.get_verbosity() > 0:
            if text := f"{report.capstdout}{report.longreprtext if report.failed else ''}":
                self._config.pluginmanager.get_plugin("terminalreporter").write_line(f"\n{text}")

    def pytest_keyboard_interrupt(self):
        # pytest also interrupts itself after a failed collection, which is already counted.
        if not self._failed:
            self._failed["the run"] = "interrupted before all tests had ended"

    def pytest_unconfigure(self):
        if not (self._config.option.collectonly or self._config.option.help):
            # These lines replace pytest's own, which omit the reason if the test's name fills the terminal's width.
            for test, reason in self._failed.items():
                print(f"FAILED {test} - {reason}")
            print(f"{len(self._passed - self._failed.keys())} passed, {len(self._failed)} failed")
