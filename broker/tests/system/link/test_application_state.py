"""A promotion keeps the state of queues and pipelines, or warns of what is missing."""

import json
from functools import partial

import pytest
from confluent_kafka import Producer

import linked
from cluster import NOT_YET, Cluster
from linked import WITHIN, Link, create, flotilla
from stage import Stage, binary, run
from system.harness.node import Node
from until import until

pytestmark = pytest.mark.timeout(300)


@pytest.fixture
def source(start_node) -> Node:
    return start_node(name="source")


@pytest.fixture
def link(stage: Stage, start_node, source: Node) -> Link:
    destination = start_node()
    return Link(stage, source.bootstrap, destination.bootstrap)


def _warnings(link: Link, *words: str) -> str:
    done = link.command(*words, "--json")
    assert done.returncode == 0, done.stderr
    return "\n".join(json.loads(done.stdout)["warnings"])


def _await_output(bootstrap: str, text: str, *words: str) -> None:
    until(f"{words} shows {text}", lambda: text in flotilla(bootstrap, *words), WITHIN, every=0.5, ignoring=NOT_YET)


def _finish(bootstrap: str, *jobs: str) -> None:
    """Sends jobs, and checks that a worker receives exactly these jobs."""
    flotilla(bootstrap, "queue", "send", "mail", *jobs)
    assert flotilla(bootstrap, "consume", "mail", "--share", "mail", "--count", len(jobs)).split() == list(jobs)


def _fill_queue(bootstrap: str) -> None:
    flotilla(bootstrap, "queue", "create", "mail")
    flotilla(bootstrap, "queue", "send", "mail", "--delay", "7d", "reminder")
    flotilla(bootstrap, "queue", "send", "mail", "cancelled")
    flotilla(bootstrap, "queue", "cancel", "mail", "0:1")
    _finish(bootstrap, "first", "second")


def _check_queue(bootstrap: str) -> None:
    _finish(bootstrap, "last")
    assert "reminder" in flotilla(bootstrap, "queue", "jobs", "mail")
    assert "mail.dead" in flotilla(bootstrap, "queue", "describe", "mail")


def _inputs(link: Link) -> list[str]:
    return flotilla(link.here, "consume", "input", "--from-beginning").split()


def test_a_standby_follows_settled_jobs_configs_and_a_reset(link: Link, source: Node) -> None:
    _fill_queue(link.source)
    flotilla(link.source, "queue", "pause", "mail")
    link.start()
    assert "is paused" in _warnings(link, "verify")
    assert "second" not in flotilla(link.here, "queue", "jobs", "mail")

    # The scheduled job holds the start offset at 0, so this reset changes no offset.
    linked.start_share_group(link.source, "mail", "mail", 0)
    _await_output(link.here, "second", "queue", "jobs", "mail")
    flotilla(link.source, "queue", "resume", "mail")
    flotilla(link.source, "consume", "mail", "--share", "mail", "--count", 3)
    assert _warnings(link, "verify") == ""

    source.process.kill()
    warnings = _warnings(link, "promote", "--force")
    assert "share group" not in warnings
    assert "skip work" not in warnings
    _check_queue(link.here)


def test_a_worker_on_a_standby_runs_only_the_jobs_that_are_unfinished_at_the_promotion(
    stage: Stage, link: Link, source: Node
) -> None:
    _fill_queue(link.source)
    link.start()
    _warnings(link, "verify")
    argv = [binary("flotilla"), "queue", "work", "mail", "-b", link.here, "--", "sh", "-c", 'echo "ran $(cat)"']
    worker = stage.process("worker", argv).start()
    until("the worker says why it waits", lambda: "delivers no jobs" in worker.log_since(), WITHIN)

    flotilla(link.source, "queue", "send", "mail", "copied")
    _await_output(link.here, "copied", "queue", "jobs", "mail")
    flotilla(link.source, "consume", "mail", "--share", "mail", "--count", 1)
    flotilla(link.source, "queue", "send", "mail", "unfinished")
    _warnings(link, "verify")

    source.process.kill()
    _warnings(link, "promote", "--force")
    until("the worker continues", lambda: "ran unfinished" in worker.log_since(), WITHIN)
    assert [line for line in worker.log_since().splitlines() if line.startswith("ran ")] == ["ran unfinished"]


def test_the_workers_of_a_queue_can_move_before_the_promotion(link: Link) -> None:
    _fill_queue(link.source)
    link.start()
    _warnings(link, "verify")
    flotilla(link.here, "group", "alter", "mail", "--config", "share.delivery.before.promotion=true")

    flotilla(link.source, "queue", "send", "mail", "moved")
    assert _warnings(link, "verify") == ""
    assert flotilla(link.here, "consume", "mail", "--share", "mail", "--count", 1).split() == ["moved"]


def test_a_planned_promotion_copies_what_verify_finds_missing(link: Link) -> None:
    _fill_queue(link.source)
    flotilla(link.source, "queue", "send", "mail", "third")
    running = link.start()
    _warnings(link, "verify")
    running.kill()

    flotilla(link.source, "consume", "mail", "--share", "mail", "--count", 1)
    flotilla(link.source, "group", "alter", "mail", "--config", "share.delivery.count.limit=9")
    differences = json.loads(link.command("verify", "--json").stdout)["differences"]
    assert [it["accept"] for it in differences] == ["group:mail", "configs:mail"]

    assert _warnings(link, "promote") == ""
    _check_queue(link.here)


def test_deleted_input_waits_for_the_output(link: Link) -> None:
    for topic in ("input", "output"):
        create(link.source, topic, 1)
    flotilla(link.source, "produce", "input", "a", "b", "c")
    running = link.start()
    link.wait_same("input")

    stuck = linked.transact(link.source, "output", "o")
    flotilla(link.source, "topic", "trim", "input", "--to", 2, "--yes")
    flotilla(link.source, "produce", "input", "d")
    _await_output(link.here, "d", "consume", "input", "--from-beginning")
    assert _inputs(link) == ["a", "b", "c", "d"]

    stuck.commit_transaction(WITHIN)
    assert link.wait_same("input") == 2

    running.kill()
    flotilla(link.source, "topic", "trim", "input", "--to", 3, "--yes")
    linked.commit(link.source, "app", "input", 4)
    flotilla(link.here, "group", "reset-offsets", "app", "--topic", "input", "--to", 3)
    assert "group 'app' was at offset 3 of input/0" in _warnings(link, "promote")
    assert _inputs(link) == ["d"]


@pytest.mark.long
def test_the_status_reports_deletions_behind_a_stuck_topic(link: Link) -> None:
    for topic in ("input", "output"):
        create(link.source, topic, 1)
    flotilla(link.source, "produce", "input", "a")
    link.start()
    link.wait_same("input")

    settings = {"bootstrap.servers": link.source, "transactional.id": "stuck", "transaction.timeout.ms": 600_000}
    stuck = Producer(settings)
    stuck.init_transactions(WITHIN)
    stuck.begin_transaction()
    stuck.produce("output", "open")
    stuck.flush(WITHIN)
    flotilla(link.source, "topic", "trim", "input", "--to", "end", "--yes")
    until("the status names the partition", lambda: "until output/0" in link.command("status").stdout, WITHIN, every=2)


@pytest.mark.parametrize("is_finished", [False, True])
def test_a_forced_promotion_warns_of_an_unfinished_first_copy(link: Link, is_finished: bool) -> None:
    for topic in ("input", "output"):
        create(link.source, topic, 1)
    flotilla(link.source, "produce", "input", "a", "b")
    stuck = linked.transact(link.source, "output", "o")
    flotilla(link.source, "topic", "trim", "input", "--to", 1, "--yes")
    link.start()
    link.wait_same("input")

    def is_first_copy() -> bool:
        return "copy=first" in flotilla(link.here, "topic", "describe", "input", "--json")

    assert is_first_copy()
    if is_finished:
        stuck.commit_transaction(WITHIN)
        until("the first copy ends", lambda: not is_first_copy(), WITHIN, every=0.5)

    assert ("may skip work" in _warnings(link, "promote", "--force")) != is_finished


def test_a_forced_promotion_warns_of_separate_links(link: Link) -> None:
    for topic in ("input", "output"):
        create(link.source, topic, 1)
        Link(link.stage, link.source, link.here, "--topics", topic).start(topic)
        link.wait_same(topic)

    assert "different links may skip work" in _warnings(link, "promote", "--force", "--topics", "input")


def test_a_link_without_rights_on_group_configs_only_warns(stage: Stage, source: Node) -> None:
    _fill_queue(source.bootstrap)
    cluster = Cluster(stage, managers=(101,))
    certs = cluster.encrypt()
    cluster.start().wait_healthy(certs)
    secret = stage.dir / "password"
    secret.write_text("a long enough password")
    secured = partial(flotilla, cluster.bootstrap)
    adding = partial(secured, "user", "create", "link", "--new-password-file", secret, "--certs", certs)
    until("the user is created", adding, WITHIN, ignoring=NOT_YET)
    secured("user", "create", "root", "--new-password-file", secret, "--certs", certs)
    for operation, resource in (("all", "--topic"), ("read", "--group"), ("delete", "--group")):
        secured("acl", "allow", "link", operation, resource, "*", "--certs", certs)
    for words in (("superuser", "root"), ("access", "on")):
        run([binary("manager"), *words, "--certs", certs, "--http", cluster.http(101)], check=True)

    login = ("--certs", str(certs), "--user", "link", "--password-file", str(secret))
    link = Link(stage, source.bootstrap, cluster.bootstrap, *login)
    link.start()
    for command in (("verify",), ("run", "--dry-run"), ("promote", "--force")):
        warnings = _warnings(link, *command)
        assert "the configs of share group 'mail'" in warnings
        assert "may run again" not in warnings
