"""Notices when a cluster touches the files of a timeline that is not its own."""

import hashlib
from collections.abc import Iterable
from pathlib import Path

from recovery.bucket import Directory, timeline_folder


class Custody:
    """Remembers the state files and objects of timelines whose cluster has stopped. Their `heads` may change."""

    def __init__(self) -> None:
        self._sealed: dict[Path, dict[Path, bytes]] = {}

    def seal(self, bucket: Directory, cluster: str, timelines: Iterable[str]) -> None:
        for timeline in timelines:
            folder = timeline_folder(cluster, timeline)
            self._sealed[folder] = _digests(bucket, folder)

    def release(self, cluster: str, timeline: str) -> None:
        """Allows changes again, for example because the timeline is pruned."""
        self._sealed.pop(timeline_folder(cluster, timeline), None)

    def breaches(self, bucket: Directory) -> list[str]:
        found = []
        for folder, before in self._sealed.items():
            now = _digests(bucket, folder)
            found += [f"{file} was deleted" for file in before if file not in now]
            found += [f"{file} was changed" for file in before if now.get(file, before[file]) != before[file]]
            found += [f"{file} was added" for file in now if file not in before]
        return found


def _digests(bucket: Directory, folder: Path) -> dict[Path, bytes]:
    files = (entry for part in ("state", "partitions") for entry in bucket.contents(folder / part))
    return {file: hashlib.sha256(content).digest() for file, content in files}
