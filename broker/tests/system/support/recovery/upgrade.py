"""The backup of a cluster during a rolling upgrade."""

import stores
from cluster import Cluster
from report import Report
from steady import GROUP, KEPT, STREAMS, SteadyLoad

from .bucket import Directory
from .site import Site


class UpgradedBackup:
    """Gives the brokers a bucket. Create it before they start."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._bucket = Directory(cluster.stage.dir / "bucket")
        # Unlike flags, variables survive `Cluster.install`.
        for process in cluster.brokers.values():
            process.env |= {"FLOTILLA_BUCKET": self._bucket.url, "FLOTILLA_BACKUP_INTERVAL": "1s"}

    def check_advances(self, report: Report, when: str) -> None:
        stores.wait_backed_up(self._cluster, 0)
        checked = self._bucket.check()
        report.check(f"{when}: the backup advances, and is sound", checked.code == 0, checked.complaint)

    def check_restore(self, report: Report, load: SteadyLoad) -> None:
        """The load must be paused."""
        report.check_none("the load has no error", load.check())
        stores.wait_backed_up(self._cluster)

        spare = Site(self._cluster.stage, "spare").start()
        outcome = self._bucket.restore(spare.bootstrap)
        report.require("a restore succeeds", outcome.code == 0, outcome.complaint)
        for stream in STREAMS:
            report.check_none(f"it has all records of {stream.topic}", stream.check(spare.bootstrap, load.sent[stream]))

        offset, _ = spare.position(GROUP, KEPT.topic)
        report.check("it has the group's offset", offset == load.committed[0], f"{offset} of {load.committed[0]}")
