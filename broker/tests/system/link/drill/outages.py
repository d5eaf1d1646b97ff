"""The mishaps that need Apache Kafka as the source: brokers that are down, and rights that are missing."""

from contextlib import closing

from linked import WITHIN
from until import until

from . import rights
from .apache import STOPPABLE
from .drill import Drill
from .load import read_on
from .names import COMPACTED, GROUPS, READS
from .rights import ALL, DENY, GROUP, TOPIC, Rule
from .writer import write


def elect_uncleanly(drill: Drill) -> None:
    """One replica takes records alone, and the other is elected without them."""
    topic = _create_shaky_topic(drill, COMPACTED if drill.toss() else {})
    first, second = STOPPABLE
    drill.kafka.stop(second)
    _write_at(drill, topic, first, 10)
    drill.wait_copied([topic])

    with drill.link_down(drill.toss()):
        _swap(drill, first, second)
        _write_at(drill, topic, second, drill.luck.choice((5, 10, 20)))
        drill.kafka.heal()


def elect_uncleanly_twice(drill: Drill) -> None:
    """The link copies from an interim leader, whose epoch the final leader has never seen."""
    topic = _create_shaky_topic(drill, COMPACTED)
    first, second = STOPPABLE
    drill.kill_link()
    drill.kafka.stop(second)
    _write_at(drill, topic, first, 20)

    _swap(drill, first, second)
    _write_at(drill, topic, second, 10)
    drill.wait_copied([topic])

    with drill.link_down(drill.toss()):
        _swap(drill, second, first)
        _write_at(drill, topic, first, 1)
        drill.kafka.heal()


def hide_topic(drill: Drill) -> None:
    """The link's user may not see a new topic."""
    drill.quiesce()
    topic = drill.name("hidden")
    if drill.toss():
        drill.tell(f"a rule denies {topic}")
        rules = rights.SUFFICIENT | {Rule(TOPIC, topic, ALL, DENY)}
    else:
        drill.tell(f"no rule allows {topic}")
        rules = rights.SUFFICIENT - rights.on_topics("*") | rights.on_topics(drill.source.topics())
    _restrict(drill, rules)

    drill.source.create(topic, partitions=1)
    write(drill.source, (topic, 0), 10)


def hide_group(drill: Drill) -> None:
    """The link's user may no longer see a group, which then commits."""
    drill.quiesce()
    group = drill.luck.choice(sorted(READS.keys() - drill.moved))
    if drill.toss():
        drill.tell(f"a rule denies {group}")
        rules = rights.SUFFICIENT | {Rule(GROUP, group, ALL, DENY)}
    else:
        drill.tell(f"no rule allows {group}")
        rules = rights.on_topics("*") | rights.on_groups(set(GROUPS) - {group})
    _restrict(drill, rules)

    read_on(drill.source, group, 2)


def stop_coordinator(drill: Drill) -> None:
    """A group commits, and the only broker with its offsets stops before the link has read them."""
    drill.quiesce()
    group = drill.luck.choice(sorted(READS.keys() - drill.moved))
    with closing(drill.source.raw_client()) as client:
        coordinator = client.coordinator(group)

    with drill.link_down():
        read_on(drill.source, group, 2)
        drill.kafka.stop(coordinator)
    drill.remedies[f"start the coordinator of {group}"] = drill.kafka.heal


def _restrict(drill: Drill, rules: set[Rule]) -> None:
    rights.grant(drill.source, rules)
    drill.remedies["grant the missing rights"] = lambda: rights.grant(drill.source, rights.SUFFICIENT)


def _create_shaky_topic(drill: Drill, configs: dict[str, str]) -> str:
    """Creates a topic with ten records on the two brokers that can stop, and waits for its copy."""
    drill.quiesce()
    topic = drill.name("shaky")
    drill.tell(f"{topic} has the configs {configs}")

    configs = {"unclean.leader.election.enable": "true", **configs}
    drill.source.create(topic, 1, configs, replica_assignment=[list(STOPPABLE)])
    write(drill.source, (topic, 0), 10, "common")
    drill.wait_copied([topic])
    drill.spoil(topic)
    return topic


def _swap(drill: Drill, running: int, stopped: int) -> None:
    drill.kafka.stop(running)
    drill.kafka.start(stopped)


def _write_at(drill: Drill, topic: str, leader: int, count: int) -> None:
    def is_leader() -> bool:
        return bool(drill.source.metadata().topics[topic].partitions[0].leader == leader)

    until(f"broker {leader} leads {topic}", is_leader, WITHIN, every=0.3)
    write(drill.source, (topic, 0), count, drill.name("key"))
