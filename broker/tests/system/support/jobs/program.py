"""Builds the clients in go/, and the manual's worker with batches."""

import functools
import shutil
from pathlib import Path

from stage import repository, run, target_directory


@functools.cache
def program() -> Path:
    return _build("jobs", Path(__file__).with_name("go"), ".")


@functools.cache
def batch_worker() -> Path:
    return _build("batch-worker", repository() / "docs/workers", "batch_worker.go")


def _build(name: str, directory: Path, source: str) -> Path:
    if shutil.which("go") is None:
        raise FileNotFoundError("missing: go. Hint: install Go 1.26 or later")
    built = target_directory() / "e2e" / name
    build = ["go", "build", "-C", directory, "-buildvcs=false", "-o", built, source]
    run(build, within=600, env={"CGO_ENABLED": "0"}, check=True)
    return built
