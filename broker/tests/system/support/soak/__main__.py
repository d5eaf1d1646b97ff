"""Runs one piece of the soak test. Start it with .ci/soak."""

import argparse
import collections
import itertools
import random
import re
import signal
import sys
import time
import traceback
from contextlib import ExitStack, closing

import replicas
from report import Failed, Report
from stage import Stage
from steady import STREAMS, SteadyLoad

from . import faults
from .disk import cut_power
from .site import HEALED_WITHIN, LONG_LIVED, Site
from .usage import Usage

AUDIT_EVERY = 600  # seconds
# In a shorter run, the caches are still filling.
FLAT_FROM_MINUTES = 30


def main():
    words = argparse.ArgumentParser(prog=".ci/soak", description="A cluster under load, through a random mix of faults.")
    words.add_argument("--no-build", action="store_true", help="use the programs that are already built")
    words.add_argument("--minutes", type=float, default=80, help="how long the faults go on (default: 80)")
    words.add_argument("--seed", type=int, default=random.randrange(2**32), help="repeat the faults of a run")
    flags = words.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped by SIGTERM"))
    report = Report()
    report.point = "soak"
    report.note("seed", f"{flags.seed}, begun at {time.strftime('%H:%M:%S', time.gmtime())} UTC")
    with Stage(f"soak-{flags.seed}") as stage, closing(Site(stage)) as site:
        try:
            soak(site, report, flags.seed, flags.minutes)
        except Failed:
            pass  # `Report` has counted it.
        except Exception as error:
            report.check("the test completes", False, f"{type(error).__name__}: {error}")
            traceback.print_exc(file=sys.stdout)
        if report.failed:
            stage.keep = True
            print(f"{site.manager('status').stdout}\nlogs and disk images are kept: {stage.dir}")
    report.summary()
    return 1 if report.failed else 0


def soak(site, report, seed, minutes):
    site.start().wait_ready()
    for stream in STREAMS:
        stream.create(site)
    usages = [Usage(site.nodes[node]) for node in LONG_LIVED]
    happened = collections.Counter()
    with SteadyLoad(site.bootstrap) as load:
        load.wait_progress()
        begin, audits = time.monotonic(), 0
        for number in itertools.takewhile(lambda _: time.monotonic() < begin + 60 * minutes, itertools.count(1)):
            chance = random.Random(f"{seed}/{number}")
            chosen = faults.choose(chance)
            report.say(f"round {number}: " + ", ".join(f"{fault.__name__} {node}" for node, fault in chosen.items()))
            happened.update(fault.__name__ for fault in chosen.values())
            play(site, chosen, chance)
            recover(site, load, report)
            for usage in usages:
                usage.sample()
            report.say("; ".join(map(str, usages)))
            if time.monotonic() > begin + AUDIT_EVERY * (audits + 1):
                audits += 1
                audit(site, load, report)

        report.say("all machines lose power")
        cut_power(site.disks.values(), site.nodes.values())
        for node in site.nodes:
            site.reboot(node)
        recover(site, load, report)
        audit(site, load, report)
    if minutes >= FLAT_FROM_MINUTES:
        for usage in usages:
            usage.check(report)
    report.note(f"{happened.total()} faults", ", ".join(f"{count} {name}" for name, count in sorted(happened.items())))


def play(site, chosen, chance):
    """Begins the faults one after the other, and ends them in reverse."""
    with ExitStack() as ends:
        for node, fault in chosen.items():
            ends.enter_context(fault(site, node, random.Random(chance.random())))
            time.sleep(chance.uniform(0, chance.choice((0.1, 3, 15))))


def recover(site, load, report):
    """The cluster must become healthy by itself, and the clients must go on."""
    site.wait_no_problems("after the faults", HEALED_WITHIN)
    load.wait_progress()
    if load.problems:
        report.require("the clients see nothing wrong", False, str(load.problems[:5]))


def audit(site, load, report):
    with load.sending:
        problems = load.check()
        report.require(f"none of {load.acknowledged} records is lost, doubled or moved", not problems, problems[:5])
        topics = ["__consumer_offsets", *(stream.topic for stream in STREAMS)]
        report.say(f"{sum(replicas.wait_equal(site, topic) for topic in topics)} partitions have three equal logs")
    for node in site.nodes:
        site.wait_sound(node)
    panics = [line for process in site.nodes.values() for line in re.findall("panicked at.*", process.log_since())]
    report.require("no thread has panicked", not panics, panics[:5])


if __name__ == "__main__":
    sys.exit(main())
