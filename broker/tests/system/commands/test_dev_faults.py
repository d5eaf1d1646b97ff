"""A person breaks the nodes of `broker dev`, and watches that no record is lost.

`broker dev` once ran all nodes in one process, so none of them could fail alone.
"""

import os
import signal
import time
from pathlib import Path

import pytest

import text
import verify
from clients import PythonProducer, read_all
from cluster import NOT_YET
from dev_cluster import TOPIC, Broken
from stage import binary, run
from until import until

TITLE = "broker dev while a person kills, pauses and cuts off its nodes"
SECONDS = 240
PARTITIONS = 6
LINES = 400_000
LINES_PER_SECOND = 2_000
FAILOVER_PROMISED = 1.0


def play(stage, report):
    dev = Broken(stage, report, "dev-broken")
    dev.start()
    lines = text.numbered("watched", LINES)
    client = PythonProducer(dev.bootstrap, TOPIC, lines, LINES_PER_SECOND)
    client.start()
    until("records are acknowledged", lambda: client.acknowledged, 60)

    _break_brokers(dev, client, report)
    _break_managers(dev, report)
    _kill_without_asking(dev, report)

    client.stop()
    client.finish(within=120)
    read = read_all(dev.bootstrap, TOPIC, PARTITIONS)
    acknowledged = [(ack.partition, ack.offset, ack.line) for ack in client.acknowledged]
    report.check("the producer saw no error", client.failed == [], str(client.failed[:3]))
    report.check_none("no acknowledged record is lost or doubled", verify.problems(read, acknowledged, sent=lines))

    report.require("a broker is paused", dev.act(1, "pause")[0] == 200)
    dev.interrupt()
    _none_left(dev, report, "Ctrl-C")
    report.check("the temporary directory is gone", not os.listdir(dev.temporary), str(os.listdir(dev.temporary)))

    again = Broken(stage, report, "dev-killed", "--verify")
    again.start()
    _verify(again, report)
    report.require("a manager is paused", again.act(102, "pause")[0] == 200)
    again.nodes()
    again.process.expect_exit(-signal.SIGKILL)
    os.kill(again.process.pid, signal.SIGKILL)
    again.process.child.wait()
    _none_left(again, report, "SIGKILL")


def _break_brokers(dev, client, report):
    killed = dev.wait_leader()
    report.require("the leader of a partition is killed", dev.act(killed, "kill")[0] == 200, f"broker {killed}")
    moment = time.monotonic()
    first = until("a record of that partition is acknowledged", lambda: client.first_after(moment, 0), 60)
    report.figure("from the kill to the next record of the partition", first.at - moment, FAILOVER_PROMISED)
    report.check("it is shown as stopped", dev.shown(killed)["state"] == "stopped", str(dev.shown(killed)))
    report.check("it cannot be killed twice", dev.act(killed, "kill")[0] == 409, dev.act(killed, "kill")[1])
    report.check("it is started again", dev.act(killed, "start")[0] == 200)
    dev.wait_healthy("after the start")

    for breaks, repairs, shown in (("pause", "resume", ("state", "paused")), ("cut", "heal", ("cut", True))):
        broken = dev.wait_leader()
        answers = [dev.act(broken, breaks)]
        until("another broker leads", lambda: dev.leader() not in (None, broken), 60, ignoring=NOT_YET)
        field, value = shown
        report.check(f"{breaks} is shown", dev.shown(broken)[field] == value, str(dev.shown(broken)))
        answers.append(dev.act(broken, repairs))
        report.check(f"{breaks} and {repairs} are done", [status for status, _ in answers] == [200, 200], str(answers))
        dev.wait_healthy(f"after {repairs}")


def _break_managers(dev, report):
    """A manager passes on the request that ends it, and can still answer."""
    status, answer = dev.act(101, "kill", via=101)
    report.check("a manager can be killed through itself", (status, answer) == (200, "manager 101 is killed"), answer)
    until("it is stopped", lambda: dev.shown(101, via=102)["state"] == "stopped", 10, ignoring=NOT_YET)
    managers = ",".join(f"127.0.0.1:{port}" for port in dev.manager_http.values())
    started = run([binary("broker"), "dev", "start", 101, "--http", managers])
    report.check(
        "`broker dev start` asks a manager that runs",
        (started.returncode, started.stdout) == (0, "manager 101 is starting\n"),
        started.stdout + started.stderr,
    )
    dev.wait_healthy("with three managers again")
    foreign = dev.act(1, "kill", headers={"Origin": "http://example.com"})
    report.check("a foreign web page can kill nothing", foreign[0] == 403, str(foreign))


def _verify(dev, report):
    """The test beside the cluster counts on while a broker dies."""

    def found():
        return dev.status().get("verify", {"acknowledged": 0})

    def more_than(records):
        return until("the test beside the cluster sends records", lambda: found()["acknowledged"] > records, 60)

    more_than(0)
    report.require("a broker is killed while the test runs", dev.act(1, "kill")[0] == 200)
    more_than(found()["acknowledged"] + 1_000)
    report.check("--verify finds that no record is lost", found()["lost"] == 0, str(found()))


def _kill_without_asking(dev, report):
    dev.process.expect_crash_line("broker 3 exited unexpectedly (signal: 9 (SIGKILL))")
    os.kill(dev.nodes()[3], signal.SIGKILL)
    until("a broker that died by itself is shown as stopped", lambda: dev.shown(3)["state"] == "stopped", 10)
    report.check("the log says how it died", "broker 3 exited unexpectedly (signal: 9 (SIGKILL))" in dev.printed())
    report.check("the others go on, and it can be started again", dev.act(3, "start")[0] == 200)
    dev.wait_healthy("after the last start")


def _none_left(dev, report, end):
    """Processes that init has not collected yet are no longer there for others."""

    def left():
        return [node for node, pid in dev.last_nodes.items() if _state(pid) not in ("", "Z")]

    until(f"no node is left after {end}", lambda: not left(), 10)
    report.check(f"{end} leaves no process, not even a paused one", len(dev.last_nodes) >= 5, str(dev.last_nodes))


def _state(pid):
    """The state of a process, such as T for a paused one. Empty if there is none."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0]
    except OSError:
        return ""


@pytest.mark.timeout(SECONDS)
def test_the_dev_cluster_kills_pauses_and_cuts_off_its_nodes(stage, report):
    play(stage, report)
