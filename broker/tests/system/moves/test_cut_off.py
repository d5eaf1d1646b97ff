"""A broker that cannot reach the leading manager keeps leading, and the status says so."""

import json

from cluster import NOT_YET
from stage import binary, run
from switchboard import Switchboard
from system.harness.commands import WITHIN
from system.harness.status import broker_of, find_notice, find_problem, problem_kinds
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


def test_a_broker_may_not_stop_while_the_other_two_cannot_reach_each_other(stage):
    cluster = Switchboard(stage).start().wait_ready()
    cluster.create_topic("orders", 1)
    cluster.wait_led("orders", 1)

    def status():
        return json.loads(run([binary("manager"), "status", "--json", "--http", cluster.http(101)]).stdout)

    def preferred_leader():
        words = ["topic", "describe", "orders", "--json", "--bootstrap", cluster.bootstrap]
        (partition,) = json.loads(run([binary("flotilla"), *words]).stdout)["partitions"]
        return partition["leader"] == partition["replicas"][0] and partition["leader"]

    leader = until("the preferred leader leads", preferred_leader, WITHIN, every=0.5, ignoring=NOT_YET)
    one, other = sorted({1, 2, 3} - {leader})
    cluster.cut((one, other))

    def may_stop():
        seen = status()
        is_reported = find_notice(seen, f"brokers {one} and {other} cannot reach each other")
        return is_reported and {broker["id"] for broker in seen["brokers"] if broker["may_stop"]}

    assert until("the status names the connection", may_stop, WITHIN, every=0.5, ignoring=NOT_YET) == {one, other}
    cluster.close()
