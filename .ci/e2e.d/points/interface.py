"""Compares the interface of the programs with its recording. See interface/README.md."""

from interface import coverage, recording, survey
from report import Report
from stage import Stage

TITLE = "commands, JSON keys, routes, metrics and exit codes are as recorded"
SECONDS = 300


def play(stage: Stage, report: Report) -> None:
    recorded, found = recording.read(), survey.take(stage)
    report.note("compared", f"{len(recorded)} names")
    report.check_none(
        "no promise is broken: each recorded name still exists", recording.missing(recorded, found.names), shown=50
    )
    report.check_none(
        "no name is new; else record it with `.ci/interface record`", recording.missing(found.names, recorded), shown=50
    )
    report.check_none("the survey reaches all that the source declares", coverage.gaps(found.names))
    report.check_none(
        "the help texts and reference pages are current; else run `.ci/interface record`", recording.stale(found.texts)
    )
