"""A cluster follows a single node of Flotilla, and takes over when that is gone for good."""

import json
import shutil
import warnings
from functools import partial
from pathlib import Path

import pytest
from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource

import compacted
import linked
from browser import Browser
from cluster import NOT_YET, Cluster
from linked import WITHIN, Link, create, flotilla
from report import Report
from stage import Process, Stage, binary, http_get, run
from system.storage import range_readers
from system.storage.range_readers import Range
from until import until

MARKER_KEY = "\0\0\0"


@pytest.mark.long
@pytest.mark.timeout(600)
def test_a_link_keeps_a_standby_that_can_be_promoted(stage, start_node, report):
    single = start_node(data=stage.dir / "data")
    node = single.process
    source = single.bootstrap
    cluster = Cluster(stage, over_http=True)
    for manager in cluster.managers.values():
        manager.argv.append("--console-data")
    cluster.start().wait_ready()
    here = cluster.bootstrap
    profiles = stage.dir / "profiles.toml"
    profiles.write_text(f'[main]\r\nbootstrap = "{source}"\r\n', encoding="utf-8-sig")
    link = Link(stage, source, here, "--acls")
    for topic in ("orders", "ledger", "lossy", "replaced", "taken"):
        create(source, topic, 3 if topic == "orders" else 1)
    create(here, "taken", 1)
    for codec in linked.CODECS:
        linked.write(source, "orders", 100, {"compression.type": codec})
    for topic in ("lossy", "replaced", "taken"):
        linked.write(source, topic, 10)
    linked.commit(source, "billing", "orders", 30)
    flotilla(source, "acl", "allow", "ann", "read", "--topic", "orders")
    preview = [binary("flotilla"), "link", "run", "--dry-run", "--from", "main", "--json", "--bootstrap", here]
    shown = json.loads(run(preview, env={"FLOTILLA_PROFILES": str(profiles)}, check=True).stdout)
    report.check("a dry run takes a profile, and names a topic that is in the way", "'taken'" in str(shown["warnings"]))

    links = [link.start(f"link-{number}") for number in (1, 2)]
    # An open transaction holds the offsets of all groups back, so it begins only after this one is copied.
    until("an offset is copied", lambda: linked.position(here, "billing", "orders") == (30, "note", None), WITHIN)
    teller = linked.transact(source, "ledger", "caco")
    report.check("two links copy records in all codecs", link.wait_same("orders") == 500)
    report.check("of transactions, only committed records arrive", link.wait_same("ledger") == 20)
    until("an ACL is copied", lambda: "ann" in flotilla(here, "acl", "list"), WITHIN, every=0.5)
    report.check("a topic that exists here gets nothing", flotilla(here, "consume", "taken", "--from-beginning") == "")
    _read_only(cluster, report)
    refused = Link(stage, source, here, "--topics", "ledger").command("promote")
    report.check("`promote` names an open transaction", "a transaction is open" in refused.stderr, refused.stderr)
    teller.commit_transaction(WITHIN)

    _markers(cluster, link, report)
    _promoted_queue(link, report)
    links[0].kill()
    cluster.brokers[1].kill()
    _changes(link, report)
    cluster.brokers[1].start()
    _losses(cluster, link, node, links[1], report)
    node.kill()
    before = linked.read(here, "orders")
    forced = link.command("promote", "--force")
    report.check("`promote --force` needs no source, and warns", forced.returncode == 0 and "may lack" in forced.stderr)
    report.check_none("producers can write at once", linked.write(here, "orders", 50))
    after = linked.read(here, "orders")
    report.check("all their records follow the copied ones", len(after) == len(before) + 50, f"{len(after)}")
    report.check("the link ends at SIGTERM", links[1].terminate(WITHIN) == 0)
    cluster.wait_no_problems("after the promotion")
    _secured(here, report)


def _markers(cluster: Cluster, link: Link, report: Report) -> None:
    """Each step ends in a marker that stands for an aborted transaction, and so does the topic."""
    create(link.source, "markers", 1)
    for outcomes in ("ca", "a", "ca"):
        linked.transact(link.source, "markers", outcomes)
        link.wait_same("markers")
    records = compacted.read(link.here, "markers")
    trailing = linked.read(link.source, "markers")[0][2][1] - records[-1].offset - 1
    report.require("a linked topic ends in an aborted transaction", (len(records), trailing) == (20, 12), str(trailing))
    starts = (0, records[9].offset + 1, records[9].offset + 5, records[10].offset - 1)
    ranges = [Range("markers", start, [it for it in records if it.offset >= start], trailing) for start in starts]
    readers = range_readers.installed(report)
    # These two cannot read a topic with transactions, not even at Kafka.
    readers.pop("rskafka", None)
    if kafka_go := readers.get("kafka-go"):
        readers["kafka-go"] = lambda *what: [line for line in kafka_go(*what) if MARKER_KEY not in line]
    for name, reader in readers.items():
        range_readers.check(report, name, partial(reader, cluster, ranges), ranges)


def _promoted_queue(link: Link, report: Report) -> None:
    create(link.source, "jobs", 1)
    flotilla(link.source, "produce", "jobs", *range(10))
    linked.start_share_group(link.source, "crew", "jobs", 6)
    link.wait_same("jobs")
    promoted = link.command("promote", "--topics", "jobs", "--groups", "crew")
    report.require("one topic is promoted", promoted.returncode == 0, promoted.stderr)
    jobs = flotilla(link.here, "consume", "jobs", "--share", "crew", "--count", 4).split()
    report.check("its share group goes on where it was", jobs == ["6", "7", "8", "9"], str(jobs))


def _secured(plain: str, report: Report) -> None:
    """Links in both directions between this cluster and one that wants TLS and a login."""
    with Stage("secured") as stage:
        cluster, secret = Cluster(stage, managers=(101,)), stage.dir / "password"
        certs = cluster.encrypt()
        cluster.start().wait_healthy(certs)
        secret.write_text("a long enough password")

        def secured(*words: object) -> str:
            return flotilla(cluster.bootstrap, *words, "--certs", certs, "--user", "root", "--password-file", secret)

        for user in ("root", "writer"):
            adding = ("user", "create", user, "--new-password-file", secret, "--certs", certs)
            until("a user is created", partial(flotilla, cluster.bootstrap, *adding), WITHIN, ignoring=NOT_YET)
        for words in (("superuser", "root"), ("access", "on")):
            run([binary("manager"), *words, "--certs", certs, "--http", cluster.http(101)], check=True)
        secured("topic", "create", "secrets", "--partitions", 1)
        secured("produce", "secrets", "text")
        profiles = stage.dir / "profiles.toml"
        keys = {"bootstrap": cluster.bootstrap, "certs": certs, "user": "root", "password-file": secret}
        profiles.write_text("[safe]\n" + "".join(f'{key} = "{value}"\n' for key, value in keys.items()))
        link = Link(stage, "safe", plain, "--allow-anonymous")
        running = stage.process("link", link.argv("run"), env={"FLOTILLA_PROFILES": str(profiles)}).start()
        consume = ("consume", "secrets", "--from-beginning")
        until("a profile gets in", lambda: flotilla(plain, *consume) == "text\n", WITHIN, every=0.5, ignoring=NOT_YET)
        running.kill()
        _logins(Link(stage, cluster.bootstrap, plain, "--allow-anonymous"), certs, secret, report)

        for operation in ("create", "write", "describe-configs", "alter-configs"):
            secured("acl", "allow", "writer", operation, "--topic", "orders")
        login = ("--certs", str(certs), "--user", "writer", "--password-file", str(secret))
        running = Link(stage, plain, cluster.bootstrap, "--topics", "orders", *login).start("writer")
        until(
            "a link that may not delete is refused",
            lambda: "Warning: a request to the destination cluster failed" in running.log_since(),
            WITHIN,
        )
        report.check("a step needs the right to delete", secured("consume", "orders", "--from-beginning") == "")
        secured("acl", "allow", "writer", "delete", "--topic", "orders")
        until("with it, records arrive", lambda: secured("consume", "orders", "--from-beginning"), WITHIN, every=0.5)


def _logins(link: Link, certs: Path, secret: Path, report: Report) -> None:
    run([binary("manager"), "certs", "client", "root", "--dir", certs], check=True)
    password = ("--from-user", "root", "--from-password-file", secret)
    certificate = ("--from-cert", certs / "client-root.pem", "--from-key", certs / "client-root.key")
    roots = {"SSL_CERT_FILE": str(certs / "ca.pem")}
    for name, flags, env, gets_in in (
        ("PLAIN gets in", ("--from-certs", certs, *password, "--from-sasl", "plain"), {}, True),
        ("a client certificate gets in", ("--from-certs", certs, *certificate), {}, True),
        ("`--from-tls` trusts the authorities of the system", ("--from-tls", *password), roots, True),
        ("and no other", ("--from-tls", *password), {}, False),
        ("the source wants a login", ("--from-certs", certs), {}, False),
    ):
        done = run([*link.argv("run", "--dry-run"), *flags], within=WITHIN, env=env)
        report.check(name, (done.returncode == 0 and "secrets" in done.stdout) == gets_in, done.stderr)


def _read_only(cluster: Cluster, report: Report) -> None:
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    with warnings.catch_warnings(action="ignore"):
        [replacing] = admin.alter_configs([ConfigResource("topic", "orders", {"retention.ms": "1"})]).values()
    replacing.result(WITHIN)
    errors = set(linked.write(cluster.bootstrap, "orders", 1, {"enable.idempotence": False}))
    report.check(
        "a linked topic refuses producers, also after AlterConfigs", errors == {"POLICY_VIOLATION"}, str(errors)
    )
    [deleting] = admin.delete_records([TopicPartition("orders", 0, 5)]).values()
    report.check("and DeleteRecords", "POLICY_VIOLATION" in str(deleting.exception(WITHIN)))
    alter = ["topic", "alter", "taken", "--config", "flotilla.link.source=a,b", "--bootstrap", cluster.bootstrap]
    report.check("no topic can become linked", "only for a new topic" in run([binary("flotilla"), *alter]).stderr)
    jobs = flotilla(cluster.bootstrap, "consume", "ledger", "--share", "workers", "--count", 20).split()
    report.check("a share group reads it", sorted(jobs) == ["c0"] * 10 + ["c2"] * 10, str(jobs))


def _changes(link: Link, report: Report) -> None:
    flotilla(link.source, "topic", "alter", "orders", "--partitions", 4)
    flotilla(link.source, "topic", "alter", "orders", "--config", "retention.ms=7200000")
    linked.write(link.source, "orders", 100)
    admin = AdminClient({"bootstrap.servers": link.source, "log_level": 0})
    next(iter(admin.delete_records([TopicPartition("orders", 0, 7)]).values())).result(WITHIN)
    report.check("without a broker and a link, partitions and deletions follow", link.wait_same("orders") == 593)
    until("a config follows", lambda: "7200000" in flotilla(link.here, "topic", "describe", "orders", "--json"), WITHIN)
    linked.commit(link.here, "billing", "orders", 50)
    linked.commit(link.source, "billing", "orders", 40)
    linked.commit(link.source, "audit", "orders", 41)
    until("another group follows", lambda: linked.position(link.here, "audit", "orders")[0] == 41, WITHIN, every=0.5)
    report.check("a group that has moved is not set back", linked.position(link.here, "billing", "orders")[0] == 50)


def _losses(cluster: Cluster, link: Link, node: Process, running: Process, report: Report) -> None:
    """The source goes back to an old copy of its disk, and grows beyond where it was."""
    data, backup = cluster.stage.dir / "data", cluster.stage.dir / "backup"
    node.terminate(WITHIN)
    shutil.copytree(data, backup)
    node.start()
    linked.write(link.source, "lossy", 10)
    link.wait_same("lossy")
    copy = linked.read(link.here, "lossy")
    running.kill()
    node.kill()
    # As after a snapshot of the whole disk, the node cannot tell. So it uses a leader epoch a second time.
    for file in [file for file in data.rglob("*") if file.is_file() and file.name != "LOCK"]:
        file.unlink()
    shutil.copytree(backup, data, dirs_exist_ok=True, ignore=shutil.ignore_patterns("LOCK"))
    node.start()
    linked.write(link.source, "lossy", 10, size=20)
    refused = link.command("promote", "--topics", "lossy").stderr
    report.check("without a link, `promote` finds other records at the same offsets", "lost" in refused, refused)
    linked.write(link.source, "lossy", 20, size=20)
    running.start()
    flotilla(link.source, "topic", "delete", "replaced", "--yes")
    create(link.source, "replaced", 1)
    report.check("a topic that is created again stops", "deleted or recreated" in link.wait_stopped("replaced"))
    cause = link.wait_stopped("lossy")
    report.check("so does one that has lost records", "lost" in cause, cause)
    report.check("its copy stays as it was", linked.read(link.here, "lossy") == copy)
    report.check("`link status` fails", link.command("status").returncode == 1)

    def stopped() -> int:
        pages = (http_get(f"http://{cluster.queue(broker)}/metrics")[1] for broker in cluster.brokers)
        lines = (line.split() for page in pages for line in str(page).splitlines())
        return sum(int(line[1]) for line in lines if line[:1] == ["flotilla_link_stopped_partitions"])

    until("the metrics count both", lambda: stopped() == 2, WITHIN, every=0.5, ignoring=(*NOT_YET, KafkaException))
    browser = Browser(cluster.stage)
    browser.open(f"http://{cluster.http(101)}/#/topics/lossy")
    text = partial(browser.run, "return document.body.innerText")
    until("the console names the cause", lambda: f"Partition 0 has stopped: {cause}" in text(), WITHIN, every=0.2)
    until("the status has a problem", lambda: "link has stopped" in cluster.manager("status").stdout, WITHIN, every=0.5)
