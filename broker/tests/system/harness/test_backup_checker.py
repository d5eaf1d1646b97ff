"""Shows that each check of the drill fails for doctored data, and that it allows what a correct restore may do."""

import unittest
from dataclasses import replace

from recovery.bucket import Directory
from recovery.contents import Partition
from stage import Stage
from system.backup.checker import COMMIT_GRACE_MS, Claim, Found, flaws
from system.backup.custody import Custody
from system.backup.history import Commit, Deletion, History, Topic, Write

LEDGER = ("ledger", 0)
TABLE = ("table", 0)


class DrillChecker(unittest.TestCase):
    """The recovery point is 250. Offset 1 of the ledger is aborted, and the last record of each topic is later."""

    def setUp(self) -> None:
        self.history = History(
            topics={"ledger": Topic(0, 1), "table": Topic(0, 1, is_compacted=True)},
            writes={
                LEDGER: {0: Write((None, "a"), 100), 2: Write((None, "b"), 200), 3: Write((None, "c"), 300)},
                TABLE: {
                    0: Write(("gone", "x"), 100),
                    1: Write(("kept", "old"), 100),
                    2: Write(("gone", None), 200),
                    3: Write(("kept", "new"), 200),
                    4: Write(("kept", "newest"), 300),
                },
            },
            commits={"b": Commit(7, {LEDGER: 3}, 200), "c": Commit(8, {LEDGER: 4}, 300)},
        )
        self.claim = Claim(point_ms=250, ended_ms=1_000)
        self.ledger = Partition(0, 3, {0: (None, "a"), 2: (None, "b")})
        self.table = Partition(0, 4, {3: ("kept", "new")})
        self.topics = {"ledger": [self.ledger], "table": [self.table]}
        self.position = (7, "b")

    def flaws(self) -> list[str]:
        return flaws(self.history, self.claim, Found(self.topics, self.position))

    def assert_finds(self, text: str) -> None:
        (flaw,) = self.flaws()
        self.assertIn(text, flaw)

    def test_a_restore_may_end_at_the_recovery_point_or_later(self) -> None:
        self.assertEqual(self.flaws(), [])

        self.ledger.records[3] = (None, "c")
        self.ledger.end = 4
        self.assertEqual(self.flaws(), [])

    def test_a_missing_record_is_found(self) -> None:
        del self.ledger.records[0]
        self.assert_finds("1 acknowledged records are missing")

    def test_a_start_that_no_deletion_explains_is_found(self) -> None:
        del self.ledger.records[0]
        self.ledger.start = 2
        self.assert_finds("missing")

    def test_a_recovery_point_after_missing_records_is_found(self) -> None:
        self.claim = replace(self.claim, point_ms=301)
        self.assertEqual([flaw.split(":")[0] for flaw in self.flaws()], ["ledger/0", "table/0"])

    def test_a_false_recovery_point_in_the_status_is_found(self) -> None:
        self.history.promised_ms = 301
        self.assertEqual(len(self.flaws()), 2)

    def test_a_recovery_point_in_the_future_is_found(self) -> None:
        self.claim = replace(self.claim, ended_ms=249)
        self.assert_finds("in the future")

    def test_an_aborted_record_is_found(self) -> None:
        self.ledger.records[1] = (None, "aborted")
        self.assert_finds("aborted or of another history")

    def test_a_record_of_another_history_is_found(self) -> None:
        self.ledger.records[2] = (None, "lost")
        self.assert_finds("aborted or of another history")

    def test_a_record_with_an_unknown_outcome_may_be_present_or_absent(self) -> None:
        self.history.writes[LEDGER][1] = Write((None, "unsure"), None)
        self.assertEqual(self.flaws(), [])

        self.ledger.records[1] = (None, "unsure")
        self.assertEqual(self.flaws(), [])

    def test_a_resurrected_key_is_found(self) -> None:
        self.table.records[0] = ("gone", "x")
        self.assert_finds("the deleted key gone is back")

        self.table.records[2] = ("gone", None)
        self.assertEqual(self.flaws(), [])

    def test_an_outdated_value_is_found(self) -> None:
        self.table.records = {1: ("kept", "old")}
        self.assert_finds("key kept lacks its last value")

    def test_a_missing_topic_is_found_unless_it_is_new_or_not_asked_for(self) -> None:
        self.history.add_topic("late", Topic(251, 1))
        self.assertEqual(self.flaws(), [])

        self.history.add_topic("late", Topic(249, 1))
        self.assert_finds("topic late is missing")

        self.claim = replace(self.claim, is_whole=False)
        self.assertEqual(self.flaws(), [])

    def test_a_foreign_topic_or_partition_is_found(self) -> None:
        self.topics["lost"] = [Partition(0, 0)]
        self.topics["table"].append(Partition(0, 0))
        self.assertEqual(self.flaws(), ["topic table has 2 partitions", "topic lost belongs to another history"])

    def test_a_report_with_wrong_offsets_is_found(self) -> None:
        self.claim = replace(self.claim, bounds={LEDGER: (0, 4), TABLE: (0, 4)})
        self.assert_finds("the report gives ('ledger', 0) the offsets (0, 4)")

    def test_deleted_records_come_back_only_with_an_earlier_time(self) -> None:
        self.history.deletions.append(Deletion(LEDGER, 2, begun_ms=220, ended_ms=230))
        self.assert_finds("records before offset 2 are back")

        self.claim = replace(self.claim, at_ms=210)
        self.assertEqual(self.flaws(), [])

    def test_a_deletion_that_is_not_undone_is_found(self) -> None:
        self.history.deletions.append(Deletion(LEDGER, 2, begun_ms=220, ended_ms=230))
        del self.ledger.records[0]
        self.assertEqual(self.flaws(), [])

        self.claim = replace(self.claim, at_ms=220)
        self.assert_finds("missing")

    def test_a_group_that_skips_work_is_found(self) -> None:
        self.position = (8, "c")
        self.assert_finds("the group skips work")

    def test_an_offset_that_was_never_committed_is_found(self) -> None:
        for position in ((7, "aborted"), (8, "b")):
            self.position = position
            self.assert_finds("never committed")

    def test_a_lost_offset_is_found_unless_the_group_is_new(self) -> None:
        self.position = (-1, None)
        self.assertEqual(self.flaws(), [])

        self.history.commits["early"] = Commit(1, {}, -COMMIT_GRACE_MS)
        self.assert_finds("the group has lost its offset")

    def test_a_fork_disowns_what_came_after_the_copy(self) -> None:
        self.history = self.history.fork({LEDGER: 2, TABLE: 4})
        self.assertEqual(len(self.flaws()), 2)


class WholeTransactions(unittest.TestCase):
    """Three transactions write to both partitions of the ledger. Only the first precedes the recovery point."""

    def setUp(self) -> None:
        times = {"a": 100, "b": 300, "c": 400}
        writes = {offset: Write((None, name), times[name], name) for offset, name in enumerate(times)}
        commits = {name: Commit(7, {}, time_ms) for name, time_ms in times.items()}
        self.history = History(
            topics={"ledger": Topic(0, 2)}, writes={LEDGER: writes, ("ledger", 1): dict(writes)}, commits=commits
        )

    def found(self, first: str, second: str, position: str) -> Found:
        records = [{"abc".index(name): (None, name) for name in names} for names in (first, second)]
        return Found({"ledger": [Partition(0, 3, it) for it in records]}, (7, position))

    def flaws(self, first: str, second: str, position: str) -> str:
        return "; ".join(flaws(self.history, Claim(250, 1_000), self.found(first, second, position)))

    def test_only_transactions_after_the_recovery_point_may_be_left_out(self) -> None:
        for names in ("a", "ab", "abc"):
            self.assertEqual(self.flaws(names, names, names[-1]), "")
        self.assertIn("1 acknowledged records are missing", self.flaws("", "", "a"))

    def test_a_torn_transaction_is_found(self) -> None:
        self.assertEqual(self.flaws("ab", "a", "b"), "1 transactions are torn, such as b")

    def test_a_hole_is_found(self) -> None:
        self.assertIn("although the later c is restored", self.flaws("ac", "ac", "c"))

    def test_an_offset_that_disagrees_with_the_output_is_found(self) -> None:
        self.assertIn("the group repeats the work of 1", self.flaws("ab", "ab", "a"))
        self.assertIn("the group skips the work of 1", self.flaws("ab", "ab", "c"))

    def test_a_restored_history_disowns_what_was_left_out(self) -> None:
        self.history = self.history.restored("new", self.found("a", "a", "a").partitions, 200)
        self.assertEqual(self.flaws("a", "a", "a"), "")
        self.assertIn("aborted or of another history", self.flaws("ab", "ab", "a"))


class TimelineCustody(unittest.TestCase):
    def test_each_change_of_a_sealed_timeline_is_found(self) -> None:
        with Stage("custody") as stage:
            bucket = Directory(stage.dir)

            def write(name: str, text: str) -> None:
                (stage.dir / name).parent.mkdir(parents=True, exist_ok=True)
                (stage.dir / name).write_text(text)

            for name in ("c/state/deleted", "c/partitions/1.1/changed", "c/partitions/1.1/kept"):
                write(name, "old")
            custody = Custody()
            custody.seal(bucket, "c", ["first"])

            write("c/heads/allowed", "new")
            write("c/timelines/0123456789abcdef/state/allowed", "new")
            self.assertEqual(custody.breaches(bucket), [])

            (stage.dir / "c/state/deleted").unlink()
            write("c/partitions/1.1/changed", "new")
            write("c/state/added", "new")
            found = ["c/state/deleted was deleted", "c/partitions/1.1/changed was changed", "c/state/added was added"]
            self.assertEqual(custody.breaches(bucket), found)
