"""Servers from Debian's packages. The packages are only unpacked, because installing them would start services."""

import os
import shutil
from collections.abc import Sequence
from pathlib import Path

from stage import installing, run, target_directory

WITHIN = 600


@installing("apt")
def unpacked(name: str, packages: Sequence[str]) -> Path | None:
    """Unpacks the packages into target/e2e/NAME once, and returns that directory. None if apt-get is missing."""
    home = target_directory() / "e2e" / name
    if (home / "done").exists():
        return home
    if shutil.which("apt-get") is None:
        return None

    shutil.rmtree(home, ignore_errors=True)
    home.mkdir(parents=True)
    if os.geteuid() == 0:
        run(["apt-get", "update", "-q"], WITHIN, check=True)
    run(["env", "-C", home, "apt-get", "download", "-q", *packages], WITHIN, check=True)

    for package in home.glob("*.deb"):
        run(["dpkg", "--extract", package, home], WITHIN, check=True)
        package.unlink()
    (home / "done").touch()
    return home
