"""Compares our responses with the recorded ones of Apache Kafka. See broker/tests/system/differential/README.md."""

import pytest

from system.differential import compare, page, recording
from system.differential.servers import Flotilla


@pytest.mark.timeout(900)
def test_each_api_responds_as_apache_kafka_does(report):
    kafka, ours = recording.read(), recording.run_cases(Flotilla)
    lines = compare.differences(kafka, ours)
    report.note("compared", f"{len(ours)} responses")
    report.check_none(
        "the recording has each case; else run `.ci/differential record`",
        compare.unrecorded(kafka, ours),
    )
    report.check_none(
        "each served API has cases in its lowest and its highest version",
        compare.uncovered(ours),
    )
    report.check_none(
        "each difference (Kafka -> Flotilla) is in differences.toml",
        compare.unlisted(lines),
        shown=50,
    )
    report.check_none(
        "each difference in differences.toml still occurs", compare.obsolete(lines)
    )
    is_current = page.FILE.read_text(encoding="utf-8") == page.text()
    report.check(
        "docs/reference/kafka-differences.md is current; else run `.ci/differential page`",
        is_current,
    )
