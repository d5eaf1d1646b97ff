"""Demoted, sick and cut-off brokers."""

import pytest

from clock import DAY, Clock
from system.harness.commands import WITHIN
from system.harness.slow_disk import restart_on_switchable_disk
from system.harness.status import broker_of, find_notice, is_emptied, is_healthy
from system.storage.records import create_topic


def test_maintenance_copies_nothing_until_the_demotion_ends(start_nodes):
    nodes = start_nodes(4, restore_after=2)
    partitions = create_topic(nodes, "orders", 8, 3)
    nodes.wait_healthy()
    original = nodes.replicas("orders")

    assert "broker 4 leads no partitions" in nodes.run("cluster", "demote", 4).stdout
    status = nodes.wait_notice("broker 4 is demoted for maintenance", "60 min")
    assert (broker_of(status, 4)["demoted"], broker_of(status, 4)["leads"]) == ("maintenance", 0)

    nodes[4].stop()
    nodes.wait_status("broker 4 would be lost", lambda status: (broker_of(status, 4)["away_seconds"] or 0) >= 6)
    for partition in partitions:
        partition.write(b"during the maintenance")
    assert nodes.replicas("orders") == original

    nodes[4].start()
    nodes.run("cluster", "demote", 4, "--undo")
    nodes.wait_status("broker 4 leads again", lambda status: broker_of(status, 4)["leads"] == 2 and is_healthy(status))
    assert nodes.replicas("orders") == original

    nodes.run("cluster", "demote", 4, "--for", "5s")
    nodes[4].stop()
    status = nodes.wait_status("the forgotten demotion ends", lambda status: is_emptied(status, 4))
    assert broker_of(status, 4)["demoted"] is None


def test_a_demoted_broker_leads_what_no_other_broker_can_lead(start_nodes):
    nodes = start_nodes(1)
    (partition,) = create_topic(nodes, "orders", 1, 1)
    partition.write(b"first")

    demoted = nodes.run("cluster", "demote", 1, check=False)

    assert demoted.returncode == 1
    assert "still leads 1 partition, because no other replica can lead" in demoted.stderr
    assert partition.write(b"second") == 1


@pytest.mark.needs("cc")
def test_a_broker_with_a_slow_disk_is_named_and_leads_nothing_until_the_disk_is_well(start_nodes):
    nodes = start_nodes(3, restore_after=300)
    partitions = create_topic(nodes, "orders", 3, 3)
    slow = restart_on_switchable_disk(nodes[3])

    def after_writes(holds):
        return lambda status: [partition.write(b"x") for partition in partitions] and holds(broker_of(status, 3))

    nodes.wait_status("broker 3 leads", after_writes(lambda broker: broker["leads"] == 1))
    slow.touch()
    status = nodes.wait_status("broker 3 is demoted", after_writes(lambda broker: broker["demoted"] == "slow-disk"))
    assert find_notice(status, "broker 3 has a slow disk")
    assert "ends by itself" in nodes.run("cluster", "demote", 3, "--undo", check=False).stderr

    slow.unlink()
    nodes.wait_status("broker 3 leads nothing", after_writes(lambda broker: broker["leads"] == 0))
    is_back = after_writes(lambda broker: broker["leads"] == 1 and not broker["demoted"])
    nodes.wait_status("broker 3 leads again", is_back, 2 * WITHIN)
    assert nodes.run("cluster", "events").stdout.count("broker 3 is no longer demoted") == 1


@pytest.mark.long
@pytest.mark.needs("cc")
def test_a_hanging_disk_is_named_and_its_replicas_are_replaced(start_nodes):
    nodes = start_nodes(4, restore_after=5)
    partitions = create_topic(nodes, "orders", 4, 3)
    hang = restart_on_switchable_disk(nodes[4], sync_ms=600_000)
    nodes.wait_healthy()

    hang.touch()
    # Every broker syncs a change of the metadata.
    nodes.run("cluster", "demote", 1, "--for", "1s", check=False)
    nodes.wait_status("broker 4 is demoted", lambda status: broker_of(status, 4)["demoted"] == "hanging-disk")
    nodes.wait_problem("broker 4 has a disk that hangs")

    nodes.wait_status("broker 4 is replaced", lambda status: broker_of(status, 4)["partitions"] == 0)
    assert [partition.write(b"x") for partition in partitions] == [0] * 4


def test_a_broker_whose_certificate_has_expired_hands_over(stage, start_nodes):
    nodes = start_nodes(4, with_tls=True, restore_after=300)
    partitions = create_topic(nodes, "orders", 4, 3)
    clock = Clock(stage)
    clock.rule(nodes.brokers[4])
    nodes[4].restart()
    nodes.wait_status("broker 4 leads", lambda status: broker_of(status, 4)["leads"] == 1)

    clock.move(20 * 365 * DAY)
    nodes.wait_status("broker 4 leads nothing", lambda status: broker_of(status, 4)["leads"] == 0)
    assert broker_of(nodes.status(), 4)["demoted"] == "expired-certificate"
    assert [partition.write(b"from a new client") for partition in partitions] == [0] * 4

    clock.move(-20 * 365 * DAY)
    nodes.wait_status("broker 4 leads again", lambda status: broker_of(status, 4)["leads"] == 1)
