"""Clients that return before the restore, and the backup commands after a disaster."""

from contextlib import closing

import pytest
from confluent_kafka import Consumer, ShareConsumer

from recovery.bucket import WITHIN, now_ms
from recovery.site import Site
from until import until

from .case import KEPT, Case

pytestmark = pytest.mark.timeout(300)

LONG_WINDOW = {"bucket.undo.window.ms": 3_600_000}


def _has_members(site: Site, group: str) -> bool:
    return any(line.split()[:2] == [group, "Stable"] for line in site.attempt("group", "list").stdout.splitlines())


def test_early_clients_repeat_no_finished_work(case: Case) -> None:
    site = case.start()
    site.command("queue", "create", "mail")
    site.command("queue", "send", "mail", "--delay", "1d", "tomorrow")
    site.command("queue", "send", "mail", "done", "done", "unfinished")
    site.command("consume", "mail", "--share", "mail", "--count", 2)
    site.create("orders", KEPT)
    site.produce("orders", "paid")
    site.command("group", "reset-offsets", "billing", "--topic", "orders", "--to", "latest")
    site.wait_backed_up(3_000)
    site.kill()

    spare = case.spare()
    settings = {"bootstrap.servers": spare.bootstrap, "log_level": 0}
    with closing(ShareConsumer({**settings, "group.id": "mail"})) as worker:
        worker.subscribe(["mail"])
        until("the worker has joined", lambda: not worker.poll(0.2) and _has_members(spare, "mail"), WITHIN)

        with closing(Consumer({**settings, "group.id": "billing", "group.protocol": "consumer"})) as consumer:
            consumer.subscribe(["orders"])
            until("the consumer has joined", lambda: [consumer.poll(0.2), _has_members(spare, "billing")][1], WITHIN)
            refused = case.bucket.restore(spare.bootstrap)
        case.refuses("a consumer stops the restore", refused, "changed nothing", "group 'billing' has 1 active member")
        case.same("before it creates a topic", spare.topics(), set())

        case.restore(spare)
        jobs = until("the worker gets a job", lambda: [job.value() for job in worker.poll(0.5)], WITHIN)
        case.same("the waiting worker gets only the unfinished job", jobs, [b"unfinished"])


def test_the_commands_choose_the_right_backup_after_a_disaster(case: Case) -> None:
    lost = case.start(configs=LONG_WINDOW)
    for topic in ("orders", "old"):
        lost.create(topic, KEPT)
        lost.produce(topic, "before")
    lost.wait_backed_up()
    lost.delete("old")
    lost.wait_backed_up(2_000)
    lost.kill()

    site = case.start()
    case.restore(site)
    site.produce("orders", "after")
    site.wait_backed_up()

    checked = case.succeeds("--check", case.bucket.check())
    case.same("--check takes the cluster that replaced the lost one", checked["cluster"], site.cluster_id())
    case.restore(site, "--topic", "orders", "--as", "copy")
    case.same("--topic prefers the target's own backup", site.values("copy"), ["before", "after"])
    case.restore(site, "--topic", "old")
    case.same("and else takes the only backup with the topic", site.values("old"), ["before"])


def test_a_past_state_includes_the_partitions_that_were_added_since(case: Case) -> None:
    site = case.start(configs=LONG_WINDOW)
    site.create("orders", KEPT)
    site.produce("orders", "trimmed")
    site.wait_backed_up()
    at_ms = now_ms()

    site.command("topic", "trim", "orders", "--to", "end", "--yes")
    site.command("topic", "alter", "orders", "--partitions", 2)
    for partition in (0, 1):
        site.insist("produce", "orders", "--partition", partition, f"new in {partition}")
    site.wait_backed_up()
    until_ms = now_ms()
    site.command("produce", "orders", "--partition", 1, "garbage")
    site.wait_backed_up()

    case.restore(site, "--topic", "orders", "--as", "all", "--at", at_ms)
    case.same("--at", sorted(site.values("all")), ["garbage", "new in 0", "new in 1", "trimmed"])
    case.restore(site, "--topic", "orders", "--as", "some", "--at", at_ms, "--until", until_ms)
    case.same("--at with --until", sorted(site.values("some")), ["new in 0", "new in 1", "trimmed"])
