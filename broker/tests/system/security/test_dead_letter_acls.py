"""A deny ACL on a queue's topic protects the copies of its failed jobs, and stops its deletion."""

from system.queues.http_queue import WITHIN, HttpQueue
from until import until


def test_a_deny_on_a_queue_covers_its_dead_letters_until_an_acl_names_them(start_node):
    node = start_node()
    node.run("queue", "create", "payroll", "--partitions=1")
    queue = HttpQueue([node], "payroll")
    queue.send({"value": "ann earns 5000"})
    assert queue.ack("reject", *queue.take("ann earns 5000")) == ["done"]

    queue.call("POST", "/consumers", {"topic": "payroll.dead", "consumer": "reader"})

    def status():
        return queue.call("GET", "/topics/payroll.dead/messages?consumer=reader")[0]

    assert status() == 200
    node.run("acl", "allow", "*", "read", "--topic", "*")
    node.run("acl", "deny", "*", "read", "--topic", "payroll")
    until("the dead letters are protected", lambda: status() == 403, WITHIN)

    node.run("acl", "allow", "ANONYMOUS", "read", "--topic", "payroll.dead")
    until("the exception applies", lambda: status() == 200, WITHIN)
    assert "ann earns 5000" in node.run("consume", "payroll.dead", "--from-beginning", "--count", 1).stdout


def test_a_refused_deletion_leaves_the_queue_whole(start_node):
    node = start_node()
    node.run("queue", "create", "payroll", "--partitions=1")
    queue = HttpQueue([node], "payroll")
    queue.send({"value": "finished"})
    queue.accept(*queue.take("finished"))
    queue.send({"value": "waiting"})

    for topic in ("payroll.dead", "payroll"):
        node.run("acl", "deny", "*", "delete", "--topic", topic)
        refused = node.run("queue", "delete", "payroll", "--yes", check=False)
        assert refused.returncode == 1
        assert f"not authorized to delete topic '{topic}'" in refused.stderr

    queue.take("waiting")
