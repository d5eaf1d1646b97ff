"""A disk whose syncs a test can make slow while the node runs."""

from pathlib import Path

from paired import slow_disk

from .node import Node

SYNC_MS = 800


def restart_on_switchable_disk(node: Node, sync_ms: int = SYNC_MS) -> Path:
    """Returns a file. The node's syncs are slow while that file exists."""
    marker = node.data.with_name("slow")
    node.stop()
    node.wrapper = ["env", f"SLOW_WHILE={marker}", *slow_disk.wrapper(marker.parent, sync_ms)]
    node.start()
    return marker
