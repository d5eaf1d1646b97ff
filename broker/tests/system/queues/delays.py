"""Backoff, delays, dropped jobs and `consume --share`. A job may be late here, but never early."""

import json
import time

from job_queue.queue import WITHIN, Queue, same, soon, values
from node_metrics import Metrics
from report import Report
from until import until

from .operators import Operator

DELAY = "share.delivery.delay.ms"
MINUTE_MS = 60_000


def play(report, cluster):
    operator = Operator(cluster)
    for part in (_backoff, _scheduled, _bound, _dropped, _deleted, _expired_lock, _consume):
        part(report, operator)


def _now_ms():
    return int(time.time() * 1000)


def _next(queue):
    return until("a job is due", lambda: queue.lease(10, wait_ms=20_000), WITHIN)


def _notices(operator):
    return operator.cluster.manager("status").stdout


def _backoff(report, operator):
    queue = Queue(operator.cluster, "retried").create()
    queue.register(backoff_ms=300, max_backoff_ms=500)
    queue.add(["job"])
    leased, waits = queue.lease(), []
    for remarks in ({}, {}, {"delay_ms": 900}):
        begun = _now_ms()
        queue.ack(remarks, release=leased)
        leased = _next(queue)
        waits.append(_now_ms() - begun)
    is_late_enough = all(wait >= least for wait, least in zip(waits, (300, 500, 900), strict=True))
    report.check("a released job waits for the backoff, or for its own delay", is_late_enough, f"{waits} ms")
    same(report, "each release counts as a delivery", leased[0]["deliveries"], 4)
    queue.ack({"delay_ms": MINUTE_MS}, release=leased)
    same(report, "a repeated release is lost", queue.ack({"delay_ms": 0}, release=leased), (409, ["lost"]))
    same(report, "the job counts as delayed", (queue.lease(), queue.records()), ([], {"delayed": 1, "retried": 1}))


def _scheduled(report, operator):
    plain = Queue(operator.cluster, "undelayed").create()
    stamped = Queue(operator.cluster, "stamped").create(**{DELAY: 0, "message.timestamp.type": "LogAppendTime"})
    queue = Queue(operator.cluster, "scheduled").create(**{DELAY: 0})
    for topic, delay_ms, config in ((plain, 1, DELAY), (stamped, 1, "timestamp.type"), (queue, 2**62, "after.max.ms")):
        status, answer = topic.post("job", f"delay_ms={delay_ms}")
        report.check(f"a refused delay names {config}", status == 400 and config in answer["error"], answer)

    soon_ms = _now_ms() + 10 * MINUTE_MS
    for unit, timestamp in (("seconds", soon_ms // 1000), ("microseconds", soon_ms * 1000), ("a duration", 600_000)):
        status, answer = queue.post("job", f"timestamp_ms={timestamp}")
        report.check(f"a timestamp in {unit} is refused", status == 400 and f"like {unit}" in answer["error"], answer)
    same(report, "a topic without delays stores it", plain.post("old", f"timestamp_ms={soon_ms // 1000}")[0], 201)

    queue.register()
    begun = _now_ms()
    queue.post("far", f"delay_ms={30 * MINUTE_MS}")
    same(report, "a delayed job is counted without a worker", queue.records(), {"delayed": 1})
    (partition,) = operator.json("describe", queue.consumer)["partitions"]
    report.check("with its time", 0 <= partition["next-due-ms"] - begun - 30 * MINUTE_MS < MINUTE_MS, partition)
    queue.post("old", f"timestamp_ms={begun - 10 * MINUTE_MS}")
    report.check(
        "the oldest waiting job has an age", 10 <= queue.group()["partitions"][0]["oldest_waiting_ms"] / MINUTE_MS < 12
    )

    def gauges():
        delayed, age = (operator.metric(f"share_group_{it}") for it in ("delayed_records", "oldest_waiting_seconds"))
        return delayed.get(queue.consumer), age.get(queue.consumer, 0) >= 600

    soon(report, "the metrics have both", gauges, (1, True))
    leased = queue.lease(10)
    same(report, "a due job passes a delayed one", values(leased), ["old"])
    queue.ack(accept=leased)

    due = _now_ms() + 3000
    queue.post("near", f"timestamp_ms={due}")
    queue.records()
    leader = operator.cluster.brokers[operator.cluster.wait_led(queue.topic, 1)[0]]
    leader.kill()
    leader.start()
    operator.cluster.wait_ready()
    found = [(it["value"], it["deliveries"], _now_ms() >= due) for it in _next(queue)]
    same(report, "a new leader keeps the times", found, [("near", 1, True)])


def _bound(report, operator):
    queue = Queue(operator.cluster, "bounded").create(**{DELAY: 0})
    operator.json("alter", queue.consumer, "-c", "share.partition.max.delayed.records=2")
    queue.register()
    for minutes in (30, 31):
        queue.post("job", f"delay_ms={minutes * MINUTE_MS}")
    queue.add(["due"])
    leased = queue.lease(wait_ms=20_000)
    same(report, "at the bound, a due job still runs", [job["value"] for job in leased], ["due"])
    queue.ack(accept=leased)

    queue.post("job", f"delay_ms={32 * MINUTE_MS}")
    operator.run("produce", queue.topic, "late")
    same(report, "the group stops reading at the next job that is not due", queue.lease(), [])
    soon(report, "the due job behind it counts as waiting", queue.records, {"delayed": 3, "waiting": 1})
    soon(report, "and the status says so", lambda: "share.partition.max.delayed.records" in _notices(operator), True)
    queue.send("PATCH", f"/topics/{queue.topic}", configs={"retention.bytes": 0})
    notice = "retention.bytes or a trim deleted the records"
    soon(report, "retention ends the delays", lambda: notice in _notices(operator), True)


def _dropped(report, operator):
    queue = Queue(operator.cluster, "careless").create()
    queue.register()
    queue.add(["a", "b"])
    queue.ack(reject=queue.lease(2))
    notice = f"has dropped 2 records of share group '{queue.consumer}'"
    soon(report, "jobs without a dead letter are a notice", lambda: notice in _notices(operator), True)
    lines = (line for broker in operator.cluster.brokers.values() for line in broker.log_since().splitlines())
    report.check("and a log line", any("drop records of a share group" in it and queue.consumer in it for it in lines))


def _deleted(report: Report, operator: Operator) -> None:
    """No worker runs, and the group has never fetched."""
    queue = Queue(operator.cluster, "idle", "idle")
    status = queue.send("POST", "/queues", name="idle", expire_after_ms=30_000)[0]
    same(report, "one request creates a queue", status, 201)
    for _ in range(3):
        queue.post("old", f"timestamp_ms={_now_ms() - 25_000}")

    warning = "will soon delete 3 unfinished jobs of share group 'idle'"
    soon(report, "the status warns of jobs near their expiry", lambda: warning in _notices(operator), True)
    operator.run("topic", "trim", "idle", "--to", 2, "--yes")
    notice = "records of share group 'idle'"
    soon(report, "deleted jobs are a notice", lambda: notice in _notices(operator), True)
    soon(report, "and all are counted", lambda: f"has dropped 3 {notice}" in _notices(operator), True)


def _expired_lock(report: Report, operator: Operator) -> None:
    def expired() -> float:
        samples = Metrics(operator.cluster.queue_port.values(), headers={}).samples
        return float(sum(it.value for it in samples if it.name == "flotilla_share_expired_locks_total"))

    queue = Queue(operator.cluster, "slow", "slow")
    queue.send("POST", "/queues", name="slow", lock_ms=1000, backoff_ms=0)
    queue.add(["a", "b"])
    before = expired()
    same(report, "a queue limits a lease", values(queue.lease(10)), ["a"])
    soon(report, "an expired lock is counted", lambda: expired() - before, 1)


def _consume(report, operator):
    queue = Queue(operator.cluster, "printed", "printers").create(partitions=3)
    jobs = [f"job {number}" for number in range(7)]
    queue.add(jobs)
    printed = [
        operator.run("consume", queue.topic, "--share", queue.consumer, "-n", str(it), "--json") for it in (2, 5)
    ]
    found = [json.loads(line) for done in printed for line in done.stdout.splitlines()]
    same(
        report,
        "`consume --share` prints each job once",
        (values(found), [it.stderr for it in printed]),
        (jobs, ["", ""]),
    )
    same(report, "accepts it, and leaves the group", (queue.records(), queue.group()["members"]), ({}, []))
