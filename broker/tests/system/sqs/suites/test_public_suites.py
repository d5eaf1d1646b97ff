"""Runs the SQS tests of moto and kombu from their source packages. `expected.toml` explains each test that fails."""

import re
import shutil
import subprocess
import sys
import tarfile
import tomllib
from pathlib import Path
from urllib.parse import urlsplit
from xml.etree import ElementTree

import pytest

from stage import installing, run, target_directory

SOURCES = Path(__file__).parent
REQUIREMENTS = SOURCES / "requirements.txt"
# moto's other files test Lambda, CloudFormation, IAM and moto's own server, or need Python 3.12.
FILES = {
    "kombu": ["t/integration/test_sqs.py"],
    "moto": [f"tests/test_sqs/test_sqs{part}.py" for part in ("", "_message_attributes", "_multiaccount")],
}


@pytest.fixture
def home():
    """A folder with the Python environment `venv`, and with each suite's tests in a folder of the suite's name."""
    home = target_directory() / "e2e/sqs/suites"
    installed = home / "installed"
    with installing("sqs-suites"):
        if not installed.exists() or installed.read_text() != REQUIREMENTS.read_text():
            shutil.rmtree(home, ignore_errors=True)
            _install(home)
            shutil.copy(REQUIREMENTS, installed)
    return home


def _install(home):
    pip = home / "venv/bin/pip"
    run([sys.executable, "-m", "venv", home / "venv"], within=300, check=True)
    run([pip, "install", "--no-compile", "--only-binary", ":all:", "-r", REQUIREMENTS], within=600, check=True)

    for suite, files in FILES.items():
        version = re.search(rf"^{suite}\b.*==(.+)", REQUIREMENTS.read_text(), re.MULTILINE)[1]
        run([pip, "download", "--no-deps", "--no-binary", suite, "-d", home, f"{suite}=={version}"], 600, check=True)

        top = f"{suite}-{version}"
        wanted = (f"{top}/{Path(files[0]).parts[0]}/", f"{top}/setup.cfg")
        with tarfile.open(home / f"{top}.tar.gz") as archive:
            archive.extractall(home, [member for member in archive if member.name.startswith(wanted)], filter="data")
        (home / top).rename(home / suite)


def _failures(report):
    """The message of each failed test in a JUnit report, by the test's name."""
    cases = ElementTree.parse(report).iter("testcase")
    return {case.get("name"): it.get("message") for case in cases for it in case if it.tag in ("failure", "error")}


@pytest.mark.long
@pytest.mark.endurance
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("suite", FILES)
def test_only_the_expected_tests_fail(stage, node, home, monkeypatch, suite):
    variables = {
        "AWS_ENDPOINT_URL": node.url(),
        "PYTHONPATH": SOURCES,
        "SQS_HOST": urlsplit(node.url()).hostname,
        "SQS_PORT": urlsplit(node.url()).port,
        "TEST_SERVER_MODE": "true",
        "TEST_SERVER_MODE_ENDPOINT": node.url(),
    }
    for name, value in variables.items():
        monkeypatch.setenv(name, str(value))
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)
    report = stage.dir / "report.xml"
    options = ["-p", "adapter", "--noconftest", "--tb=short", "--timeout=120", f"--junitxml={report}"]

    command = [home / "venv/bin/python", "-m", "pytest", *options, *FILES[suite]]
    done = subprocess.run(command, cwd=home / suite, check=False)
    assert done.returncode in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED)

    causes = tomllib.loads((SOURCES / "expected.toml").read_text())[suite]
    expected = {name for cause in causes for name in cause["tests"]}
    failures = _failures(report)
    assert {name: message for name, message in failures.items() if name not in expected} == {}
    assert expected - failures.keys() == set(), "these tests do not fail: remove them from expected.toml"
