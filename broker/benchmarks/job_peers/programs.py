"""Builds the clients and NATS with Go and the floor with cargo, and installs PostgreSQL and Redis from conda-forge."""

import functools
import shutil
import sys
from pathlib import Path

from stage import installing, run, target_directory

WITHIN = 1800
CONDA_PACKAGES = ("postgresql=18.6", "redis-server=8.8.0")


def clients() -> Path:
    return _build(".", "load")


def nats_server() -> Path:
    """go/go.mod pins the version."""
    return _build("github.com/nats-io/nats-server/v2", "nats-server")


@functools.cache
def floor() -> Path:
    manifest = Path(__file__).with_name("floor") / "Cargo.toml"
    target = target_directory() / "e2e/job-peers/floor"
    run(
        ["cargo", "build", "--release", "--locked", "--manifest-path", manifest, "--target-dir", target],
        WITHIN,
        check=True,
    )
    return target / "release/job-floor"


@functools.cache
def conda_servers() -> Path:
    """Returns the directory whose folder `bin` contains the programs of PostgreSQL and Redis."""
    home = target_directory() / "e2e" / "-".join(CONDA_PACKAGES).replace("=", "-")
    with installing("micromamba"):
        if not (home / "done").exists():
            wanted = ["--override-channels", "-c", "conda-forge", *CONDA_PACKAGES]
            run([_tool("micromamba"), "create", "-q", "-y", "-p", home, *wanted], WITHIN, check=True)
            (home / "done").touch()
    return home


@functools.cache
def _build(package: str, name: str) -> Path:
    built = target_directory() / "e2e/job-peers" / name
    build = [_tool("go"), "build", "-C", Path(__file__).with_name("go"), "-buildvcs=false", "-o", built, package]
    run(build, WITHIN, env={"CGO_ENABLED": "0"}, check=True)
    return built


def _tool(name: str) -> str:
    return shutil.which(name) or sys.exit(f"missing: {name}. Hint: install it. With --no-peers, only Go is needed")
