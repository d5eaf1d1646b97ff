"""A Kafka Streams program continues after a restore, and counts every input.

The cluster is lost while the program works through a backlog in its repartition topic. Streams has already deleted
records there whose counts were never uploaded.
"""

from contextlib import closing

import pytest

from jars import classpath, compiled, short_lived
from java_programs import SOURCES
from recovery.bucket import WITHIN
from recovery.site import Site
from stage import Process
from system.applications.relay import hold_back
from until import until

from .case import KEPT, Case

GROUP = "tally"
INPUT = "tally-input"
REPARTITION = "tally-values-repartition"
COUNTS = "tally-counts"
VALUES = [f"value-{number}" for number in range(5_000)]


@pytest.mark.long
@pytest.mark.needs("java", "mvn")
@pytest.mark.timeout(1200)
def test_a_repartition_backlog_is_not_skipped(case: Case) -> None:
    libraries = compiled(classpath("clients/java"), SOURCES / "Backlog.java", case.dir)

    def start_streams(site: Site, pause_ms: int) -> Process:
        command = short_lived(libraries, "Backlog", site.bootstrap, GROUP, site.dir / "state", pause_ms)
        return case.stage.process(f"streams-{pause_ms}", command).start()

    # The undo window of the default interval. With the short interval of tests, the window would last only seconds.
    lost = case.start(configs={"bucket.undo.window.ms": 3_600_000})
    lost.create(INPUT, KEPT)
    lost.create(COUNTS, KEPT)
    lost.send(INPUT, *((None, value) for value in VALUES))

    program = start_streams(lost, pause_ms=100)
    _outrun_backup(lost)
    lost.kill()
    program.kill()

    restored = case.spare()
    case.restore(restored)
    case.check("the restore has a backlog", 0 < len(_counted(restored)) < len(VALUES))

    # Each topic has one partition, so this value is counted after all others.
    restored.produce(INPUT, "last")
    start_streams(restored, pause_ms=0)
    until("Streams reaches the end", lambda: "last" in _counted(restored), WITHIN, every=1)
    case.same("no input is skipped", len(set(VALUES) - _counted(restored)), 0)


def _outrun_backup(site: Site) -> None:
    """Waits until the backup has the whole backlog, and then until Streams has deleted more than the backup counts."""
    with closing(site.raw_client()) as client:

        def wait_deleted(count: int) -> None:
            wanted = client.offset(REPARTITION, 0, -2) + count
            until("Streams deletes its input", lambda: client.offset(REPARTITION, 0, -2) >= wanted, WITHIN, every=0.3)

        until("all input is repartitioned", lambda: client.committed(GROUP, INPUT) == len(VALUES), WITHIN, every=0.3)
        wait_deleted(1)
        site.wait_backed_up()

        hold_back(client, COUNTS)
        wait_deleted(100)


def _counted(site: Site) -> set[str | None]:
    return {key for key, _ in site.read(COUNTS)[0].records.values()}
