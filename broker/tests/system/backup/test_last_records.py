"""A clean stop and the deletion of a topic complete the backup. No regular upload is due during these tests."""

import itertools
import json
import os
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from urllib.request import Request, urlopen

import pytest
from confluent_kafka import Producer

import linked
from recovery.bucket import WITHIN
from recovery.site import INCOMPLETE_BACKUP, Site
from stage import binary, run
from until import until

from .case import KEPT, Case

pytestmark = pytest.mark.timeout(600)

NEVER = "1h"
COMPLETING = "completing the backup"


def _work(site: Site) -> None:
    """Leaves records, an offset, a finished job and a config, none of which is in the bucket yet."""
    site.create("orders", KEPT, partitions=3)
    for partition in range(3):
        site.insist("produce", "orders", "--partition", partition, "first", "second")
    linked.commit(site.bootstrap, "billing", "orders", 1)

    site.insist("queue", "create", "mail", "--partitions", 1)
    site.insist("queue", "send", "mail", "done", "waiting")
    site.command("queue", "work", "mail", "--count", 1, "--", "true")
    site.command("topic", "alter", "orders", "--config", "max.message.bytes=12345")


def _check_restore(case: Case) -> Site:
    spare = case.spare()
    said = case.restore(spare)

    case.same("the restore has no warning", [it for it in said["warnings"] if "too few brokers" not in it], [])
    case.same("the records are restored", spare.values("orders"), ["first", "second"] * 3)
    case.same("so is the offset", spare.position("billing", "orders")[0], 1)
    case.check("and the config", "12345" in spare.command("topic", "describe", "orders"))

    ran = spare.command("queue", "work", "mail", "--count", 1, "--", "cat")
    case.check("the finished job does not run again", "waiting" in ran, ran)
    return spare


def _begin_transaction(site: Site) -> Producer:
    settings = {"transactional.id": "slow", "transaction.timeout.ms": 900_000, "log_level": 0}
    producer = Producer({"bootstrap.servers": site.bootstrap, **settings})
    producer.init_transactions(WITHIN)
    producer.begin_transaction()
    producer.produce("ledger", "booked")
    producer.flush(WITHIN)
    return producer


def _writers(case: Case) -> int:
    """How many brokers have written a state file."""
    names = (file.name.split("-") for file in case.bucket.files() if file.parent.name == "state")
    return len({fields[2] for fields in names if fields[1] == "broker"})


def _stop_at_once(site: Site) -> list[int]:
    for process in site.nodes.values():
        process.signal(signal.SIGTERM)
    return [process.child.wait(WITHIN) for process in site.nodes.values()]


@pytest.mark.parametrize(("size", "stop"), [(1, Site.stop), (3, Site.stop), (3, _stop_at_once)])
def test_stop_beside_a_producer(case: Case, size, stop) -> None:
    site = case.start(size=size, interval=NEVER)
    _work(site)
    site.create("ledger", KEPT)
    _begin_transaction(site).commit_transaction(WITHIN)
    site.create("stream", KEPT, partitions=3)
    acknowledged = []
    producer = Producer({"bootstrap.servers": site.bootstrap, "enable.idempotence": True, "log_level": 0})
    numbers = itertools.count()

    def note(error, message):
        if error is None:
            acknowledged.append(message.value().decode())

    def send_until(is_over):
        while not is_over():
            number = next(numbers)
            producer.produce("stream", str(number), partition=number % 3, on_delivery=note)
            producer.flush(0.01)

    send_until(lambda: len(acknowledged) > 30)
    with ThreadPoolExecutor() as threads:
        stopped = threads.submit(stop, site)
        send_until(stopped.done)
    producer.purge()
    producer.poll(0)

    case.same("all nodes exit with 0", stopped.result(), [0] * size)
    spare = _check_restore(case)
    case.same("the last transaction is restored", spare.values("ledger"), ["booked"])
    case.same("no acknowledged record is missing", set(acknowledged) - set(spare.values("stream")), set())


@pytest.mark.parametrize("lost_managers", [(), (102, 103)])
def test_stop_of_dev(case: Case, lost_managers) -> None:
    argv = [binary("flotilla"), "dev", "--ephemeral", "--bucket", case.bucket.url, "--backup-interval", NEVER]
    # An ephemeral cluster ends when nothing reads its output.
    with subprocess.Popen(argv, stdout=subprocess.PIPE, env={**os.environ, "TMPDIR": str(case.dir)}) as dev:
        addresses = json.loads(dev.stdout.readline())
        bootstrap = addresses["kafka"]
        run([binary("flotilla"), "produce", "orders", "paid", "--bootstrap", bootstrap], WITHIN, check=True)
        linked.commit(bootstrap, "billing", "orders", 0)
        until("the brokers have joined the bucket", lambda: _writers(case) == 3, WITHIN, every=0.2)
        for manager in lost_managers:
            urlopen(f"{addresses['control']}/v1/dev/nodes/{manager}/kill", b"", WITHIN).close()
        dev.terminate()
        case.same("the cluster exits with 0", dev.wait(WITHIN), 0)

    spare = case.spare()
    case.restore(spare)
    case.same("the record is restored", spare.values("orders"), ["paid"])
    case.same("so is the offset", spare.position("billing", "orders")[0], 0)


def test_rolling_restart_and_crash(case: Case) -> None:
    site = case.start(size=3, interval=NEVER)
    _work(site)
    for node in site.nodes:
        case.same("a node of a rolling restart exits with 0", site.stop(node), [0])
        case.check("and leaves the backup to the others", COMPLETING not in site.nodes[node].log_since())
        site.start()

    site.nodes[1].kill()
    site.nodes[2].kill()
    until("node 3 is alone", lambda: site.attempt("produce", "orders", "lost", "--timeout", "2s").returncode, WITHIN)
    case.same("without a majority, a stop fails", site.stop(3), [INCOMPLETE_BACKUP])
    case.check("and says why", "has lost its majority" in site.nodes[3].log_since())


def test_stop_that_cannot_complete(case: Case) -> None:
    site = case.start(interval=NEVER)
    _work(site)
    with case.bucket.unmounted():
        case.same("without the bucket, a stop fails", site.stop(), [INCOMPLETE_BACKUP])
    case.check("and says why", "not complete: broker 1 cannot use the bucket" in site.nodes[1].log_since())

    site.start().create("ledger", KEPT)
    producer = _begin_transaction(site)
    case.same("so does a stop within a transaction", site.stop(), [INCOMPLETE_BACKUP])
    case.check("which names the partition", "a transaction is open in ledger/0" in site.nodes[1].log_since())

    site.start()
    producer.commit_transaction(WITHIN)
    case.same("the next stop succeeds", site.stop(), [0])
    case.same("with the transaction", _check_restore(case).values("ledger"), ["booked"])


def test_deletions(case: Case) -> None:
    site = case.start(size=3, interval=NEVER)
    _work(site)
    site.create("notes", KEPT)
    site.produce("notes", "over HTTP")

    site.command("queue", "delete", "mail", "--yes")
    site.insist("produce", "orders", "--partition", 2, "last")
    site.command("topic", "delete", "orders", "--yes")
    with closing(urlopen(Request(f"http://{site.address(2, 'http')}/topics/notes", method="DELETE"), None, WITHIN)):
        site.kill()

    spare = case.spare()
    for topic in ("orders", "notes", "mail"):
        case.restore(spare, "--topic", topic)
    case.same("DeleteTopics uploads the records", spare.values("orders"), ["first", "second"] * 3 + ["last"])
    case.same("so does HTTP", spare.values("notes"), ["over HTTP"])
    ran = spare.command("queue", "work", "mail", "--count", 1, "--", "cat")
    case.check("a young queue also keeps its state", "waiting" in ran, ran)


def test_deletion_after_a_transaction(case: Case) -> None:
    """The state files describe the topic, but their cut is older than the transaction."""
    site = case.start(interval=NEVER)
    site.create("ledger", KEPT)
    site.produce("ledger", "opening")
    case.same("a stop writes the state files", site.stop(), [0])
    site.start()
    until("there is a recovery point", site.recovery_point_ms, WITHIN, every=0.3)

    _begin_transaction(site).commit_transaction(WITHIN)
    site.command("topic", "delete", "ledger", "--yes")
    case.restore(site, "--topic", "ledger")
    case.same("the transaction is restored", site.values("ledger"), ["opening", "booked"])


def test_deletions_without_the_bucket(case: Case) -> None:
    site = case.start(interval=NEVER)
    _work(site)
    site.create("empty")

    with case.bucket.unmounted():
        for words in (("topic", "delete", "orders"), ("queue", "delete", "mail")):
            refused = site.attempt(*words, "--yes")
            has_remedy = "remote.log.copy.disable=true" in refused.stderr
            case.check(f"`{' '.join(words)}` is refused", refused.returncode == 1 and has_remedy, refused)

        site.produce("orders", "still writable")
        ran = site.command("queue", "work", "mail", "--count", 1, "--", "cat")
        case.check("the queue has kept its state", "waiting" in ran, ran)

        site.command("topic", "delete", "empty", "--yes")
        site.command("topic", "alter", "orders", "--config", "remote.log.copy.disable=true")
        site.command("topic", "delete", "orders", "--yes")
        case.same("an empty topic and a topic without a backup are deleted", site.topics(), {"mail", "mail.dead"})
