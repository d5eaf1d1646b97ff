"""A promotion with the operator's remedies, and the judgement of what `promote` and `verify` say."""

from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor

from linked import WITHIN
from recovery.bucket import now_ms
from until import until

from . import checker
from .drill import START_LINK, Drill
from .names import CREW, GROUPS
from .outcome import Outcome
from .snapshot import Snapshot


def cut_over(drill: Drill) -> None:
    """Stops the applications and promotes. After each refusal, the operator applies one more remedy."""
    drill.halt()
    remedies = drill.luck.sample(list(drill.remedies.items()), len(drill.remedies))
    # The link returns first, so that it meets what has happened in its absence.
    remedies.sort(key=lambda remedy: remedy[0] != START_LINK)

    outcome = _promote(drill)
    if outcome.code != 0 and remedies:
        _check_verify(drill)

    while outcome.code != 0 and remedies:
        description, remedy = remedies.pop(0)
        drill.tell(f"remedy: {description}")
        remedy()
        if remedies:
            outcome = _promote(drill)

    if outcome.code != 0:
        _wait_equal(drill)
        require_verified(drill, "once the clusters are equal, `verify` finds no difference")
        outcome = _promote(drill)
        drill.report.require("once the clusters are equal, `promote` succeeds", outcome.code == 0, str(outcome))

    # The link must not repair afterwards what the promotion has left wrong.
    drill.kill_link()
    drill.heal_source()
    judge_promotion(drill, outcome)
    require_verified(drill, "`verify` confirms the promotion")
    drill.applications.check(drill.destination, now_ms())


def judge_promotion(drill: Drill, outcome: Outcome, topic: str | None = None) -> None:
    """The invariant. `topic` is the only one that was promoted."""
    source, destination = snapshots(drill)
    if topic:
        source = source.only(topic)
        destination = destination.only(topic)

    found = checker.differences(source, destination)
    problems = [str(difference) for difference in found if not outcome.warns_of(difference.subject)]
    records = sum(len(partition.records) for it in source.topics.values() for partition in it.partitions)
    law = f"after a promotion, the clusters are equal in all that no warning names: {records} records"
    drill.report.require(law, not problems, _with_outcome(problems, outcome))

    # A promotion that warned of everything would satisfy the invariant.
    unexpected = [str(difference) for difference in found if difference.subject not in drill.excusable]
    drill.report.require("only a group that is ahead may differ", not unexpected, _with_outcome(unexpected, outcome))
    if topic:
        return

    unaccepted = [name for name in drill.missed if f"missed:{name}" not in drill.accept_flags]
    problems = [f"{name}: the source has deleted records that were never copied" for name in unaccepted]
    problems += [f"{name} is still linked" for name in drill.linked_topics()]
    problems += checker.skipped_work(destination) + checker.repeated_work(destination)
    law = "no loss is hidden, all topics are writable, and the pipeline has booked each order once"
    drill.report.require(law, not problems, _with_outcome(problems, outcome))


def require_verified(drill: Drill, law: str) -> None:
    if "verify" not in drill.lacking:
        outcome = Outcome.of(drill.link, "verify", *drill.accept_flags)
        # With an accepted difference, `verify` succeeds without calling the clusters equal.
        is_verified = outcome.code == 0 and outcome.said["equal"] == (not outcome.said["differences"])
        drill.report.require(law, is_verified and not outcome.objections, str(outcome))


def snapshots(drill: Drill, with_unstable: Collection[str] = ()) -> tuple[Snapshot, Snapshot]:
    """Those of the source and of the destination."""
    with ThreadPoolExecutor() as both:
        source = both.submit(drill.source.snapshot)
        destination = both.submit(drill.destination.snapshot, with_unstable)
    return source.result(), destination.result()


def _promote(drill: Drill) -> Outcome:
    linked = drill.linked_topics()
    outcome = Outcome.of(drill.link, "promote", *drill.accept_flags)
    if outcome.code != 0:
        is_clean = outcome.code == 1 and linked <= drill.linked_topics()
        drill.report.require("a refusal promotes nothing", is_clean, str(outcome))
    return outcome


def _check_verify(drill: Drill) -> None:
    """A running link removes differences meanwhile, so `verify` need name only those that outlast it."""
    if "verify" in drill.lacking or (drill.kafka and not drill.kafka.is_whole):
        return

    outcome = Outcome.of(drill.link, "verify", *drill.accept_flags)
    # A killed link may have copied a transaction but not its cut. That is no difference, because `promote` keeps it.
    found = checker.differences(*snapshots(drill, with_unstable=drill.linked_topics()))
    lasting = [it for it in found if not outcome.warns_of(it.subject)]

    # A wrong topic explains wrong positions in it, and what the link's user cannot see has no name.
    expected = [it for it in lasting if it.subject not in GROUPS] or lasting
    is_blind = any(objection["kind"] == "unlisted" for objection in outcome.objections)
    unnamed = [str(it) for it in expected if not (is_blind or outcome.objects_to(it.subject))]

    agrees = not unnamed and outcome.code == (1 if outcome.objections else 0)
    law = f"`verify` names what the comparison finds: {sorted({it.subject for it in expected})}"
    drill.report.require(law, agrees, _with_outcome(unnamed, outcome))


def _wait_equal(drill: Drill) -> None:
    """Leaves out the share group, whose start offset need not arrive before the promotion."""
    drill.wait_copied()

    def is_equal() -> bool:
        found = checker.differences(*snapshots(drill))
        if problems := [str(it) for it in found if it.subject not in {CREW, *drill.excusable}]:
            raise ValueError(problems)
        return True

    until("after the remedies, the link makes the clusters equal", is_equal, WITHIN, every=0.5, ignoring=ValueError)


def _with_outcome(problems: list[str], outcome: Outcome) -> str:
    return "\n          ".join([*problems[:12], str(outcome)])
