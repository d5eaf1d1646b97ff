"""The promotions. After each ending, the applications belong to the source again."""

from contextlib import closing

from linked import WITHIN, Link
from stage import binary, run
from system.applications import relay
from until import until

from . import checker
from .cutover import cut_over, snapshots
from .drill import Drill
from .load import Load
from .mishaps import END_TRANSACTION, leave_transaction_open
from .names import EVENTS, PARTITIONS, PIPELINE
from .outcome import Outcome
from .writer import write

# The link copies offsets every 5 s, and a round of the load takes at least 0.2 s.
ROUNDS_PER_OFFSET_COPY = 30


def rehearse(drill: Drill) -> None:
    cut_over(drill)


def rehearse_and_keep_copies(drill: Drill) -> None:
    cut_over(drill)
    _move_again(drill)


def fail_back(drill: Drill) -> None:
    """The applications run at the destination for a while, and then return with all that they have done."""
    cut_over(drill)
    if "copy-back" in drill.lacking:
        return

    _work_at_destination(drill)
    _copy_back(drill)


def fail_back_and_keep_copies(drill: Drill) -> None:
    fail_back(drill)
    _move_again(drill)


def force(drill: Drill) -> None:
    """The link dies in the middle of its work, while transactions hold back the output of both pipelines."""
    drill.heal_source()
    drill.start_link()
    if END_TRANSACTION not in drill.remedies:
        leave_transaction_open(drill)

    with closing(drill.source.raw_client()) as client:
        obstacle = relay.hold_back(client)
        drill.wait_copied([relay.INPUT])
        drill.work(ROUNDS_PER_OFFSET_COPY)
        drill.kill_link()
        obstacle.end(committed=False)

    if drill.toss():
        done = drill.link.command("promote", "--force")
    else:
        done = run([binary("flotilla"), "link", "promote", "--force", "-b", drill.destination.bootstrap], WITHIN)
    is_promoted = done.returncode == 0 and not drill.linked_topics()
    drill.report.require("a forced promotion succeeds", is_promoted, "" if is_promoted else done.stderr)

    destination = drill.destination.snapshot()
    law = f"after a forced promotion, the pipeline skips no work: {destination.groups[PIPELINE]}"
    skipped = checker.skipped_work(destination)
    drill.report.require(law, destination.groups[PIPELINE] and not skipped, "; ".join(skipped))

    # Together with the check above, this shows that each transaction is whole. Apache Kafka offers no cut.
    if not drill.kafka:
        drill.report.check_none("and the pipeline will repeat no work", checker.unconsumed_work(destination))
    is_warned = "a transaction may have been copied to only some" in done.stderr
    drill.report.check("only a copy of Apache Kafka may have partial transactions", is_warned == bool(drill.kafka))

    drill.remedies[END_TRANSACTION]()
    drill.halt()
    drill.applications.check(drill.destination, drill.recovery_point_ms)


def _move_again(drill: Drill) -> None:
    """The source has continued, and the operator links it to a destination that still has the promoted topics."""
    drill.forget_mishaps()
    drill.work()
    drill.start_link()
    drill.spoil(*drill.destination.topics())
    cut_over(drill)


def _work_at_destination(drill: Drill) -> None:
    if drill.toss():
        topic = drill.name("young")
        drill.destination.create(topic, partitions=2)
        write(drill.destination, (topic, 1), 10)
    if drill.toss():
        drill.destination.add_partition(EVENTS)

    drill.load = Load(drill.destination, drill.luck.random())
    drill.load.wait_rounds(drill.luck.randint(8, 20))
    drill.halt()


def _copy_back(drill: Drill) -> None:
    # The link's own user may not write to the source.
    way_back = Link(drill.stage, drill.source.bootstrap, drill.destination.bootstrap)
    if drill.toss():
        _interrupt_copy_back(drill, way_back)

    outcome = Outcome.of(way_back, "copy-back")
    drill.report.require("`copy-back` succeeds", outcome.code == 0, str(outcome))
    if drill.toss():
        outcome = Outcome.of(way_back, "copy-back")
        drill.report.require("`copy-back` can be repeated", outcome.code == 0, str(outcome))

    source, destination = snapshots(drill)
    found = checker.differences_after_copy_back(source, destination)
    problems = [str(it) for it in found if not (it.subject in drill.excusable and outcome.warns_of(it.subject))]
    problems += checker.skipped_work(source) + checker.repeated_work(source)
    law = "after `copy-back`, the source has every record once, and each group has the same records left"
    drill.report.require(law, not problems, "\n          ".join([*problems, str(outcome)]))


def _interrupt_copy_back(drill: Drill, way_back: Link) -> None:
    places = [(topic, 0) for topic in PARTITIONS]
    ends = drill.source.ends(places)
    process = drill.stage.process("copy-back", way_back.argv("copy-back")).start()
    until("`copy-back` writes", lambda: not process.alive or drill.source.ends(places) != ends, WITHIN, every=0.005)

    drill.tell("`copy-back` is killed" if process.alive else "`copy-back` has ended before it could be killed")
    process.kill()
