"""Celery, on one node, behind a load balancer, and with TLS."""

import base64
import json
import os
import shutil

import pytest

from stage import run
from system.security.https import require_logins
from system.sqs.clients import client, counts
from system.sqs.signing import create_key
from until import until

from . import guide
from .application import (
    ATTEMPTS,
    DELAY,
    SOURCES,
    WITHIN,
    Application,
    create_queues,
    installed,
    run_each_kind_of_job,
    wait_empty,
)
from .balancer import start_balancer

with_each_version = pytest.mark.parametrize("version", ["celery-5.7", "celery-5.6"])
LOGIN = "Log in with an access key"
# A task that was locked for a receive on a dying broker waits for this timeout.
SHORTER_TIMEOUT = "broker_transport_options['visibility_timeout'] = 20\n"


def celery(stage, version, address, further_settings="", env=None):
    (stage.dir / "celeryconfig.py").write_text(guide.settings("Celery", "python", address) + further_settings)
    return Application(stage, [installed(version) / "bin/python", SOURCES / "python/celery_jobs.py"], env)


def test_celery_creates_its_queue_and_runs_tasks(stage, node, sqs):
    application = celery(stage, "celery-5.7", node.address("http"))
    application.start_worker()

    application.send("delayed", "resent", "plain")
    application.wait_finished("delayed", "resent", "plain")
    wait_empty(sqs, "celery")

    assert application.count("started") == {"delayed": 1, "resent": 2, "plain": 1}
    assert application.waited("delayed") >= DELAY


def create_the_queue(node, lock="30m"):
    """Runs the guide's command."""
    node.run(*guide.replaced(guide.block("Celery", "sh"), {"30m": lock}).split()[1:])


@pytest.mark.long
@with_each_version
def test_a_task_that_raises_becomes_a_failed_job(stage, node, sqs, version):
    create_the_queue(node, lock="2s")
    readable = "broker_transport_options['sqs_base64_encoding'] = False"
    application = celery(stage, version, node.address("http"), readable)
    application.start_worker()

    application.send("raising")
    [failed] = until("the task fails", lambda: node.json("queue", "jobs", "celery", "--state=failed")["jobs"], WITHIN)
    assert application.count("started") == {"raising": ATTEMPTS}
    assert "['raising']" in node.run("queue", "show", "celery", failed["id"]).stdout

    (stage.dir / "repaired").touch()
    node.run("queue", "redrive", "celery")
    application.wait_finished("raising")
    wait_empty(sqs, "celery")


@pytest.mark.long
@with_each_version
def test_a_worker_survives_the_stop_and_the_kill_of_its_broker(stage, node, version):
    create_the_queue(node)
    application = celery(stage, version, node.address("http"))
    application.start_worker()

    for job, stop in [("first", node.stop), ("second", node.process.kill)]:
        application.send(job)
        application.wait_finished(job)
        stop()
        node.start()

    application.send("third")
    application.wait_finished("third")


@pytest.mark.long
@with_each_version
def test_each_kind_of_job(stage, node, sqs, version):
    """Retries must follow the backoff policy, and not the queue's timeout of 30 minutes."""
    create_queues(sqs, timeout=1800)
    queue = {
        "url": sqs.get_queue_url(QueueName="jobs")["QueueUrl"],
        "backoff_tasks": ["perform"],
        "backoff_policy": dict.fromkeys(range(1, ATTEMPTS + 1), 1),
    }
    settings = f"task_default_queue = 'jobs'\nbroker_transport_options['predefined_queues'] = {{'jobs': {queue}}}\n"
    application = celery(stage, version, node.address("http"), settings)

    application.start_worker()
    letter = run_each_kind_of_job(application, sqs)

    assert json.loads(base64.b64decode(letter))["headers"]["argsrepr"] == "['doomed']"


@pytest.mark.long
@with_each_version
def test_a_stopping_worker_returns_its_waiting_task(stage, node, sqs, version):
    application = celery(stage, version, node.address("http"))
    worker = application.start_worker()
    application.send("postponed")
    until("the worker holds the task", lambda: "] received" in worker.log_since(), WITHIN)

    worker.child.terminate()
    assert worker.child.wait(WITHIN) == 0

    url = sqs.get_queue_url(QueueName="celery")["QueueUrl"]
    until("the task is available long before its timeout", lambda: counts(sqs, url) == (1, 0, 0), WITHIN, every=0.2)


@pytest.mark.long
@pytest.mark.timeout(900)
@with_each_version
def test_no_task_is_lost_in_a_rolling_restart_or_with_a_killed_leader(stage, nodes, version):
    address = start_balancer(nodes)
    application = celery(stage, version, address, SHORTER_TIMEOUT)
    application.start_worker()
    application.start_worker()
    sender = application.start("stream")

    def wait_for_progress():
        application.wait_finished(f"job-{len(application.times('sending')) + 10}")

    wait_for_progress()
    for node in nodes.running():
        nodes[node].restart()
        nodes.wait_healthy()
        wait_for_progress()

    # The second kill hits a broker that has taken the locks over from another.
    for _ in range(2):
        [partition] = nodes.json("topic", "describe", "celery")["partitions"]
        nodes[partition["leader"]].process.kill()
        wait_for_progress()
        nodes.start(partition["leader"])
        nodes.wait_healthy()

    (stage.dir / "stop").touch()
    assert sender.child.wait(WITHIN) == 0
    sent = application.count("sending")
    application.wait_finished(*sent)
    wait_empty(client(f"http://{address}"), "celery")
    print(f"{len(sent)} tasks, {application.count('started').total() - len(sent)} repeated runs")


@pytest.mark.long
@pytest.mark.timeout(900)
@with_each_version
def test_idle_workers_survive_the_end_of_the_broker_that_they_poll(stage, nodes, version):
    application = celery(stage, version, start_balancer(nodes), SHORTER_TIMEOUT)
    # The load balancer spreads the long polls, so some of these stops and kills interrupt one.
    for _ in range(3):
        application.start_worker()
    until("the workers are ready", lambda: all(" ready." in each.log_since() for each in application.workers), WITHIN)

    for node in nodes.running():
        nodes[node].process.kill()
        nodes.start(node)
        nodes.wait_healthy()
    for node in nodes.running():
        nodes[node].restart()
        nodes.wait_healthy()

    application.send("plain")
    application.wait_finished("plain")


def with_own_botocore(stage, version):
    """Variables for a Python whose botocore has a bundle of CAs that the test may change."""
    [original] = installed(version).glob("lib/*/site-packages/botocore")
    copy = stage.dir / "packages/botocore"
    copy.mkdir(parents=True)
    for entry in original.iterdir():
        if entry.name == "cacert.pem":
            shutil.copy(entry, copy)
        else:
            (copy / entry.name).symlink_to(entry)

    return {"PYTHONPATH": str(copy.parent), "PATH": f"{installed(version)}/bin:{os.environ['PATH']}"}


def start_tls_balancer(nodes):
    nodes.run("certs", "node", 9, "--dir", nodes.certs)
    pair = "".join((nodes.certs / f"node-9.{kind}").read_text() for kind in ("pem", "key"))
    (nodes.stage.dir / "balancer.pem").write_text(pair)

    lines = guide.block(LOGIN, "haproxy").splitlines()
    return start_balancer(nodes, {line.partition(" ssl ")[0]: line for line in lines})


@pytest.mark.long
@pytest.mark.parametrize(("version", "count"), [("celery-5.7", 1), ("celery-5.7", 3), ("celery-5.6", 3)])
def test_tls_with_an_access_key(stage, start_nodes, monkeypatch, version, count):
    monkeypatch.delenv("REQUESTS_CA_BUNDLE", raising=False)
    nodes = start_nodes(count, with_tls=True)
    key = create_key(nodes, "shop")
    nodes.run(*guide.block(LOGIN, "sh").splitlines()[-1].split()[1:])
    require_logins(nodes)
    authority = shutil.copy(nodes.certs / "ca.pem", stage.dir)
    address = start_tls_balancer(nodes) if count > 1 else nodes[1].address("http")

    env = {"AWS_ACCESS_KEY_ID": key[0], "AWS_SECRET_ACCESS_KEY": key[1], **with_own_botocore(stage, version)}
    run(["env", "-C", stage.dir, "sh", "-c", guide.block(LOGIN, "bash")], env=env, check=True)
    application = celery(stage, version, address, guide.settings(LOGIN, "python", address), env)
    application.start_worker()

    application.send("resent", "plain")
    application.wait_finished("resent", "plain")
    wait_empty(client(f"https://{address}", key, authority), "celery")
