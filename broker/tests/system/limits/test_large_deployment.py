"""Three nodes at the default settings hold the loads of a large deployment, all at once, and then lose a node.

The clients do not log in until the last check, so they count as one user, by their address.
"""

import resource
from collections.abc import Callable
from contextlib import ExitStack, closing

import pytest

from cluster import ThreeNodes
from raw_client import Client, Refused
from until import TimedOut

from .large import Load
from .large.acls import Acls
from .large.connections import Connections
from .large.groups import HeavyGroup, ManyGroups, WideGroup
from .large.share_consumers import ShareConsumers
from .large.workers import Workers

OPEN_FILES = 20_000


@pytest.mark.long
@pytest.mark.endurance
@pytest.mark.timeout(1800)
def test_three_nodes_serve_the_loads_of_a_large_deployment(stage, report):
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    if most < OPEN_FILES:
        return report.skip(f"it needs {OPEN_FILES} open files: ulimit -Hn")
    cluster = ThreeNodes(stage).start().wait_ready()
    # Only now, because the nodes must raise their own limit.
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    with closing(Client(cluster)) as client:
        victim = client.coordinator(HeavyGroup.GROUP)
    crowded = min(set(cluster.brokers) - {victim})
    acls, workers = Acls(cluster), Workers(cluster, crowded)
    loads: list[Load] = [acls, ManyGroups(cluster), WideGroup(cluster), HeavyGroup(cluster), workers]
    loads.append(Connections(cluster, crowded))

    def check(what: str, problems: Callable[[], list[str] | None]) -> bool:
        try:
            return report.check_none(what, problems() or [])
        except (Refused, TimedOut) as error:
            return report.check(what, False, str(error))

    def check_all(when: str) -> None:
        check(f"{when}: share consumers get their jobs", share_consumers.work)
        for load in built:
            check(f"{when}: {load.title}", load.problems)
        memory = (f"{it.name} {it.status('RssAnon') // 1024} MiB" for it in cluster.nodes.values() if it.alive)
        report.note(f"{when}: memory", ", ".join(memory))

    with ExitStack() as ends:
        share_consumers = ends.enter_context(closing(ShareConsumers(cluster)))
        check("at first: share consumers get their jobs", share_consumers.work)
        built = [load for load in loads if check(f"built: {load.title}", ends.enter_context(closing(load)).build)]
        check_all("all at once")
        cluster.wait_no_problems("under all loads", 120)
        cluster.nodes[victim].kill()
        check_all(f"without node {victim}")
        check("each HTTP worker does one job", workers.feed)
        cluster.nodes[victim].start()
        cluster.wait_no_problems(f"after the return of node {victim}", 300)
    check("the ACLs decide who may write", acls.enforce)
