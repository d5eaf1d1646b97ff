"""After a restore, a group gets the records of the partitions that its topic has gained."""

import json

import pytest

from recovery.bucket import now_ms

from .case import KEPT, Case

pytestmark = pytest.mark.timeout(300)


def test_a_restored_group_starts_at_the_first_record_of_an_added_partition(case: Case) -> None:
    site = case.start(configs={"bucket.undo.window.ms": 3_600_000})
    site.create("orders", KEPT, partitions=2)
    site.command("produce", "orders", "-p", 0, "read")
    site.command("group", "reset-offsets", "billing", "--topic", "orders", "--partition", 0, "--to", "latest")
    site.wait_backed_up(3_000)
    before_ms = now_ms()
    site.wait_backed_up()

    site.command("topic", "alter", "orders", "--partitions", 3)
    site.command("produce", "orders", "-p", 2, "unread")
    site.wait_backed_up(3_000)

    for words in ((), ("--at", before_ms)):
        spare = case.spare()
        case.restore(spare, *words)
        partitions = json.loads(spare.command("group", "describe", "billing", "--json"))["partitions"]
        assert [it["committed"] for it in partitions] == [1, None, 0], words
        spare.discard()
