"""The status and the metrics report a key that a failed job holds."""

import time

from system.queues.http_queue import HttpQueue


def test_a_held_key_is_a_problem_until_its_job_is_retried(start_node):
    node = start_node()
    node.run("queue", "create", "mail", "--ordered", "--lock=5m")
    node.run("group", "alter", "mail", "--config", "share.delivery.on.failure=hold")
    queue = HttpQueue([node], "mail")
    an_hour_ago_ms = int(time.time() * 1000) - 3_600_000
    queue.send(*({"key": "a", "value": value, "timestamp_ms": an_hour_ago_ms} for value in ("pay", "ship")))
    queue.ack("reject", *queue.take("pay"))

    problem = ("holds 1 key of share group 'mail'", "queue jobs 'mail' --state held", "queue retry", "queue discard")
    node.wait_problem(*problem)
    labels = '{group="mail",topic="mail"}'
    assert node.metric(f"flotilla_share_group_held_records{labels}") == 1
    assert node.metric(f"flotilla_share_group_oldest_blocked_seconds{labels}") >= 3600

    node.restart()
    node.wait_problem(*problem)

    node.run("queue", "retry", "mail", "0:0")
    queue.accept(*queue.take("pay"))
    queue.take("ship")
    node.wait_healthy()
