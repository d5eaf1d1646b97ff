"""`flotilla cluster replace` takes no majority away, unless it is forced."""

import shutil
from functools import partial

from stage import CommandFailed
from system.harness.commands import WITHIN
from system.harness.node import latest_log
from until import until


def swap(member, *roles):
    """Restarts the node with new disks for these roles, and keeps the old disks."""
    member.process.kill()
    for role in roles:
        (member.data / role).rename(member.data.with_name(f"old-{role}"))
    member.launch()


def swap_back(member, role):
    member.process.kill()
    shutil.rmtree(member.data / role)
    member.data.with_name(f"old-{role}").rename(member.data / role)
    member.launch()


def swap_broker(member):
    swap(member, "broker")
    until("the new disk waits", lambda: "waiting for an operator" in latest_log(member.process), WITHIN)


def replace(nodes, node):
    what = f"the disk of node {node} is replaced"
    until(what, partial(nodes.run, "cluster", "replace", node), WITHIN, every=0.5, ignoring=CommandFailed)


def refusal(nodes, node, reason):
    """Repeats the command until it gives this reason. Every attempt must fail."""

    def attempt():
        done = nodes.run("cluster", "replace", node, check=False)
        assert done.returncode == 1, done.stdout
        return reason in done.stderr and done.stderr

    return until(f"the command says: {reason}", attempt, WITHIN, every=0.5)


def start_with_record(start_nodes, replicas=3):
    nodes = start_nodes(3, restore_after=600)
    nodes.run("topic", "create", "orders", "-p", 3, "--replicas", replicas)
    nodes.run("produce", "orders", "first", "-p", 0)
    nodes.wait_healthy()
    return nodes


def records(nodes):
    return nodes.run("consume", "orders", "--from-beginning").stdout.split()


def test_a_second_disk_is_refused_until_the_first_is_in_sync(start_nodes):
    nodes = start_with_record(start_nodes)
    nodes.run("cluster", "config", "set", "replica.copy.rate=0")
    swap_broker(nodes[3])
    replace(nodes, 3)

    swap_broker(nodes[2])
    assert "3 partitions would have no majority" in refusal(nodes, 2, "for example orders/")

    described = nodes.json("topic", "describe", "orders", "-b", nodes[1].bootstrap)["partitions"]
    assert {(it["leader"], *it["in-sync"], 1 in it["unknown"]) for it in described} == {(None, True)}
    assert [it["in_sync"] for it in nodes[1].get("/topics/orders")["partitions"]] == [[]] * 3

    swap_back(nodes[2], "broker")
    nodes.run("cluster", "config", "reset", "replica.copy.rate")
    nodes.wait_healthy()
    swap_broker(nodes[2])
    replace(nodes, 2)
    nodes.wait_healthy()
    assert records(nodes) == ["first"]


def test_two_lost_disks_are_replaced_after_a_recovery(start_nodes):
    nodes = start_with_record(start_nodes)
    nodes.run("cluster", "config", "set", "replica.copy.rate=0")
    for node in (2, 3):
        swap_broker(nodes[node])
    for node in (2, 3):
        refusal(nodes, node, "flotilla log recover")

    nodes[1].stop()
    nodes.run("log", "recover", nodes[1].data, "--lost", "2,3", "--yes")
    nodes[1].start()
    for node in (2, 3):
        replace(nodes, node)

    nodes.run("cluster", "config", "reset", "replica.copy.rate")
    nodes.wait_healthy()
    assert records(nodes) == ["first"]


def test_an_only_replica_is_given_up_only_by_force(start_nodes):
    nodes = start_with_record(start_nodes, replicas=1)
    swap_broker(nodes[2])

    refusal(nodes, 2, "1 partition would have no majority")
    assert "now uses the new disk" in nodes.run("cluster", "replace", 2, "--force").stdout


def test_no_manager_is_replaced_without_a_majority_of_the_managers(start_nodes):
    nodes = start_with_record(start_nodes)
    for node in (2, 3):
        swap(nodes[node], "manager")

    for manager in (102, 103):
        assert nodes.run("cluster", "replace", manager, "--force", check=False).returncode == 1

    swap_back(nodes[2], "manager")
    replace(nodes, 103)
    nodes.wait_healthy()
    assert records(nodes) == ["first"]
