"""Sources that make a first copy difficult: by a quota, by batches that Flotilla cannot store, or by their logins."""

import os
from datetime import UTC, datetime
from functools import partial

import pytest
from confluent_kafka.admin import AdminClient, ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

import linked
from cluster import Cluster
from linked import WITHIN, create, flotilla
from provider import Provider
from stage import binary, run
from system.backup.case import Case
from until import until

from .cutover.move import Move
from .cutover.records import Record, send
from .cutover.sources import Kafka4

MIB = 1 << 20
PARTITIONS = 16
RECORD_BYTES = 10_000
LARGE_BATCHES = "max.message.bytes=100000000"
EARLIER = datetime(2024, 5, 1, 9, tzinfo=UTC)
LATER = datetime(2024, 5, 1, 10, tzinfo=UTC)

pytestmark = [pytest.mark.long, pytest.mark.needs("java", "mvn"), pytest.mark.timeout(1500)]


def test_quota(case: Case) -> None:
    """One Fetch of all partitions can use up the quota of many seconds."""
    kafka = Kafka4(case).start()
    count = _fill(kafka.bootstrap, "wide", megabytes_each=4)
    kafka.command("quota", "set", "--client-id", "flotilla-link", "--read", MIB)

    move = Move(case, kafka.bootstrap)
    running = move.start()
    move.wait_copied("wide", count, within=3 * WITHIN)

    throttled = "Quota violated for sensor (Fetch-:flotilla-link)" in kafka.process.log_since()
    case.check("Kafka has throttled the client id flotilla-link", throttled)
    case.check("the link has no warning", "Warning" not in running.log_since(), running.log_since())
    case.same("the copy is complete", move.link.wait_same("wide"), count)
    move.promote("wide")


def test_rate(case: Case) -> None:
    """At its first rate, the limited link would need more than five minutes."""
    source = Kafka4(case).start().bootstrap
    count = _fill(source, "wide", megabytes_each=2)
    limited = Move(case, source)
    unlimited = Move(case, source)

    running = limited.start("--rate", "100k")
    limited.wait_copied("wide", 1)
    unlimited.start()
    unlimited.wait_copied("wide", count)

    copied = limited.copied("wide")
    case.check("a link with --rate falls behind a link without", copied < count / 2, f"{copied} of {count} records")
    limited.wait_copied("wide", copied + 1)

    running.kill()
    limited.start("--rate", "10M")
    case.same("with a higher rate, the copy completes", limited.link.wait_same("wide"), count)
    case.same("`verify` reads all records at that rate", limited.verify("--rate", "10M")["records"], count)


def test_oversized_batches(case: Case) -> None:
    """In each blocked topic, offset 5 is the oversized batch."""
    source = Kafka4(case).start().bootstrap
    _surround(source, "huge", os.urandom(16 * MIB), "none")
    _surround(source, "inflated", bytes(70 * MIB), "zstd")
    _surround(source, "stopped", os.urandom(16 * MIB), "none")
    _surround(source, "storable", os.urandom(14 * MIB), "none")
    blocked_topics = ["huge", "inflated", "stopped"]

    move = Move(case, source)
    blocked = move.succeed("run", "--dry-run")["blocked"]
    found = sorted((it["topic"], it["partition"], it["start"]) for it in blocked)
    case.same("a dry run predicts each stop, and the offset after it", found, [(it, 0, 6) for it in blocked_topics])

    starts = ("--start", "huge=6", "--start", f"inflated={LATER:%Y-%m-%dT%H:%M:%SZ}")
    running = move.start(*starts)
    for topic, way in (("huge", "an offset"), ("inflated", "a time")):
        move.wait_copied(topic, 5)
        case.same(f"a copy starts at {way}", list(move.destination.read(topic)[0].records), list(range(6, 11)))
    move.wait_copied("storable", 11)
    move.link.wait_stopped("stopped")
    running.kill()

    starts += ("--start", "stopped/0=6")
    move.start(*starts)
    move.wait_same_from("stopped", 6)

    for command in ("verify", "promote"):
        named = {it["name"].partition("/")[0] for it in move.refuse(command)}
        case.same(f"without --start, `{command}` names the incomplete topics", sorted(named), blocked_topics)
    move.succeed("verify", *starts)
    promoted = move.succeed("promote", *starts)["promoted"]
    case.same("--start accepts the records that are left out", sorted(promoted), [*blocked_topics, "storable"])


def test_left_behind(case: Case) -> None:
    kafka = Kafka4(case).start()
    admin = AdminClient({"bootstrap.servers": kafka.bootstrap, "log_level": 0})
    for user, mechanism in (("ann", ScramMechanism.SCRAM_SHA_256), ("bob", ScramMechanism.SCRAM_SHA_512)):
        credential = UserScramCredentialUpsertion(user, ScramCredentialInfo(mechanism, 4_096), b"password")
        admin.alter_user_scram_credentials([credential])[user].result(WITHIN)

    kafka.command("quota", "set", "ann", "--write", "5M")
    kafka.command("quota", "set", "--client-id", "reports", "--read", "2M")
    create(kafka.bootstrap, "ledger", 1)
    linked.transact(kafka.bootstrap, "ledger", "c")

    move = Move(case, kafka.bootstrap)
    preview = move.succeed("run", "--dry-run")
    case.same("a dry run names the users", sorted(preview["users"]), ["ann", "bob"])
    case.same("and the transactional ids", preview["transactional-ids"], ["teller-ledger"])
    quotas = preview["quotas"]
    case.same("and the owner of each quota", [sum(it in text for text in quotas) for it in ("ann", "reports")], [1, 1])

    printed = move.link.command("run", "--dry-run")
    unnamed = [it for it in ("ann", "bob", "reports", "teller-ledger") if it not in printed.stdout + printed.stderr]
    case.same("its text names them too", unnamed, [])
    case.same("it creates no topic", move.destination.topics(), set())


def test_late_clusters(case: Case) -> None:
    kafka = Kafka4(case)
    move = Move(case, kafka.bootstrap)
    running = move.start()
    until("the link names the source that is down", lambda: running.log_since().count(kafka.bootstrap) > 1, WITHIN)

    kafka.start()
    create(kafka.bootstrap, "orders", 1)
    move.write("orders", 10)
    case.same("the link has waited for its source", move.link.wait_same("orders"), 10)

    running.kill()
    move.destination.stop()
    move.write("orders", 10)
    begin = running.log_size()
    running.start()
    address = move.destination.bootstrap
    until("the link names the destination that is down", lambda: running.log_since(begin).count(address) > 1, WITHIN)
    case.same("a waiting link ends at SIGTERM", running.terminate(WITHIN), 0)

    running.start()
    move.destination.start()
    case.same("the link has waited for its destination", move.link.wait_same("orders"), 20)


def test_oauth(case: Case) -> None:
    """The source is a cluster of Flotilla, in which the user `reader` may read only the topic `first`."""
    source = Cluster(case.stage, managers=(101,))
    certs = source.encrypt()
    provider = Provider(case.dir)
    for process in source.brokers.values():
        process.argv += provider.flags
    source.start().wait_healthy(certs)

    token = case.dir / "token"
    token.write_text(provider.token("root")[0])
    as_root = partial(flotilla, source.bootstrap)
    login = ("--certs", certs, "--oauth-token-file", token)
    for topic in ("first", "second"):
        as_root("topic", "create", topic, "--partitions", 1, *login)
        as_root("produce", topic, "text", *login)
    for operation in ("read", "describe-configs"):
        as_root("acl", "allow", "reader", operation, "--topic", "first", *login)
    for words in (("superuser", "root"), ("access", "on")):
        run([binary("manager"), *words, "--certs", certs, "--http", source.http(101)], check=True)

    flags = ("--from-certs", str(certs), "--from-oauth-token-file", str(token), "--allow-anonymous")
    move = Move(case, source.bootstrap, flags=flags)
    token.write_text(provider.token("root", seconds=-3_600)[0])
    refused = move.attempt("run", "--dry-run")
    case.check("an expired token is refused", refused.code == 1 and "token" in refused.errors, refused)

    token.write_text(provider.token("reader")[0])
    move.start()
    move.wait_copied("first", 1)
    case.same("the link has the rights of the token's user", move.destination.topics(), {"first"})

    token.write_text(provider.token("root")[0])
    for process in source.brokers.values():
        process.kill()
        process.start()
    move.wait_copied("second", 1)
    case.same("a new connection reads the token again", move.destination.values("second"), ["text"])

    source.wait_healthy(certs)
    move.verify()


def _fill(bootstrap: str, topic: str, megabytes_each: int) -> int:
    """Creates a topic with many partitions of random bytes. Returns the number of records."""
    create(bootstrap, topic, PARTITIONS)
    count = PARTITIONS * megabytes_each * 1_000_000 // RECORD_BYTES
    records = (Record(os.urandom(RECORD_BYTES), partition=number % PARTITIONS) for number in range(count))
    send(bootstrap, topic, records, {"batch.size": 100_000})
    return count


def _surround(bootstrap: str, topic: str, value: bytes, codec: str) -> None:
    """Creates a topic with five small records, a batch with this value, and five records with a later timestamp."""
    create(bootstrap, topic, 1, LARGE_BATCHES)
    earlier_ms = int(1000 * EARLIER.timestamp())
    later_ms = int(1000 * LATER.timestamp())

    send(bootstrap, topic, [Record(b"before", timestamp=earlier_ms)] * 5)
    large = {"message.max.bytes": 100_000_000, "compression.type": codec}
    send(bootstrap, topic, [Record(value, timestamp=earlier_ms)], large)
    send(bootstrap, topic, [Record(b"after", timestamp=later_ms)] * 5)
