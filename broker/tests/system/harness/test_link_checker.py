"""Shows that each check of the link drill fails for doctored data, and that it allows what a correct move may do."""

import copy
import unittest

from system.link.drill.checker import (
    differences,
    differences_after_copy_back,
    repeated_work,
    skipped_work,
    unconsumed_work,
)
from system.link.drill.names import BILLING, LEDGER, ORDERS, PIPELINE, TABLE
from system.link.drill.snapshot import Partition, Position, Record, Snapshot, Topic


def _record(value: bytes | None, key: bytes | None = None) -> Record:
    return Record((1, 1_000), key, value, [("header", None)])


class LinkDrillChecker(unittest.TestCase):
    """The pipeline has booked two of three orders. Offsets 1 and 3 of the ledger are markers."""

    def setUp(self) -> None:
        orders = Partition(0, 3, {0: _record(b"a"), 1: _record(b"b"), 2: _record(b"c")})
        ledger = Partition(0, 4, {0: _record(b"a"), 2: _record(b"b")})
        table = Partition(0, 3, {0: _record(b"x", b"gone"), 1: _record(None, b"gone"), 2: _record(b"y", b"kept")})
        topics = {ORDERS: Topic([orders]), LEDGER: Topic([ledger]), TABLE: Topic([table], is_compacted=True)}
        groups = {PIPELINE: {(ORDERS, 0): Position(2)}, BILLING: {(LEDGER, 0): Position(2, "note")}}

        self.source = Snapshot(topics, groups)
        self.destination = copy.deepcopy(self.source)
        self.ledger = self.destination.partition((LEDGER, 0))
        self.table = self.destination.partition((TABLE, 0))

    def differing(self) -> set[str]:
        return {difference.subject for difference in differences(self.source, self.destination)}

    def differing_after_copy_back(self) -> set[str]:
        return {difference.subject for difference in differences_after_copy_back(self.source, self.destination)}

    def test_the_cleaners_may_have_removed_different_records(self) -> None:
        del self.table.records[0]
        del self.table.records[1]
        self.assertEqual(self.differing(), set())

    def test_a_deleted_key_that_lives_on_is_found(self) -> None:
        del self.table.records[1]
        self.assertEqual(self.differing(), {TABLE})
        self.assertEqual(self.differing_after_copy_back(), {TABLE})

    def test_a_missing_topic_and_a_further_partition_are_found(self) -> None:
        del self.destination.topics[TABLE]
        self.destination.topics[ORDERS].partitions.append(Partition(0, 0))
        self.assertEqual(self.differing(), {TABLE, ORDERS})

    def test_other_bounds_are_found(self) -> None:
        self.ledger.end += 1
        self.table.start += 1
        self.assertEqual(self.differing(), {LEDGER, TABLE})

    def test_each_field_of_a_record_is_compared(self) -> None:
        for change in ({"timestamp": (1, 0)}, {"key": b""}, {"value": None}, {"headers": [("header", b"")]}):
            self.ledger.records[0] = _record(b"a")._replace(**change)
            self.assertEqual(self.differing(), {LEDGER})
            self.assertEqual(self.differing_after_copy_back(), {LEDGER})

    def test_a_wrong_and_a_missing_position_are_found(self) -> None:
        self.destination.groups[BILLING][LEDGER, 0] = Position(4, "note")
        self.destination.groups[PIPELINE].clear()
        self.assertEqual(self.differing(), {BILLING, PIPELINE})
        self.assertEqual(self.differing_after_copy_back(), {BILLING, PIPELINE})

    def test_copy_back_may_change_offsets_if_it_translates_the_positions(self) -> None:
        self.source.topics[LEDGER] = Topic([Partition(0, 2, {0: _record(b"a"), 1: _record(b"b")})])
        self.assertEqual(self.differing_after_copy_back(), {BILLING})

        self.source.groups[BILLING][LEDGER, 0] = Position(1, "note")
        self.assertEqual(self.differing_after_copy_back(), set())

    def test_a_record_that_is_copied_back_twice_is_found(self) -> None:
        self.source.partition((LEDGER, 0)).records[3] = _record(b"b")
        self.assertIn(LEDGER, self.differing_after_copy_back())
        self.assertEqual(len(repeated_work(self.source)), 1)

    def test_work_that_will_be_repeated_is_found(self) -> None:
        self.assertEqual(unconsumed_work(self.destination), [])

        self.destination.groups[PIPELINE][ORDERS, 0] = Position(1)
        self.assertEqual(len(unconsumed_work(self.destination)), 1)

    def test_skipped_work_is_found(self) -> None:
        self.assertEqual(skipped_work(self.destination), [])

        del self.ledger.records[2]
        self.assertEqual(len(skipped_work(self.destination)), 1)

        self.destination.groups[PIPELINE][ORDERS, 0] = Position(1)
        self.assertEqual(skipped_work(self.destination), [])
