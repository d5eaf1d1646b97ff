"""Checks that .ci/long runs every system test, including a test that was just added."""

import runpy
import shutil
import sys

from stage import repository, run

RUNNER = repository() / "broker/tests/system/support"


def parts(top, group):
    table = run([top / ".ci/long", "--status", group]).stdout
    return {line.split()[1] for line in table.splitlines() if line.startswith(f"{group} ")}


def files_marked(marker):
    listing = run([sys.executable, RUNNER, "--collect-only", "-qq", "-m", marker], within=240, check=True).stdout
    return {line.partition("::")[0] for line in listing.splitlines() if "::" in line}


def test_a_new_subject_gets_a_smoke_part(stage):
    shutil.copytree(repository() / ".ci", stage.dir / ".ci", ignore=shutil.ignore_patterns("*.d"))
    for name in ("ordering/test_keys.py", "ordering/test_locks.py", "moves/slow/test_drain.py", "helpers/load.py"):
        file = stage.dir / "broker/tests/system" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.touch()

    assert parts(stage.dir, "smoke") == {"smoke-moves", "smoke-ordering"}


def test_each_test_of_endurance_has_a_part_with_its_short_name():
    short_names = runpy.run_path(str(RUNNER / "__main__.py"))["POINTS"]
    with_a_part = {short_names.get(part) for part in parts(repository(), "programs")}

    of_endurance = files_marked("endurance")

    assert "limits/test_aging.py" in of_endurance
    assert of_endurance <= with_a_part
