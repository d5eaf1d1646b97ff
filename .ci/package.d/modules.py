"""Runs the examples that start the development image with Testcontainers' Kafka modules.

The arguments are the directory with the image archives, and a copy of docs/deploy/testing with its dependencies.
"""

import sys
from pathlib import Path

from engine import play_with_engine
from network import bash
from stage import Stage, run
from story import report

COMMANDS = {
    "go": "./example -test.timeout 240s",
    # Debian's engine is older than the module's default version of the API.
    "java": "java -Dapi.version=1.41 -cp @classpath Example.java",
    "node": "node --test kafka.test.mjs",
    "python": "venv/bin/pytest -q tests",
}

VARIABLES = {
    # Ryuk and the checks need images from a registry.
    "TESTCONTAINERS_RYUK_DISABLED": "true",
    "TESTCONTAINERS_CHECKS_DISABLE": "true",
    # If the test itself runs in a container, the modules would look for the engine on the gateway.
    "TESTCONTAINERS_HOST_OVERRIDE": "localhost",
    "TESTCONTAINERS_CONNECTION_MODE": "docker_host",
}


def examples(stage: Stage) -> None:
    for language, command in COMMANDS.items():
        done = run(bash(command, Path(sys.argv[2], language)), 300, VARIABLES)
        output = (done.stdout + done.stderr)[-3000:] if done.returncode else ""
        report.check(f"{language}: a group reads a record", done.returncode == 0, output)


if __name__ == "__main__":
    play_with_engine(examples)
