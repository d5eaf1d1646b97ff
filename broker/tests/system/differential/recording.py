"""Runs the cases against a broker, and reads and writes the file with Kafka's responses."""

import json
from collections.abc import Callable
from pathlib import Path

from stage import Stage

from .cases import SCENARIOS
from .script import Recording, Script
from .servers import Server

FILE = Path(__file__).with_name("kafka.txt")
_HEADER = "Responses of Apache Kafka, normalized. Do not edit: `.ci/differential record` writes this file.\n"


def run_cases(start: Callable[[Stage], Server]) -> Recording:
    """Runs all cases with the lowest versions, and on another fresh broker with the highest ones."""
    responses: Recording = {}
    for highest in (False, True):
        with Stage("differential") as stage:
            try:
                script = Script(start(stage), highest)
                for scenario in SCENARIOS:
                    scenario(script)
            except Exception:
                print("\n".join(stage.logs()))
                raise
            for name, rows in script.finish().items():
                # An API with one version is asked in both runs, but the state that it finds may differ.
                responses[
                    f"{name} (second run)"
                    if responses.get(name, rows) != rows
                    else name
                ] = rows
    return responses


def write(recording: Recording) -> None:
    cases = (
        f"\n# {name}\n"
        + "".join(f"{path} {json.dumps(row)}\n" for path, row in rows.items())
        for name, rows in recording.items()
    )
    FILE.write_text(_HEADER + "".join(cases), encoding="utf-8")


def read() -> Recording:
    recording: Recording = {}
    for case in FILE.read_text(encoding="utf-8").split("\n\n# ")[1:]:
        name, *lines = case.splitlines()
        rows = (line.partition(" {") for line in lines)
        recording[name] = {path: json.loads("{" + fields) for path, _, fields in rows}
    return recording
