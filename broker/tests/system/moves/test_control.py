"""An operator watches, pauses and cancels moves. The pause makes each move last as long as the test needs."""

from confluent_kafka.admin import AdminClient

from stage import http_get
from system.harness.commands import WITHIN
from system.harness.status import broker_of, find_notice, is_emptied, is_moving, problem_kinds
from system.harness.volumes import MIB
from system.storage.records import create_topic
from until import until

PARTITIONS = 4


def paused_topic(nodes):
    partitions = create_topic(nodes, "orders", PARTITIONS, 3)
    for partition in partitions:
        partition.grow_to(MIB)
    nodes.wait_healthy()
    nodes.run("cluster", "config", "set", "replica.copy.rate=0")
    return partitions


def wait_copying(nodes, count):
    def is_copying(status):
        progress = status["move_progress"]
        return progress and progress["partitions"] == count and progress["remaining_bytes"] >= count * MIB

    return nodes.wait_status(f"{count} partitions are being copied", is_copying)


def test_a_drain_is_a_notice_with_progress_and_the_old_replicas_count(start_nodes):
    nodes = start_nodes(4)
    partitions = paused_topic(nodes)
    nodes.wait_notice("all copies are paused")
    drain = nodes.spawn("drain", "cluster", "drain", 4)
    until("the drain says why it waits", lambda: "replica.copy.rate is 0" in drain.log_since(), WITHIN)

    wait_copying(nodes, 3)
    status = nodes.wait_status("broker 4 leads nothing", lambda it: not (broker_of(it, 4)["leads"] or it["problems"]))
    assert find_notice(status, "3 partitions are moving: 3.", "MB left, paused")
    assert [broker["may_stop"] for broker in status["brokers"]] == [True, True, True, False]
    assert "MB left, paused" in nodes.run("cluster", "rebalance", "--dry-run").stdout
    assert [http_get(f"{nodes[node].url()}/readyz", WITHIN)[0] for node in nodes.running()] == [200] * 4

    metrics = http_get(f"{nodes[status['leader'] - 100].url('manager-http')}/metrics", WITHIN)[1]
    assert "flotilla_cluster_partitions_without_all_copies 0\n" in metrics
    assert "flotilla_cluster_move_remaining_bytes 31" in metrics
    assert "flotilla_cluster_copies_paused 1\n" in metrics

    for node in nodes.running():
        admin = AdminClient({"bootstrap.servers": nodes[node].bootstrap})
        described = admin.list_topics("orders", WITHIN).topics["orders"].partitions.values()
        assert sorted((len(it.replicas), len(it.isrs), 4 in it.isrs) for it in described) == [
            (3, 3, False),
            *[(4, 3, True)] * 3,
        ]

    nodes.run("cluster", "config", "set", "replica.copy.rate=200kB/s")
    nodes.wait_notice("partition", "moving", "/s, about ")
    nodes.run("cluster", "config", "set", "replica.copy.rate=Auto")
    until("the drain ends", lambda: not drain.alive, WITHIN)
    assert drain.child.returncode == 0
    nodes.wait_status("the notice ends", lambda status: is_emptied(status, 4))
    assert "(previously broker 4): broker 4 is draining" in nodes.run("cluster", "events").stdout

    nodes[4].stop()
    assert [partition.missing() for partition in partitions] == [[]] * PARTITIONS


def test_an_undone_drain_and_a_returning_broker_cancel_their_copies(start_nodes):
    nodes = start_nodes(4)
    partitions = paused_topic(nodes)
    original = nodes.replicas("orders")

    drain = nodes.spawn("drain", "cluster", "drain", 4)
    wait_copying(nodes, 3)
    nodes.run("cluster", "drain", 4, "--undo")
    until("the waiting command ends", lambda: not drain.alive, WITHIN)
    assert drain.child.returncode == 1
    assert "the drain of broker 4 was cancelled" in drain.log_since()
    nodes.wait_healthy()
    assert nodes.replicas("orders") == original

    nodes.brokers[4].kill()
    wait_copying(nodes, 3)
    nodes.wait_status("the only problem is the broker", lambda status: problem_kinds(status) == {"broker-down"})
    for partition in partitions:
        partition.write(b"while broker 4 is lost")
    nodes[4].start()
    nodes.wait_healthy()

    assert nodes.replicas("orders") == original
    assert "is cancelled" in nodes.run("cluster", "events").stdout
    assert [partition.missing() for partition in partitions] == [[]] * PARTITIONS


def test_a_paused_move_survives_a_restart_of_all_nodes(start_nodes):
    nodes = start_nodes(3, restore_after=300)
    partitions = paused_topic(nodes)
    nodes.add()
    wait_copying(nodes, 3)

    for process in nodes.brokers.values():
        process.kill()
    nodes.start(1, 2, 3, 4)
    wait_copying(nodes, 3)
    nodes.wait_status("the move is no problem", lambda status: is_moving(status) and not status["problems"])

    nodes.run("cluster", "config", "reset", "replica.copy.rate")
    assert broker_of(nodes.wait_healthy(), 4)["partitions"] == 3
    assert [partition.missing() for partition in partitions] == [[]] * PARTITIONS


def test_invalid_rates_and_demotions_are_refused(start_node):
    node = start_node()
    for words, error in (
        (("config", "set", "replica.copy.rate=-1"), "auto, or bytes per second"),
        (("config", "set", "replica.copy.rate=fast"), "replica.copy.rate"),
        (("demote", 1, "--for", "8d"), "1 second to 7 days"),
        (("demote", 9), "broker 9 is not registered"),
    ):
        done = node.run("cluster", *words, "--token-file", node.data / "manager/admin-token", check=False)
        assert done.returncode != 0
        assert error in done.stderr


def test_a_queue_keeps_its_replication_factor_during_a_move(start_nodes):
    nodes = start_nodes(4)
    create = ("queue", "create", "mail", "--replicas", 3)
    nodes.run(*create)
    nodes.run("cluster", "config", "set", "replica.copy.rate=0")

    nodes.run("cluster", "drain", min(nodes.replicas("mail")[0]), "--no-wait")
    until("the queue is moving", lambda: len(nodes.replicas("mail")[0]) == 4, WITHIN)

    assert not nodes.json(*create)["created"]
