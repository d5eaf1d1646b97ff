"""Where links meet buckets: tiered sources and tiered copies. A restore commits group offsets as a link does."""

import json
from contextlib import closing

import pytest
from confluent_kafka import AcknowledgeType

import linked
from clock import DAY, Clock
from cluster import NOT_YET
from linked import WITHIN
from recovery.site import Site
from system.backup.case import KEPT, TIERED, Case
from until import until

from .cutover.move import Move
from .cutover.workers import Worker

# Brokers merge small objects after 32 uploads, and the merged object lacks the markers of transactions.
UPLOADS = 40

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


def test_tiered_source(case: Case) -> None:
    """The copy ends in a marker, which the source no longer returns when the link comes back."""
    source = case.start()
    source.create("ledger", *TIERED)
    move = Move(case, source.bootstrap)
    running = move.start()
    linked.transact(source.bootstrap, "ledger", "cac")
    move.link.wait_same("ledger")
    running.kill()

    for _ in range(UPLOADS):
        linked.transact(source.bootstrap, "ledger", "ac")
        source.wait_tiered("ledger")

    running.start()
    case.same("the link continues after its pause", move.link.wait_same("ledger"), 20 + 10 * UPLOADS)
    running.kill()

    move.verify()
    move.promote("ledger")


def test_tiered_copy(case: Case) -> None:
    source = case.spare()
    source.create("ledger", KEPT)
    standby = case.start()
    move = Move(case, source.bootstrap, standby)
    running = move.start()
    move.write("ledger", 100)
    move.link.wait_same("ledger")

    standby.command("topic", "alter", "ledger", *(f"--config={config}" for config in TIERED))
    source.command("topic", "alter", "ledger", "--config", "max.message.bytes=2000000")
    until("a config follows", lambda: _config(standby, "ledger", "max.message.bytes") == "2000000", WITHIN, every=0.5)
    case.same("the link keeps the copy tiered", _config(standby, "ledger", "remote.storage.enable"), "true")

    linked.transact(source.bootstrap, "ledger", "caca")
    move.link.wait_same("ledger")
    standby.wait_tiered("ledger")
    case.same("the standby's disk has dropped all records", standby.local_start("ledger"), source.bounds("ledger")[1])
    case.same("`verify` reads them from the bucket", move.verify()["records"], 120)

    running.kill()
    standby.restart()
    move.write("ledger", 10)
    running.start()
    case.same("a new link continues after the tiered records", move.link.wait_same("ledger"), 130)

    move.promote("ledger")
    standby.produce("ledger", "new")
    case.same("the promoted topic has all records", len(standby.values("ledger")), 131)


def test_copy_of_tiered_topic(case: Case) -> None:
    """Clusters with different ids can share a bucket."""
    source = case.start()
    source.create("tiered", *TIERED)
    source.create("local", KEPT)
    standby = case.start()
    move = Move(case, source.bootstrap, standby)
    for topic in ("tiered", "local"):
        move.write(topic, 100)
    source.wait_tiered("tiered")

    move.start()
    for topic in ("tiered", "local"):
        move.link.wait_same(topic)
        is_tiered = _config(standby, topic, "remote.storage.enable") == "true"
        case.same(f"the copy of a {topic} topic is {topic}", is_tiered, topic == "tiered")
    move.verify()


def test_redrive_position(case: Case) -> None:
    original = case.start()
    original.create("jobs", KEPT)
    original.create("failed", KEPT, "errors.deadletterqueue.group.enable=true")
    original.produce("jobs", "job")
    linked.start_share_group(original.bootstrap, "workers", "jobs", 0)
    original.command("group", "alter", "workers", "--config", "errors.deadletterqueue.topic.name=failed")

    with closing(Worker(original.bootstrap, "workers", "jobs")) as worker:
        worker.settle_through(0, AcknowledgeType.REJECT)
    until("the dead letter arrives", lambda: original.values("failed"), WITHIN, every=0.5)
    original.command("group", "redrive", "workers")
    case.same("a redrive repeats the job", original.values("jobs"), ["job", "job"])

    # The expiry of this ordinary group shows that the coordinator has looked for old offsets.
    linked.commit(original.bootstrap, "idle", "failed", 1)
    original.wait_backed_up(3_000)

    clock = Clock(case.stage)
    restored = case.site(None)
    clock.rule(restored.nodes[1])
    case.restore(restored.start())
    case.same("the restore brings the ordinary group", restored.position("idle", "failed")[0], 1)

    clock.move(8 * DAY)
    until("the ordinary group expires", lambda: restored.position("idle", "failed")[0] < 0, WITHIN, 1, NOT_YET)
    restored.command("group", "redrive", "workers")
    case.same("eight days later, a redrive does not repeat the job again", restored.values("jobs"), ["job", "job"])


def _config(site: Site, topic: str, name: str) -> str | None:
    """None unless the topic has a value of its own."""
    return json.loads(site.command("topic", "describe", topic, "--json"))["settings"].get(name)
