"""What leases and acknowledgements promise."""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Producer

from job_queue.queue import WITHIN, Queue, same, soon, values
from until import until


def play(report, cluster):
    _verdicts(report, cluster)
    _expiry(report, cluster)
    _spread(report, cluster)
    _batches(report, cluster)
    _large_jobs(report, cluster)
    _blocked_letters(report, cluster)
    _deletion(report, cluster)
    _refusals(report, cluster)


def _verdicts(report, cluster):
    letters = Queue(cluster, "letters").create(**{"errors.deadletterqueue.group.enable": True})
    queue = Queue(cluster, "verdicts").create()
    queue.add(["a", "b", "c", "d"])
    registered = queue.register(lock_ms=60_000, max_deliveries=2, dead_letter_topic=letters.topic)
    report.require("a shared consumer is registered", registered[0] == 201, str(registered))
    _, leased = queue.try_lease(3)
    a, b, c = leased["messages"]
    same(report, "it starts at the first message", [a["value"], a["deliveries"], leased["lock_ms"]], ["a", 1, 60_000])
    rest = queue.lease(10)
    same(report, "a locked message goes to no other worker", values(rest), ["d"])
    acked = queue.ack(accept=[a], release=[b], reject=[c], renew=rest)
    same(report, "one request accepts, releases, rejects and renews", acked, (200, ["done"] * 4))
    same(report, "a repeated accept succeeds", queue.ack(accept=[a]), (200, ["done"]))
    counts = {"waiting": 1, "locked": 1, "retried": 1, "archived": 1, "dead_lettered": 1}
    soon(report, "the group counts its records", queue.records, counts)
    again = queue.lease(10)
    same(report, "only the released one comes again", [(it["value"], it["deliveries"]) for it in again], [("b", 2)])
    same(report, "its old receipt is lost", queue.ack(accept=[b]), (409, ["lost"]))
    same(report, "a rejected message cannot be accepted", queue.ack(accept=[c]), (409, ["lost"]))
    same(report, "the new receipt still counts", queue.ack(release=again, accept=rest), (200, ["done"] * 2))
    soon(report, "rejected and exhausted ones are dead letters", lambda: {*values(letters.messages())}, {"b", "c"})
    same(report, "registering again keeps the position", (queue.register()[0], queue.lease(10)), (201, []))

    queue.add(["e", "f", "g"])
    e, f, g = queue.lease(3)
    queue.ack(release=[f])
    same(report, "a lost lock spares the others", queue.ack(accept=[e, f, g]), (409, ["done", "lost", "done"]))
    late = Queue(cluster, queue.topic, "late")
    late.register(start="latest")
    queue.add(["h"])
    same(report, "`latest` counts from the registration", values(late.lease(10)), ["h"])


def _expiry(report, cluster):
    queue = Queue(cluster, "expiry").create()
    queue.register(lock_ms=1000)
    queue.add(["slow"])
    first = queue.lease()
    (second,) = queue.lease(wait_ms=25_000)
    same(report, "an expired lock wakes a waiting worker", (second["value"], second["deliveries"]), ("slow", 2))
    same(report, "the first worker cannot renew it", queue.ack(renew=first), (409, ["lost"]))


def _spread(report, cluster):
    queue = Queue(cluster, "spread").create(partitions=6)
    queue.register(lock_ms=60_000)
    report.require("the topic has several leaders", len({*cluster.wait_led(queue.topic, 6).values()}) > 1)
    with ThreadPoolExecutor(12) as workers:
        waiting = [workers.submit(Queue(cluster, queue.topic).lease, 1, 25_000) for _ in range(12)]
        jobs = [f"job {number:02}" for number in range(12)]
        queue.add(jobs)
        leased = [message for worker in waiting for message in worker.result()]
    same(report, "twelve waiting workers get one job each", values(leased), jobs)
    same(report, "and nothing else was locked", {message["deliveries"] for message in leased}, {1})
    same(report, "one request accepts them all", queue.ack(accept=leased), (200, ["done"] * 12))

    for partition in range(6):
        queue.add(["backlog"] * 30, partition)
    taken = Counter(queue.lease()[0]["partition"] for _ in range(120))
    report.check("no partition starves behind the backlog of others", len(taken) == 6, str(taken))
    same(report, "a lease locks exactly what it returns", queue.records(), {"waiting": 60, "locked": 120})
    leased = len(queue.lease(45))
    same(report, "also over several leaders", queue.records(), {"waiting": 60 - leased, "locked": 120 + leased})
    report.check("and never more than `max`", 0 < leased <= 45, str(leased))


def _batches(report, cluster):
    queue = Queue(cluster, "batches").create()
    queue.register()
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "t", "compression.type": "zstd"})
    producer.init_transactions(WITHIN)
    for word, end in (("aborted", producer.abort_transaction), ("kept", producer.commit_transaction)):
        producer.begin_transaction()
        for number in range(5):
            producer.produce(queue.topic, f"{word} {number}" + " " * 200)
        producer.flush(WITHIN)
        end(WITHIN)
    producer.close()
    leased = []
    until("five jobs are leased", lambda: leased.extend(queue.lease(2, 1000)) or len(leased) >= 5, WITHIN)
    kept = [f"kept {number}" for number in range(5)]
    same(report, "parts of a compressed batch are leased, and no aborted job", [*map(str.strip, values(leased))], kept)


def _large_jobs(report, cluster):
    queue = Queue(cluster, "large").create()
    queue.register(max_deliveries=2, lock_ms=3_600_000)
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "compression.type": "zstd"})
    for _ in range(30):
        producer.produce(queue.topic, "x" * 900_000)
    producer.flush(WITHIN)
    producer.close()
    deliveries = [job["deliveries"] for _ in range(4) for job in queue.lease(30, 1000)]
    same(report, "jobs that do not fit into a lease lose no delivery", deliveries, [1] * 30)


def _blocked_letters(report, cluster):
    letters, queue = Queue(cluster, "blocked-letters").create(), Queue(cluster, "blocked").create()
    path = f"/groups/{queue.consumer}"
    configs = {"errors.deadletterqueue.topic.name": letters.topic, "errors.deadletterqueue.copy.record.enable": True}
    queue.send("PATCH", path, configs=configs)
    queue.register()
    queue.add(["bad"])
    queue.ack(reject=queue.lease())
    refused = [queue.send("POST", f"{path}/offsets", to="earliest"), queue.send("DELETE", path)]
    found = [(status, "dead-letter topic" in answer.get("error", "")) for status, answer in refused]
    same(report, "a group is neither reset nor deleted while a dead letter waits", found, [(409, True)] * 2)
    letters.send("PATCH", f"/topics/{letters.topic}", configs={"errors.deadletterqueue.group.enable": True})
    soon(report, "the letter arrives once its topic takes it", lambda: {*values(letters.messages())}, {"bad"})
    soon(report, "and then the group is deleted", lambda: queue.send("DELETE", path)[0], 200)


def _deletion(report, cluster):
    def work():
        worker = Queue(cluster, queue.topic)
        return any(worker.try_lease()[0] == 404 for _ in range(300))

    queue, ended = Queue(cluster, "deleted").create(partitions=6), []
    with ThreadPoolExecutor(12) as pool:
        for _ in range(5):
            queue.register()
            workers = [pool.submit(work) for _ in range(12)]
            queue.lease()
            queue.send("DELETE", f"/groups/{queue.consumer}")
            ended += [worker.result() for worker in workers]
    report.check("busy workers do not revive a deleted group", all(ended), f"{sum(ended)} of {len(ended)} got 404")


def _refusals(report, cluster):
    def refused(what, answer, status, why):
        report.check(f"{what} is refused", answer[0] == status and why in answer[1]["error"], str(answer))

    queue = Queue(cluster, "refusals").create()
    refused("a lease of an unknown consumer", queue.try_lease(), 404, "not registered")
    refused("a lock of 1 ms", queue.register(lock_ms=1), 400, "share.record.lock.duration.ms")
    refused("a topic that takes no dead letters", queue.register(dead_letter_topic="spread"), 409, "group.enable")
    same(report, "these have made no group", queue.send("GET", f"/groups/{queue.consumer}")[0], 404)
    queue.send("POST", "/consumers", topic=queue.topic, consumer="plain")
    refused("sharing a plain consumer", Queue(cluster, queue.topic, "plain").register(), 409, "not a share group")
    queue.register()
    plain = queue.send("POST", "/consumers", topic=queue.topic, consumer=queue.consumer)
    refused("a plain consumer with the name of a shared one", plain, 409, "another type")

    queue.add(["old"])
    old = queue.lease()
    queue.delete()
    queue.create().register()
    queue.add(["new"])
    new = queue.lease()
    same(report, "a receipt of a deleted topic is lost", queue.ack(accept=old, release=new), (409, ["lost", "done"]))
    same(report, "a shared consumer is deleted", queue.send("DELETE", f"/groups/{queue.consumer}")[0], 200)
