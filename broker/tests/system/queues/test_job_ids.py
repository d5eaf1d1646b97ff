"""A job with an id is stored once, and every job has an identity that a retry or a redrive keeps."""

import zlib
from concurrent.futures import ThreadPoolExecutor

from until import until

from .http_queue import WITHIN, HttpQueue

PRINT_IDENTITY = ("--count=1", "--", "sh", "-c", 'echo "$JOB_IDENTITY"')


def _post(queue: HttpQueue, job_id: str, value: bytes = b"job", query: str = ""):
    return queue.call("POST", f"/topics/{queue.name}/messages?{query}", value, {"Idempotency-Key": job_id})


def test_senders_at_all_brokers_store_one_job_through_a_kill_and_a_restart(start_nodes):
    nodes = start_nodes(3, restore_after=600)
    nodes.run("queue", "create", "mail", "--partitions=3")
    queue = HttpQueue(list(nodes.members.values()), "mail")

    with ThreadPoolExecutor(12) as senders:
        answers = list(senders.map(lambda _: _post(queue, "daily"), range(12)))
    (first,) = [answer for status, answer in answers if status == 201]
    repeat = (200, first | {"duplicate": True})
    assert not first["duplicate"] and answers.count(repeat) == 11

    leader = nodes.json("topic", "describe", "mail")["partitions"][first["partition"]]["leader"]
    nodes[leader].process.kill()
    assert _post(queue, '"daily"') == repeat

    for node in nodes.running():
        nodes[node].stop()
    nodes.start(1, 2, 3)
    sent = nodes.json("queue", "send", "mail", "--id=daily", "job")
    assert (sent["duplicate"], sent["records"], sent["ids"]) == (True, 0, [f"{first['partition']}:{first['offset']}"])
    queue.wait_counts(waiting=1)


def test_a_batch_stores_its_new_messages_in_order(start_node):
    node = start_node()
    node.run("queue", "create", "mail", "--max-fetch=0")
    node.run("topic", "alter", "mail", "--config=compression.type=zstd")
    queue = HttpQueue([node], "mail")
    queue.send({"id": "b", "value": "b"})

    results = queue.send(*({"id": name, "value": name} if name != "-" else {"value": "-"} for name in "aba-c"))
    assert [(result["offset"], result.get("duplicate")) for result in results] == [
        (1, False),
        (0, True),
        (1, True),
        (2, None),
        (3, False),
    ]

    many = [{"id": f"job-{number}", "value": ""} for number in range(1000)]
    assert [result["offset"] for result in queue.send(*many)] == list(range(4, 1004))
    assert [(result["offset"], result["duplicate"]) for result in queue.send(*many)] == [
        (offset, True) for offset in range(4, 1004)
    ]


def test_a_reused_or_invalid_id_is_refused_and_stores_nothing(start_node):
    node = start_node()
    node.run("queue", "create", "mail")
    queue = HttpQueue([node], "mail")
    assert not node.json("queue", "send", "mail", "--id=größe", "job")["duplicate"]

    for words, code, cause in (
        (("--id=größe", "other"), 1, "belongs to job 0:0"),
        (("--id=größe", "--key=k", "job"), 1, "belongs to job 0:0"),
        (("--id=new", "one", "two"), 1, "several jobs"),
        (("--id=new",), 1, "no job"),
        (("--id=", "job"), 2, "1 to 255 bytes"),
        ((f"--id={'x' * 256}", "job"), 2, "1 to 255 bytes"),
    ):
        refused = node.run("queue", "send", "mail", *words, check=False)
        assert refused.returncode == code and cause in refused.stderr, refused

    assert _post(queue, "größe".encode().decode("latin-1"), b"other")[0] == 409
    assert _post(queue, "")[0] == _post(queue, "new", query="partition=0&producer=1&sequence=0")[0] == 400
    for job_id, status in (("größe", 409), ("a\n", 400), (7, 400)):
        body = {"messages": [{"id": "new", "value": "job"}, {"id": job_id, "value": "other"}]}
        assert queue.call("POST", "/topics/mail/batch", body)[0] == status
    assert queue.counts()["waiting"] == 1


def test_ids_expire_and_a_shortened_window_is_reported(start_node):
    node = start_node()
    node.run("queue", "create", "mail")
    node.run("topic", "alter", "mail", "--config=job.id.max.count=2")
    queue = HttpQueue([node], "mail")
    assert [_post(queue, job_id)[0] for job_id in "abcca"] == [201, 201, 201, 200, 201]

    node.wait_notice("remembers the deduplication ids of topic 'mail' for only", "limit of 2 ids")
    assert node.metric("flotilla_job_ids") == 2 and 0 < node.metric("flotilla_job_id_window_seconds") < 86_400

    node.run("topic", "alter", "mail", "--config=job.id.window.ms=1000")
    until("an idle partition forgets its ids", lambda: node.metric("flotilla_job_ids") == 0, WITHIN, every=0.5)
    assert _post(queue, "a", b"another job")[0] == 201


def test_an_identity_outlasts_retries_and_redrives_but_not_its_queue(start_node):
    node = start_node()
    node.run("queue", "create", "mail", "--backoff=0", "--max-fetch=0")
    queue = HttpQueue([node], "mail")
    queue.send({"key": "k", "value": "unnamed"}, {"id": "invoice-17", "value": "named"})

    jobs = queue.take("unnamed", "named")
    identities = [f"mail:0:0:{jobs[0]['timestamp_ms']}:{zlib.crc32(b'kunnamed'):08x}", "invoice-17"]
    assert [job["identity"] for job in jobs] == identities
    queue.ack("release", *jobs)

    # The second redrive finds only the copies in the dead letters.
    for is_trimmed in (False, True):
        jobs = queue.take("unnamed", "named")
        assert [job["identity"] for job in jobs] == identities
        queue.ack("reject", *jobs)
        until(
            "the dead letters are written",
            lambda: len(node.json("queue", "jobs", "mail", "--state=failed")["jobs"]) == 2,
            WITHIN,
        )
        if is_trimmed:
            node.run("topic", "trim", "mail", "--to=end", "--yes")
        node.run("queue", "redrive", "mail")

    assert [node.run("queue", "work", "mail", *PRINT_IDENTITY).stdout.strip() for _ in identities] == identities

    node.run("queue", "delete", "mail", "--yes")
    node.run("queue", "create", "mail")
    node.run("queue", "send", "mail", "--key=k", "unnamed")
    assert node.run("queue", "work", "mail", *PRINT_IDENTITY).stdout.strip() not in identities
    assert not node.json("queue", "send", "mail", "--id=invoice-17", "named")["duplicate"]
