"""A broker that cannot reach the leading manager keeps leading, and the status says so."""

import json

from cluster import NOT_YET
from stage import binary, run
from switchboard import Switchboard
from system.harness.commands import WITHIN
from system.harness.status import broker_of, find_problem, problem_kinds
from until import until


def test_a_cut_off_broker_leaves_no_partition_without_a_leader(stage):
    cluster = Switchboard(stage).start().wait_ready()
    cluster.create_topic("orders", 6)
    cluster.wait_led("orders", 6)
    manager = cluster.leading_manager()
    broker = manager % 100 % 3 + 1

    def status_of_cut():
        words = ["status", "--json", "--http", cluster.http(manager)]
        status = json.loads(run([binary("manager"), *words]).stdout)
        return find_problem(status, f"broker {broker} ", "although other brokers reach it") and status

    cluster.cut((broker, manager))
    status = until("the status explains the cut", status_of_cut, WITHIN, every=0.5, ignoring=NOT_YET)

    assert problem_kinds(status) == {"broker-down"}
    assert broker_of(status, broker)["leads"] == 2
    cluster.close()
