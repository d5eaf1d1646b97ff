"""Shows that each check of evidence.py can fail, and that it allows what a correct queue may do."""

import unittest
from collections.abc import Sequence

from jobs.evidence import Evidence

LIMIT = 3
ACCEPTED = ["delivered 7 1 100 900 9", "sending 7 1 accept", "confirmed 7 1 accept 200 150"]
REJECTED = [note.replace("accept", "reject") for note in ACCEPTED]


def broken(notes: list[str], letters: Sequence[int] = ()) -> list[str]:
    """The checks that fail for job 7."""
    evidence = Evidence(notes, [("7", count) for count in letters])
    found = {
        "lost": evidence.lost(["7"]),
        "repeated": evidence.repeated(),
        "wrongly dead": evidence.wrongly_dead(LIMIT),
        "early": evidence.early(delay_ms=9, backoff_ms=1),
        "beyond": evidence.beyond(LIMIT),
    }
    return [check for check, problems in found.items() if list(problems)]


class JobEvidence(unittest.TestCase):
    def test_accepted_rejected_and_exhausted_jobs_pass(self) -> None:
        self.assertEqual(broken(ACCEPTED), [])
        self.assertEqual(broken(REJECTED, letters=[1, 1]), [])
        self.assertEqual(broken(["delivered 7 3 100 900 9"], letters=[3]), [])

    def test_a_job_that_is_neither_accepted_nor_dead_is_lost(self) -> None:
        released = [note.replace("accept", "release") for note in ACCEPTED]
        for notes in ([], ACCEPTED[:1], released, REJECTED):
            self.assertEqual(broken(notes), ["lost"], notes)

    def test_an_unanswered_acceptance_counts_only_for_the_last_delivery(self) -> None:
        self.assertEqual(broken(ACCEPTED[:2]), [])
        self.assertEqual(broken([*ACCEPTED[:2], "delivered 7 2 300 900 9"]), ["lost"])

    def test_a_fetch_that_begins_after_the_confirmation_must_not_get_the_job(self) -> None:
        self.assertEqual(broken([*ACCEPTED, "delivered 7 1 201 900 9"]), ["repeated"])
        self.assertEqual(broken([*REJECTED, "delivered 7 1 201 900 9"], letters=[1]), ["repeated"])

    def test_a_frozen_worker_may_see_a_job_late_that_it_fetched_before(self) -> None:
        self.assertEqual(
            broken([*ACCEPTED, "delivered 7 1 50 900 9", "sending 7 1 accept", 'failed 7 1 "refused"']), []
        )

    def test_a_waiting_fetch_that_gets_a_later_delivery_is_found_by_its_count(self) -> None:
        self.assertEqual(broken([*ACCEPTED, "delivered 7 2 50 900 9"]), ["repeated"])

    def test_only_one_acknowledgement_may_settle_a_job(self) -> None:
        self.assertEqual(broken([*ACCEPTED, *ACCEPTED]), ["repeated"])

    def test_a_dead_letter_needs_a_reason(self) -> None:
        self.assertEqual(broken(["delivered 7 2 100 900 9"], letters=[2]), ["wrongly dead"])
        self.assertEqual(broken(ACCEPTED, letters=[3]), ["wrongly dead"])

    def test_no_delivery_may_pass_the_limit(self) -> None:
        self.assertEqual(broken(["delivered 7 4 100 900 9"], letters=[4]), ["beyond"])

    def test_a_job_waits_for_the_delay_and_for_a_backoff_that_doubles(self) -> None:
        self.assertEqual(broken([*ACCEPTED, "delivered 7 1 50 60 8"]), ["early"])
        for arrived, checks in ((2_000_149, ["early"]), (2_000_150, [])):
            notes = ["confirmed 7 2 release 200 150", f"delivered 7 3 100 {arrived} 9"]
            self.assertEqual(broken(notes, letters=[3]), checks)
