"""`flotilla queue work`, while the leader of its partition is killed."""

from job_queue.queue import WITHIN, Queue, same, soon, values
from stage import binary
from until import until

JOBS = 120
# It notes each job, and fails for the poisoned one.
COMMAND = ["sh", "-c", 'read -r job; echo "$job" >> "$0"; [ "$job" != poison ]']


def play(stage, report, cluster):
    done = stage.dir / "done.txt"
    done.touch()
    failed = Queue(cluster, "failed").create(**{"errors.deadletterqueue.group.enable": True})
    queue = Queue(cluster, "jobs", "jobs").create()
    queue.register(lock_ms=60_000, dead_letter_topic=failed.topic)
    queue.add(["accepted", "held"])
    accepted, held = queue.lease(2)
    queue.ack(accept=[accepted])
    jobs = [f"job {number}" for number in range(JOBS)]
    queue.add([*jobs[: JOBS // 2], "poison"])

    leader = cluster.wait_led(queue.topic, 1)[0]
    work = [binary("flotilla"), "queue", "work", "jobs", "--bootstrap", cluster.bootstrap, "--", *COMMAND, done]
    for number in range(4):
        stage.process(f"worker-{number}", work).start()

    def worked():
        return done.read_text().splitlines()

    until("the workers have begun", lambda: len(worked()) >= 10, WITHIN, every=0.01)
    cluster.brokers[leader].kill()
    # The leader stores a lock within a second, which may not have passed. test_running_jobs.py waits for that.
    released = queue.ack(release=[held])
    report.check("a lock is kept or reported as lost", released in ((200, ["done"]), (409, ["lost"])), released)
    same(report, "an accept outlives its leader", queue.ack(accept=[accepted]), (200, ["done"]))
    queue.add(jobs[JOBS // 2 :])
    soon(report, "four workers on one partition do every job", lambda: {*jobs, "held"} - {*worked()}, set())
    soon(report, "the job that always fails is a dead letter", lambda: {*values(failed.messages())}, {"poison"})
    soon(report, "nothing is left", queue.records, {"archived": 1, "dead_lettered": 1})
    report.check("the accepted job was not delivered again", "accepted" not in worked())

    for manager in cluster.managers.values():
        manager.kill()
    same(report, "a worker that starts without the managers can register again", queue.register()[0], 201)
