"""A cluster is backed up while it runs. Then it is gone, and a new one gets everything from the bucket."""

import hashlib
import json
import time
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient

import linked
import stores
from browser import Browser
from cluster import NOT_YET, Cluster
from linked import create, flotilla
from report import Report
from stage import Stage, binary, run
from stores import WITHIN, Rclone
from until import until

from .case import CLEANED

TOPICS = ("orders", "ledger", "table", "empty", "large")
ORIGIN = "flotilla.origin"


@pytest.mark.long
@pytest.mark.needs("micromamba")
@pytest.mark.timeout(900)
def test_a_restore_brings_back_records_configs_acls_and_offsets(stage, report):
    stores.install()
    bucket = Rclone(stage)
    with Stage("lost") as own:
        old = bucket.give_to(Cluster(own)).start().wait_ready()
        _fill(old.bootstrap)
        _deleted_topic(old, bucket, report)
        _shown(old, report)
        _misconfigured(old, report)
        stores.wait_backed_up(old)
        records, settings = {topic: linked.read(old.bootstrap, topic) for topic in TOPICS}, _settings(old.bootstrap)
    [folder] = bucket.files.iterdir()
    before = _digests(folder)
    checked = bucket.restore("--check")
    report.check(
        "`--check` needs no cluster", checked.stdout.startswith("Verified 7 topics"), checked.stdout + checked.stderr
    )

    new = bucket.give_to(Cluster(stage)).start().wait_ready()
    here = new.bootstrap
    stores.wait_bucket(new)
    _flawed(folder, bucket, here, report)
    done = bucket.restore("--bootstrap", here)
    report.require(
        "the same command finishes it, beside the new cluster's own backup", done.returncode == 0, done.stderr
    )
    for topic in TOPICS[:2] + TOPICS[3:]:
        report.check(f"{topic} has the same records at the same offsets", linked.read(here, topic) == records[topic])
    report.check("the table has the same keys", _table(linked.read(here, "table")) == _table(records["table"]))
    report.check("configs, ACLs and quotas are the same", _settings(here) == settings, str(_settings(here)))
    origins = [_configs(here, topic).get(ORIGIN, "") for topic in TOPICS]
    report.check("each topic records its origin", all(folder.name in origin for origin in origins), str(origins))
    report.check("a group has its offset", linked.position(here, "billing", "orders") == (30, "note", None))
    job = json.loads(flotilla(here, "consume", "empty-handed", "--share", "crew", "--count", 1, "--json"))
    report.check("a share group goes on where it was", job["offset"] == 2, str(job))
    report.check("a topic that opts out is not there", "scratch" not in flotilla(here, "topic", "list"))
    report.check_none("producers can write", linked.write(here, "orders", 10))
    linked.commit(here, "billing", "orders", 35)
    again = bucket.restore("--bootstrap", here)
    is_kept = linked.position(here, "billing", "orders")[0] == 35
    is_skipped = again.returncode == 0 and "Skipped 7 topics" in again.stdout
    report.check("a repetition changes nothing", is_skipped and is_kept)
    report.check("a restore only reads", _digests(folder) == before)
    stores.wait_backed_up(new)
    checked = bucket.restore("--check")
    is_of_new = checked.returncode == 0 and folder.name not in checked.stderr
    report.check("a check chooses the backup of the new cluster", is_of_new, checked.stderr)
    new.wait_no_problems("after the restore")


def _fill(bootstrap: str) -> None:
    for topic, partitions in (("orders", 3), ("ledger", 2), ("empty", 2), ("large", 1), ("empty-handed", 1)):
        create(bootstrap, topic, partitions, "retention.ms=-1")
    create(bootstrap, "table", 1, *CLEANED)
    create(bootstrap, "scratch", 1, "remote.log.copy.disable=true")
    for codec in linked.CODECS:
        for topic in ("orders", "table", "scratch"):
            linked.write(bootstrap, topic, 200, {"compression.type": codec})
    linked.transact(bootstrap, "ledger", "cacaa")
    stores.fill(bootstrap, "large", 80)
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})
    next(iter(admin.delete_records([TopicPartition("orders", 0, 13)]).values())).result(WITHIN)
    linked.commit(bootstrap, "billing", "orders", 30)
    flotilla(bootstrap, "produce", "empty-handed", *range(3))
    linked.start_share_group(bootstrap, "crew", "empty-handed", 0)
    flotilla(bootstrap, "consume", "empty-handed", "--share", "crew", "--count", 2)
    flotilla(bootstrap, "group", "alter", "crew", "--config", "share.delivery.count.limit=3")
    flotilla(bootstrap, "acl", "allow", "ann", "read", "--topic", "orders")
    flotilla(bootstrap, "quota", "set", "ann", "--write", "1MB")
    until("the table is cleaned", lambda: len(linked.read(bootstrap, "table")) < 30, WITHIN, every=0.5)


def _configs(bootstrap: str, topic: str) -> dict[str, str]:
    return json.loads(flotilla(bootstrap, "topic", "describe", topic, "--json"))["settings"]


def _settings(bootstrap: str) -> list[object]:
    described = [_configs(bootstrap, topic) for topic in TOPICS]
    for configs in described:
        configs.pop(ORIGIN, None)

    others = (("acl", "list"), ("quota", "list"), ("group", "configs", "crew"))
    return [*described, *(flotilla(bootstrap, *words) for words in others)]


def _table(records: list[tuple[Any, ...]]) -> dict[bytes, tuple[Any, ...]]:
    last = {record[3]: record for record in records if len(record) > 3}
    return {key: record for key, record in last.items() if record[4] is not None}


def _digests(folder: Path) -> dict[Path, bytes]:
    return {file: hashlib.sha256(file.read_bytes()).digest() for file in folder.rglob("*") if file.is_file()}


def _deleted_topic(cluster: Cluster, bucket: Rclone, report: Report) -> None:
    here = cluster.bootstrap
    create(here, "mail", 2)
    linked.write(here, "mail", 100)
    linked.commit(here, "post", "mail", 7)
    stores.wait_backed_up(cluster)
    records, then = linked.read(here, "mail"), int(time.time() * 1000)
    flotilla(here, "topic", "delete", "mail", "--yes")
    create(here, "mail", 1)
    refused = bucket.restore("--topic", "mail", "--at", then, "--bootstrap", here)
    report.check(
        "a topic in the way is left alone", refused.returncode == 1 and "--as" in refused.stderr, refused.stderr
    )
    flotilla(here, "topic", "delete", "mail", "--yes")
    done = bucket.restore("--topic", "mail", "--at", then, "--bootstrap", here)
    report.require("a deleted topic comes back", done.returncode == 0, done.stderr)
    report.check(
        "with its records and offsets",
        (linked.read(here, "mail"), linked.position(here, "post", "mail")[0]) == (records, 7),
    )
    unknown = bucket.restore("--topic", "never", "--bootstrap", here).stderr
    report.check("an unknown topic is named", "has no topic 'never'" in unknown, unknown)


def _shown(cluster: Cluster, report: Report) -> None:
    stores.wait_backed_up(cluster, 0)
    report.check("the status shows the recovery point", "\nBacked up to 20" in cluster.manager("status").stdout)
    report.check(
        "and each broker its age", all(age > 0 for age in stores.metric(cluster, "flotilla_backup_age_seconds"))
    )
    browser = Browser(cluster.stage)
    browser.open(f"http://{cluster.http(101)}/")
    text = partial(browser.run, "return document.body.innerText")
    until("so does the console", lambda: "backed up to" in text(), WITHIN, every=0.2)


def _misconfigured(cluster: Cluster, report: Report) -> None:
    broker, own = cluster.brokers[2], cluster.stage.dir / "own-bucket"
    right, at = broker.argv, broker.argv.index("--bucket")
    for flags, problem in (
        (["--bucket", f"file://{own}"], "not the bucket that the other brokers use"),
        ([], "has no bucket"),
    ):
        broker.terminate(WITHIN)
        broker.argv = right[:at] + flags
        broker.start()
        report.check(
            "the status names a broker with the wrong bucket", "broker 2" in stores.wait_problem(cluster, problem)
        )
    report.check("which writes nothing there", not own.exists())
    broker.terminate(WITHIN)
    broker.argv = right
    broker.start()
    until("it serves again", lambda: flotilla(cluster.kafka(2), "topic", "list"), WITHIN, ignoring=NOT_YET)


def _flawed(folder: Path, bucket: Rclone, here: str, report: Report) -> None:
    """Leaves a restore that was killed once, and has failed twice."""
    interrupted = run(["timeout", "-s", "KILL", "0.5", *bucket.argv("--bootstrap", here)])
    report.require("a restore is interrupted", interrupted.returncode != 0, interrupted.stdout)
    run([binary("flotilla"), "topic", "delete", "large", "--yes", "--bootstrap", here])
    largest = max((file for file in folder.rglob("*") if file.is_file()), key=lambda file: file.stat().st_size)
    content, check = largest.read_bytes(), ("--check", "--cluster", folder.name)
    bucket.replace(largest, content[:-9] + b"?" + content[-8:])
    for words in (check, ("--bootstrap", here)):
        failed = bucket.restore(*words)
        report.check(
            "a damaged object is named",
            failed.returncode == 1 and f"{largest.name} is damaged" in failed.stderr,
            failed.stderr,
        )
    report.check(
        "its topic stays read-only",
        linked.write(here, "large", 1, {"enable.idempotence": False}) == ["POLICY_VIOLATION"],
    )
    bucket.replace(largest, None)
    failed = bucket.restore(*check)
    report.check("so are the offsets of a missing one", "large/0: an object is missing" in failed.stderr, failed.stderr)
    bucket.replace(largest, content)
