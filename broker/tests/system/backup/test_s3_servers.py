"""A single node and `flotilla restore` against a mock of S3, and against real servers."""

import json

import pytest

import linked
import stores
from report import Report
from stage import Stage, binary, run
from stores import SECRET, WITHIN, Bucket
from until import until

from .round_trip import round_trip
from .s3_mock import REGION, MockS3


@pytest.mark.long
@pytest.mark.timeout(600)
def test_the_bucket_works_with_each_s3_server(stage, report):
    stores.forget_variables()
    _mock(stage, report)
    if not stores.install():
        report.skip("rclone, SeaweedFS and MinIO, because micromamba is missing")
        return
    with Stage("tls") as own:
        bucket = stores.Rclone(own, tls=True)
        round_trip(own, bucket, "rclone over TLS", report)
        refused = run(bucket.argv("--check")).stderr
        report.check("its certificate is checked", "invalid peer certificate" in refused, refused)
    with Stage("seaweed") as own:
        round_trip(own, stores.Seaweed(own), "SeaweedFS", report)
    with Stage("minio") as own:
        _minio(own, report)


def _minio(stage: Stage, report: Report) -> None:
    bucket = stores.Minio(stage)
    round_trip(stage, bucket, "MinIO", report)

    objects = [path.read_bytes() for path in bucket.files.rglob("xl.meta")]
    is_encrypted = bool(objects) and all(b"Server-Side-Encryption-Kms-Sealed-Key" in it for it in objects)
    report.check("MinIO has encrypted each object with the key in the URL", is_encrypted)

    # These names sort before the folder of the cluster.
    report.require("other objects fill the first page of a list", bucket.put("backups/a%2Bb%20c/-[1-1010]"))
    checked = bucket.restore("--check")
    report.check("the backup is found on the second page", checked.returncode == 0, checked.stderr)

    virtual = f"http://backups.localhost:{bucket.port}/a+b c"
    checked = Bucket(stage, f"{virtual}?style=virtual").restore("--check")
    report.check("the name of the bucket can be in the host", checked.returncode == 0, checked.stderr)
    refused = Bucket(stage, virtual).restore("--check").stderr
    report.check("without style=virtual, the error names that option", "add ?style=virtual" in refused, refused)


def _mock(stage: Stage, report: Report) -> None:
    port = stage.port()
    mock, url = MockS3(port), f"http://127.0.0.1:{port}/backups/a+b &c?region={REGION}"
    mock.garbles_puts = 1
    bucket = Bucket(stage, url)
    node = round_trip(stage, bucket, "the mock", report)
    report.check("a PUT that arrives garbled is refused and repeated", mock.garbles_puts == 0)
    mock.errors += [500, 503]
    virtual = Bucket(stage, f"http://backups.localhost:{port}/a+b &c?region={REGION}&style=virtual")
    checked = virtual.restore("--check", "--json")
    report.check("a check finds both topics", "orders" in json.loads(checked.stdout)["topics"], checked.stderr)
    wanted = ("path", "virtual", "next page", 500, 503)
    report.check_none("with both styles of address, pages and retries", [str(it) for it in wanted if not mock.seen[it]])
    variables = {"AWS_ACCESS_KEY_ID": stores.KEY, "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_REGION": REGION}
    checked = run([binary("flotilla"), "restore", "--check", "--bucket", url.split("?")[0]], env=variables)
    report.check("the variables of AWS serve too", checked.returncode == 0, checked.stderr)

    for what, wrong, expected in (
        ("key", Bucket(stage, url, secret="wrong"), "SignatureDoesNotMatch Check your key. Check the keys"),
        ("bucket", Bucket(stage, url.replace("backups", "other")), "Create the bucket 'other'"),
        ("region", Bucket(stage, url.split("?")[0]), f"in the region {REGION}"),
        ("prefix", Bucket(stage, url.replace("a+b", "a")), "has no backup"),
        ("port", Bucket(stage, f"http://127.0.0.1:{stage.port()}/backups"), "Connection refused"),
    ):
        refused = wrong.restore("--check")
        is_clear = refused.returncode == 1 and expected in refused.stderr and "x-amz" not in refused.stderr.lower()
        report.check(f"a wrong {what} is named", is_clear, refused.stderr.strip())
    mock.clock_ahead = 3_630
    node.wait_problem("differ by 60 minutes", within=WITHIN)
    mock.clock_ahead, mock.secret = 0, "rotated"
    node.wait_problem("Check the keys", within=WITHIN)
    bucket.keys.write_text(bucket.keys.read_text().replace(SECRET, "rotated"))
    node.wait_status("new keys need no restart", lambda status: not status["problems"], WITHIN)
    log = node.process.log_since()
    report.check("the log has no secret and no signed URL", SECRET not in log and "x-amz" not in log.lower())

    linked.create(node.bootstrap, "idle", 1_000)
    until("all have a recovery point", lambda: node.metric("flotilla_backup_waiting_partitions") == 0, WITHIN, every=1)
    until("the restored copy is uploaded", lambda: node.metric("flotilla_log_bytes") == 0, WITHIN, every=0.3)
    before = len(mock.puts)
    until("ten state files and heads follow", lambda: len(mock.puts) >= before + 10, WITHIN)
    others = [key for key in mock.puts[before:] if "/state/" not in key and "/heads/" not in key]
    report.check_none("1,000 idle partitions PUT nothing else", others)
    node.process.kill()
    refused = run([word for word in node.process.argv if word not in bucket.flags[2:]])
    report.check("without keys the node does not start", refused.returncode == 1 and "needs keys" in refused.stderr)
    mock.shutdown()
