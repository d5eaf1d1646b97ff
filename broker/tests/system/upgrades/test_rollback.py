"""`max-feature-level` holds the feature level of a single node, so that the previous program can return."""

import os
from pathlib import Path

import pytest

from system.operations.single_node import WITHIN, SingleNode
from until import until


def consume(node, topic: str, *flags) -> list[str]:
    return node.run("consume", topic, "--from-beginning", *flags).stdout.split()


def settled_level(node) -> int:
    """Waits until the cluster has the highest level that both nodes have registered."""

    def level():
        cluster = node.cluster()
        levels = {part["feature_level"] for part in (cluster, *cluster["managers"], *cluster["brokers"])}
        return len(levels) == 1 and levels.pop()

    return until("the feature level has settled", level, WITHIN)


def test_the_level_is_held_until_the_upgrade_is_finalised(stage):
    node = SingleNode(stage)
    node.start("--max-feature-level", 10)
    node.run("produce", "orders", "held")
    node.wait_for("notices", "the feature level is held at 10")
    assert settled_level(node) == 10

    node.restart()
    until("the level rises", lambda: node.cluster()["feature_level"] > 10, WITHIN)
    node.wait_for_no("notices", "feature level")
    newest = settled_level(node)

    node.restart("--max-feature-level", 10)
    until("both nodes ignore the limit", lambda: node.process.log_since().count("cannot be lowered") == 2, WITHIN)
    node.run("produce", "orders", "finalised")

    assert settled_level(node) == newest
    assert consume(node, "orders") == ["held", "finalised"]


@pytest.mark.long
@pytest.mark.skipif("E2E_OLD_BIN" not in os.environ, reason="E2E_OLD_BIN is not set: run .ci/upgrade")
def test_the_previous_program_returns_after_an_upgrade(stage):
    previous = Path(os.environ["E2E_OLD_BIN"]) / "flotilla"
    node = SingleNode(stage)
    node.start(program=previous)
    level = settled_level(node)
    node.run("produce", "orders", "before")

    node.restart("--max-feature-level", level)
    node.run("produce", "orders", "upgraded")
    node.run("produce", "invoices", "new-topic")
    assert consume(node, "orders", "-g", "billing") == ["before", "upgraded"]
    assert settled_level(node) == level

    node.restart(program=previous)
    node.run("produce", "orders", "returned")

    assert consume(node, "orders") == ["before", "upgraded", "returned"]
    assert consume(node, "orders", "-g", "billing") == ["returned"]
    assert consume(node, "invoices") == ["new-topic"]
    until("the cluster is healthy", lambda: not node.status()["problems"], WITHIN, 0.5)
