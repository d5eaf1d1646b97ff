"""What the fixture `case` provides to the tests of backups and links."""

from typing import Any

from recovery.bucket import Bucket, Directory, Outcome
from recovery.site import Site
from report import Failed, Report
from stage import Stage

KEPT = "retention.ms=-1"
TIERED = (KEPT, "remote.storage.enable=true", "local.retention.bytes=0")
CLEANED = ("cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0", "delete.retention.ms=0")
# With these cluster configs, brokers delete from the bucket soon.
SHORT_PROMISES = {"bucket.undo.window.ms": 2_000, "bucket.erasure.deadline.ms": 5_000}


class Case:
    """The bucket, the clusters and the checks of one case."""

    def __init__(self, stage: Stage, report: Report, name: str) -> None:
        self.stage = stage
        self.name = name
        self.dir = stage.dir / name
        self.bucket = Directory(self.dir / "bucket")
        self._report = report
        self._sites: list[Site] = []

    def site(self, bucket: Bucket | None, **options: Any) -> Site:
        """A cluster that is not started yet. `options` are those of Site."""
        site = Site(self.stage, f"{self.name}-{len(self._sites) + 1}", bucket, **options)
        self._sites.append(site)
        return site

    def start(self, bucket: Bucket | None = None, **options: Any) -> Site:
        """A running cluster that backs up into `bucket`, or into the directory of the case."""
        site = self.site(bucket or self.bucket, **options).start()
        site.wait_bucket()
        return site

    def spare(self) -> Site:
        """A running, empty node without a bucket."""
        return self.site(None).start()

    def restore(self, target: Site, *words: object) -> dict[str, Any]:
        """Runs a restore that must succeed, and returns its JSON."""
        command = " ".join(map(str, ("restore", *words)))
        return self.succeeds(f"`{command}`", self.bucket.restore(target.bootstrap, *words))

    def check(self, law: str, holds: object, detail: object = "") -> bool:
        return self._report.check(law, holds, "" if holds else str(detail))

    def same(self, law: str, found: object, expected: object) -> None:
        self.check(law, found == expected, f"found {str(found)[:500]}, expected {str(expected)[:500]}")

    def succeeds(self, what: str, outcome: Outcome) -> dict[str, Any]:
        if not self.check(f"{what} succeeds", outcome.code == 0, outcome):
            raise Failed(what)
        return outcome.said

    def refuses(self, law: str, outcome: Outcome, *named: str) -> None:
        """The command must exit with 1, and its message must contain each of `named`."""
        self.check(law, outcome.code == 1 and all(word in outcome.errors for word in named), outcome)
