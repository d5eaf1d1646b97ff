"""Transactions on a sound cluster: with each client library, as single requests, and with the tools of operators."""

import sys
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial

import pytest

from cluster import Cluster
from jars import classpath
from report import Report

from . import libraries, operators, partitions, programs, proxy, readers
from .programs import Program


@pytest.mark.needs("npm")
@pytest.mark.timeout(600)
def test_transactions_work_with_five_clients(stage, report):
    cluster = Cluster(stage, over_http=True)
    commands, tools = programs.installed(stage, report), classpath("java-tools")
    with closing(proxy.Proxy(cluster)) as network:
        cluster.start().wait_ready()
        # This needs a cluster without other transactions.
        _at_once(report, [partial(operators.own_commands, report, cluster)])

        direct = [Program(stage, name, command, cluster.bootstrap) for name, command in commands.items()]
        _at_once(report, [partial(libraries.play, report, cluster, program) for program in direct])
        for program in direct:
            program.process.kill()
        for name in commands:
            program = Program(stage, name, commands[name], network.bootstrap, "delayed-")
            _at_once(report, [partial(proxy.play, report, cluster, network, program)])
            program.process.kill()

    parts = [partitions.in_flight, partitions.compaction, readers.play]
    parts += [partial(partitions.retention, outcome=outcome) for outcome in ("commit", "abort")]
    parts.append(partitions.overlapping)
    if tools:
        parts.append(partial(operators.kafkas_tool, tools=tools))
    _at_once(report, [partial(part, report, cluster) for part in parts])
    _at_once(report, [partial(partitions.logs, report, cluster)])
    _at_once(report, [partial(operators.rights, report, cluster)])
    if tools:
        cluster.kill_all()
        operators.hanging(stage, report, tools)


def _at_once(report: Report, parts: list[Callable[[], None]]) -> None:
    """Plays parts that do not depend on each other. One that breaks off counts as failed, and the others go on."""
    with ThreadPoolExecutor(len(parts)) as pool:
        for played in [pool.submit(part) for part in parts]:
            if error := played.exception():
                report.check("a part of the test completes", False, f"{type(error).__name__}: {error}")
                traceback.print_exception(error, file=sys.stdout)
