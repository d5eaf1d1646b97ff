"""Builds the clients in go/."""

import functools
import shutil
from pathlib import Path

from stage import run, target_directory


@functools.cache
def program() -> Path:
    if shutil.which("go") is None:
        raise FileNotFoundError("missing: go. Hint: install Go 1.26 or later")
    built = target_directory() / "e2e/jobs"
    build = ["go", "build", "-C", Path(__file__).with_name("go"), "-buildvcs=false", "-o", built]
    run(build, within=600, env={"CGO_ENABLED": "0"}, check=True)
    return built
