"""The results of the simulator, with and without a violation."""

import json

from stage import Stage

from ..observer import Observer


def play(observer: Observer, stage: Stage) -> None:
    for tier in ("core", "full"):
        flags = ["--tier", tier, "--json"]
        observer.command("sim run", "--seed", 0, *flags, case=tier)
        observer.command("sim swarm", "--seeds", "0..1", *flags, case=tier)
        flags += ["--mutant", "m06"]
        case = f"{tier}, violation"
        found = observer.command("sim swarm", "--seeds", "0..100", *flags, case=case, status=1)
        observer.command("sim run", "--seed", json.loads(found.splitlines()[0])["seed"], *flags, case=case, status=1)
    observer.command("sim check", "--scope", "membership", "--changes", 0, "--timeouts", 0, "--json")
    observer.command("sim shrink", "--seed", 0, "--out", stage.dir / "script", case="no violation", status=3)
    observer.command("sim replay", stage.dir / "absent", case="no file", status=4)
