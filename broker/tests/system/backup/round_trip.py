"""The check that every kind of bucket must pass."""

import time

import linked
from report import Report
from stage import Stage
from stores import WITHIN, Bucket
from system.harness.node import Node
from system.harness.status import Status
from until import until


def round_trip(stage: Stage, bucket: Bucket, name: str, report: Report) -> Node:
    """Starts a node that moves its records into the bucket, and reads them back as a consumer and by a restore."""
    node = Node(stage, *bucket.flags, "--backup-interval", "1s", env=bucket.env).start()

    tiered = ("remote.storage.enable=true", "local.retention.bytes=0")
    linked.create(node.bootstrap, "orders", 2, *tiered)
    linked.write(node.bootstrap, "orders", 3_000, size=2_000)
    written_ms = time.time() * 1000
    before = linked.read(node.bootstrap, "orders")

    until("the disk drops the records", lambda: node.metric("flotilla_log_bytes") == 0, WITHIN, every=0.3)
    report.check(f"{name} serves old records", linked.read(node.bootstrap, "orders") == before)

    # The objects can be in the bucket before the state file that lists them.
    node.wait_status("the recovery point passes", lambda status: _recovery_point_ms(status) >= written_ms, WITHIN)
    done = bucket.restore("--topic", "orders", "--as", "again", "--bootstrap", node.bootstrap)
    report.require("and a restore", done.returncode == 0, done.stderr)
    report.check("which has them all", linked.read(node.bootstrap, "again") == before)
    return node


def _recovery_point_ms(status: Status) -> int:
    backup = status["backup"] or {}
    return backup.get("recovery_point_ms") or 0
