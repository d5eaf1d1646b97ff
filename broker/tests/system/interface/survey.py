"""Finds out the present interface by running the programs."""

from dataclasses import dataclass
from pathlib import Path

from cluster import Cluster
from stage import Stage

from . import commands, recording, reference
from .conformance import Exchange
from .observer import Observer
from .programs import PROGRAMS, counterpart
from .scenarios import (
    atm,
    broker_commands,
    broker_http,
    bucket,
    config,
    decoding,
    dev,
    job_queue,
    kafka,
    links,
    logs,
    manager,
    sim,
)


@dataclass(frozen=True)
class Survey:
    names: set[recording.Name]
    # The generated files whose wording may change.
    texts: dict[Path, str]
    exchanges: set[Exchange]


def take(stage: Stage) -> Survey:
    observer = Observer()
    _play_scenarios(observer, stage)
    programs = {program: list(commands.walk(program)) for program in PROGRAMS}
    names = observer.names.union(*(metric.names() for metric in observer.metrics.values()))
    texts = reference.pages(programs, observer.metrics)
    for program, found in programs.items():
        names.update(*(command.names() for command in found), *(command.hidden_names() for command in found))
        helps = (f"$ {command.name} --help\n{command.help}" for command in found if not counterpart(command.name))
        texts[recording.FOLDER / "help" / f"{program}.txt"] = "\n".join(helps)
    return Survey(names, texts, observer.exchanges)


def _play_scenarios(observer: Observer, stage: Stage) -> None:
    for program in PROGRAMS:
        observer.command(program, "--no-such-flag", case="wrong usage", status=2)
    config.play(observer, stage)
    cluster = Cluster(stage, managers=(manager.ID,), over_http=True).start().wait_ready()
    # Each of these builds on the topics and groups of those before it.
    for scenario in (broker_http, broker_commands, job_queue, links, kafka, manager):
        scenario.play(observer, cluster)
    cluster.kill_all()
    logs.play(observer, "broker", cluster.data(1))
    logs.play(observer, "manager", cluster.data(manager.ID))
    bucket.play(observer)
    decoding.play(observer)
    dev.play(observer, stage)
    atm.play(observer)
    sim.play(observer, stage)
