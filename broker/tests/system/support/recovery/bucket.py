"""A bucket as an operator sees it: through `flotilla restore` and `flotilla backup`, and as files in a directory."""

import ctypes
import json
import os
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from stage import binary, run
from until import until

FIRST_TIMELINE = "first"
WITHIN = 180
AT_FDCWD = -100
RENAME_EXCHANGE = 2


def now_ms() -> int:
    return int(1000 * time.time())


@dataclass(frozen=True)
class Outcome:
    """The result of a command. `said` is its JSON, which is empty if the command has printed none."""

    code: int
    said: dict[str, Any]
    errors: str

    @property
    def complaint(self) -> str:
        """The error message on one line, without the notes before it."""
        return " ".join(self.errors.split("Error: ")[-1].split())[:600]

    def __str__(self) -> str:
        return f"exit code {self.code}: {self.complaint} {json.dumps(self.said)[:1000]}"


class Bucket:
    """`env` contains the variables that nodes and commands need to use the bucket."""

    def __init__(self, url: str, env: dict[str, str] | None = None) -> None:
        self.url = url
        self.env = env or {}

    def restore(self, bootstrap: str, *words: object) -> Outcome:
        return self._run("restore", "--bootstrap", bootstrap, *words)

    def check(self, *words: object) -> Outcome:
        return self._run("restore", "--check", *words)

    def prune(self, *words: object) -> Outcome:
        return self._run("backup", "prune", *words)

    def prune_when_idle(self, *words: object) -> None:
        """The command refuses a backup for a while after its last write, so this repeats it."""

        def is_pruned() -> bool:
            outcome = self.prune(*words, "--yes")
            if outcome.code != 0:
                raise ValueError(str(outcome))
            return True

        until("the backup can be pruned", is_pruned, WITHIN, every=1, ignoring=ValueError)

    def backups(self) -> dict[str, Any]:
        """The entries of `flotilla backup list`, by cluster id."""
        listed = self._run("backup", "list")
        if listed.code != 0:
            raise ValueError(f"`backup list` has failed with {listed}")
        return {backup["cluster"]: backup for backup in listed.said["backups"]}

    def timelines(self, cluster: str) -> dict[str, Any]:
        """The timelines of one cluster in that list, by id."""
        return {timeline["id"]: timeline for timeline in self.backups()[cluster]["timelines"]}

    def _run(self, *words: object) -> Outcome:
        done = run([binary("flotilla"), *words, "--bucket", self.url, "--json"], 2 * WITHIN, self.env)
        return Outcome(done.returncode, json.loads(done.stdout or "{}"), done.stderr)


class Directory(Bucket):
    """A file:// bucket. Brokers may add and delete files while its methods run."""

    def __init__(self, path: Path) -> None:
        super().__init__(f"file://{path}")
        self.path = path
        path.mkdir(parents=True, exist_ok=True)

    def files(self, folder: Path | str = "") -> list[Path]:
        """The finished files in a folder and below it, relative to the bucket."""
        paths = (Path(parent, name) for parent, _, names in os.walk(self.path / folder) for name in names)
        return sorted(path.relative_to(self.path) for path in paths if ".unfinished" not in path.parts)

    def contents(self, folder: Path | str = "") -> Iterator[tuple[Path, bytes]]:
        for file in self.files(folder):
            with suppress(FileNotFoundError):
                yield file, (self.path / file).read_bytes()

    def size(self, folder: Path | str = "") -> int:
        return sum(len(content) for _, content in self.contents(folder))

    def holders(self, value: str, folder: Path | str = "") -> list[Path]:
        """The files that contain the value of an uncompressed record."""
        return [file for file, content in self.contents(folder) if value.encode() in content]

    def wait_stored(self, value: str) -> None:
        until(f"the bucket has {value!r}", lambda: self.holders(value), WITHIN, every=0.2)

    def wait_erased(self, value: str) -> None:
        until(f"{value!r} leaves the bucket", lambda: not self.holders(value), WITHIN, every=1)

    def copy_new_files(self, destination: "Directory") -> None:
        """Copies the files that the destination lacks. As in an object store, each file appears at once."""
        draft = destination.path.with_suffix(".draft")
        for file in self.files():
            target = destination.path / file
            if target.exists():
                continue

            with suppress(FileNotFoundError):
                shutil.copyfile(self.path / file, draft)
                target.parent.mkdir(parents=True, exist_ok=True)
                draft.rename(target)

    def delete(self) -> None:
        shutil.rmtree(self.path)

    @contextmanager
    def unmounted(self) -> Iterator[None]:
        """Leaves an empty directory in the bucket's place, as `umount` does. What is written there is then lost."""
        aside = self.path.with_suffix(".aside")
        aside.mkdir()
        _exchange(self.path, aside)
        try:
            yield
        finally:
            _exchange(self.path, aside)
            shutil.rmtree(aside, ignore_errors=True)


def timeline_folder(cluster: str, timeline: str) -> Path:
    return Path(cluster) if timeline == FIRST_TIMELINE else Path(cluster, "timelines", timeline)


def _exchange(one: Path, other: Path) -> None:
    """Swaps two directories atomically, so that the bucket's path exists at every moment."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.renameat2(AT_FDCWD, bytes(one), AT_FDCWD, bytes(other), RENAME_EXCHANGE) != 0:
        raise OSError(ctypes.get_errno(), f"cannot exchange {one} and {other}")
