"""Tests that .ci/long resumes correctly, in a repository with three small parts."""

import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

from stage import repository

CI = repository() / ".ci"
SCRIPT = """
set -euo pipefail
target=target
. ./lib.sh
. ./parts.sh
prepare() { git rev-parse HEAD >>target/built && step build test ! -e target/break-build; }
may_skip() { test ! -e "target/skip-$1" || skip "$1: java is missing"; }
work() { echo "$1" >>target/ran && may_skip "$1" && test ! -e "target/break-$1"; }
interrupted() { test ! -e target/interrupt || exit 9; step c work c; }
committing() { step a work a; test ! -e target/commit || git commit --allow-empty --message "During a run"; }
part one a committing
part one b step b work b
part two c interrupted
run_parts "$@"
"""


class LongParts(unittest.TestCase):
    def setUp(self):
        self.dir = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name in ("lib.sh", "parts.sh"):
            shutil.copy(CI / name, self.dir)
        (self.dir / "long").write_text(SCRIPT)
        (self.dir / ".gitignore").write_text("target\n")
        (self.dir / "target").mkdir()

        self.git("init")
        self.git("config", "user.name", "test")
        self.git("config", "user.email", "test@localhost")
        self.commit()

    def git(self, *words):
        command = ["git", *words]
        return subprocess.run(command, cwd=self.dir, check=True, capture_output=True, text=True).stdout.strip()

    def commit(self):
        self.git("add", ".")
        self.git("commit", "--allow-empty", "--message", "A change")
        return self.git("rev-parse", "HEAD")

    def long(self, *words, flags=()):
        """The exit code, and the parts that have run."""
        files = [self.dir / "target" / name for name in ("ran", *flags)]
        for file in files:
            file.write_text("")

        done = subprocess.run(["bash", "long", *words], cwd=self.dir, capture_output=True, text=True)
        self.said = done.stdout + done.stderr
        ran = "".join(files[0].read_text().split())
        for file in files:
            file.unlink()
        return done.returncode, ran

    def test_a_second_run_repeats_only_what_has_not_passed(self):
        self.assertEqual(self.long(flags=["break-b", "interrupt"]), (9, "ab"))
        self.assertEqual(self.long("--status"), (1, ""))
        self.assertRegex(self.said, r"a +\w{8} +passed .*\n.* b +\w{8} +FAILED .*\n.* c +\w{8} +unfinished")

        self.assertEqual(self.long(), (0, "bc"))
        self.assertEqual(self.long(), (0, ""))
        self.assertEqual(self.long("--status"), (0, ""))

    def test_a_named_part_runs_again_and_its_last_result_counts(self):
        self.assertEqual(self.long("one"), (0, "ab"))
        self.assertEqual(self.long("a", flags=["break-a"]), (1, "a"))
        self.assertEqual(self.long("one"), (0, "a"))

    def test_a_part_with_a_skipped_test_has_not_passed(self):
        self.assertEqual(self.long(flags=["skip-b"]), (1, "abc"))
        self.assertRegex(self.said, "b: no test is skipped\n.*java is missing")
        self.assertEqual(self.long(), (0, "b"))

    def test_results_of_an_earlier_commit_count_only_with_since(self):
        first = self.git("rev-parse", "HEAD")
        self.assertEqual(self.long("one"), (0, "ab"))
        self.commit()

        self.assertEqual(self.long("--since", first), (0, "c"))
        self.assertEqual(self.long(), (0, "ab"))
        self.git("checkout", first)
        self.assertEqual(self.long("--status"), (1, ""))

    def test_results_with_uncommitted_changes_do_not_count(self):
        (self.dir / "change").write_text("")
        self.assertEqual(self.long(), (0, "abc"))
        (self.dir / "change").unlink()
        self.assertEqual(self.long(), (0, "abc"))

    def test_a_commit_during_a_run_is_built_before_the_next_part(self):
        first = self.git("rev-parse", "HEAD")
        self.assertEqual(self.long(flags=["commit"]), (0, "abc"))

        built = (self.dir / "target/built").read_text().split()
        self.assertEqual(built, [first, self.git("rev-parse", "HEAD")])
        self.assertEqual(self.long("--since", first), (0, "a"))

    def test_no_part_runs_after_a_failed_build_or_a_wrong_argument(self):
        self.assertEqual(self.long(flags=["break-build"]), (1, ""))
        self.assertEqual(self.long("a", "nonsense"), (2, ""))
        self.assertEqual(self.long("--since", "nonsense"), (2, ""))
