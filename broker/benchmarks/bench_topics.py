"""What many topics cost one node: the CPU time for creating them, for changing a config, and while idle."""

import time
from collections.abc import Callable
from functools import partial

from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from bench_start import WITHIN, is_listening, spread, start_with_data
from paired.side import Servers
from stage import Stage, binary
from until import until

STEP = 1_000
TOPICS = 10_000
# Enough for several seconds, so that the figure includes what the node does once a second.
CHANGES = 2_000
SETTLING_SECONDS = 8


def _create(admin: AdminClient, first: int) -> None:
    topics = [NewTopic(f"topic-{number}", 1, 1) for number in range(first, first + STEP)]
    for result in admin.create_topics(topics, operation_timeout=WITHIN, request_timeout=WITHIN).values():
        result.result()


def _change_configs(admin: AdminClient) -> None:
    for number in range(CHANGES):
        entry = ConfigEntry("retention.ms", str(10**9 + number), incremental_operation=AlterConfigOpType.SET)
        topic = ConfigResource("topic", "topic-0", incremental_configs=[entry])
        admin.incremental_alter_configs([topic])[topic].result()


def _one_node(program: str, idle_seconds: float) -> dict[str, float]:
    with Stage("bench-topics") as stage:
        port = stage.port()
        node = start_with_data(program, stage, port)
        until("the node listens", lambda: is_listening(port), WITHIN)
        settings = {"bootstrap.servers": f"127.0.0.1:{port}", "socket.timeout.ms": WITHIN * 1_000, "log_level": 0}
        admin = AdminClient(settings)
        servers = Servers(node.name, stage)

        def cpu_of(work: Callable[[], None]) -> float:
            before = servers.cpu_seconds()
            work()
            return servers.cpu_seconds() - before

        def idle_percent() -> float:
            time.sleep(SETTLING_SECONDS)
            return 100 * cpu_of(partial(time.sleep, idle_seconds)) / idle_seconds

        def change_ms() -> float:
            return 1e3 * cpu_of(partial(_change_configs, admin)) / CHANGES

        figures = {"idle without topics, % of a core": idle_percent()}
        figures[f"creating the first {STEP:,} topics, s"] = cpu_of(partial(_create, admin, 0))
        figures[f"changing a config beside {STEP:,} topics, ms"] = change_ms()

        costs = [cpu_of(partial(_create, admin, first)) for first in range(STEP, TOPICS, STEP)]
        figures[f"creating the last {STEP:,} topics, s"] = costs[-1]
        figures[f"idle with {TOPICS:,} topics, % of a core"] = idle_percent()
        figures[f"changing a config beside {TOPICS:,} topics, ms"] = change_ms()
        return figures


def measure(rounds: int, idle_seconds: float, baseline: str | None) -> str:
    programs = {"Flotilla": binary("flotilla")} | ({"baseline": f"{baseline}/flotilla"} if baseline else {})
    results = [{name: _one_node(program, idle_seconds) for name, program in programs.items()} for _ in range(rounds)]

    rows = [f"| CPU | {' | '.join(programs)} |", "|---" * (1 + len(programs)) + "|"]
    for what in results[0]["Flotilla"]:
        cells = [spread(tuple(result[name][what] for result in results)) for name in programs]
        rows.append(f"| {what} | {' | '.join(cells)} |")
    return "\n".join(rows)
