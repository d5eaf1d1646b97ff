"""With access control, a request needs a valid signature, and has the ACLs and the quotas of the key's user."""

import base64
import json
import urllib.parse
from datetime import UTC, datetime, timedelta

import pytest
from botocore import UNSIGNED
from botocore.exceptions import ReadTimeoutError

from linked import Link
from recovery.bucket import Directory
from stage import http_get
from system.security.https import HttpsClient, require_logins
from until import until

from .clients import client, refused
from .signing import Signer, create_key


def tls_client(nodes, key, **config):
    return client(f"https://{nodes[1].address('http')}", key, str(nodes.certs / "ca.pem"), **config)


def login(nodes, user):
    certificate = HttpsClient(nodes, user).certificate
    return ["--client-cert", certificate, "--client-key", certificate]


def test_only_an_unchanged_and_recent_request_with_an_existing_key_is_served(start_nodes, monkeypatch):
    nodes = start_nodes(1, "--allow-host", "queue.example", with_tls=True)
    key = create_key(nodes, "root")
    ann = create_key(nodes, "ann")
    require_logins(nodes)
    as_root = login(nodes, "root")

    sqs = tls_client(nodes, key)
    url = sqs.create_queue(QueueName="jobs")["QueueUrl"]
    assert url.startswith("https://")
    assert Signer(nodes, key).send_form("Action=SendMessage&QueueUrl=jobs&MessageBody=signed")[0] == 200

    def changing(event, change):
        """A client that changes each request before or after it signs the request."""
        changed = tls_client(nodes, key)
        changed.meta.events.register(f"{event}.sqs", lambda request, **_: change(request))
        return changed

    def replace_body(request):
        request.body = request.body.replace(b"one", b"two")

    def behind_proxy(request):
        request.headers["Host"] = "queue.example"

    def replace_action(request):
        request.headers["X-Amz-Target"] = "AmazonSQS.DeleteQueue"

    for change in (replace_body, behind_proxy, replace_action):
        with refused("SignatureDoesNotMatch", 403):
            changing("before-send", change).send_message(QueueUrl=url, MessageBody="one")
    proxied = changing("before-sign", behind_proxy).get_queue_url(QueueName="jobs")
    assert proxied["QueueUrl"] == "https://queue.example/000000000000/jobs"

    # botocore then signs the header Date in place of X-Amz-Date.
    dated = changing("before-sign", lambda request: request.headers.add_header("Date", "now"))
    assert dated.get_queue_url(QueueName="jobs")["QueueUrl"] == url

    unsigned_body = changing("before-sign", lambda request: request.context.update(payload_signing_enabled=False))
    for code, stranger in [
        ("SignatureDoesNotMatch", unsigned_body),
        ("SignatureDoesNotMatch", tls_client(nodes, (key[0], ann[1]))),
        ("InvalidClientTokenId", tls_client(nodes, ("dummy", "dummy"))),
        ("MissingAuthenticationToken", tls_client(nodes, key, signature_version=UNSIGNED)),
    ]:
        with refused(code, 403):
            stranger.send_message(QueueUrl=url, MessageBody="refused")

    status, text = Signer(nodes, (key[0], ann[1])).send_form("Action=ListQueues")
    assert status == 403
    assert "<Code>SignatureDoesNotMatch</Code>" in text

    presigned = urllib.parse.urlsplit(sqs.generate_presigned_url("list_queues"))
    status, text = HttpsClient(nodes).send("GET", f"/?Action=ListQueues&{presigned.query}")
    assert status == 403
    assert "signatures in a URL are not supported" in text

    with monkeypatch.context() as patch:
        for minutes in (-16, -14, 14, 16):
            clock = datetime.now(UTC) + timedelta(minutes=minutes)
            patch.setattr("botocore.auth.get_current_datetime", lambda clock=clock: clock)
            status, text = Signer(nodes, key).send("ListQueues", {})
            assert (status, "RequestExpired" in text) == ((403, True) if abs(minutes) > 15 else (200, False))

    received = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=20)
    assert [message["Body"] for message in received["Messages"]] == ["signed"]

    tls_client(nodes, ann).list_queues()
    nodes.run("user", "delete", "ann", *as_root)
    nodes.run("user", "key", "delete", key[0], *as_root)
    assert nodes.json("user", "key", "list", *as_root) == []
    for deleted in (key, ann):
        with refused("InvalidClientTokenId", 403):
            tls_client(nodes, deleted).list_queues()

    def is_audited(*parts):
        lines = nodes[1].process.log_since().splitlines()
        return any(all(part in line for part in ("audit", *parts)) for line in lines)

    until("the deletion is audited", lambda: is_audited("deleted an access key", key[0], "user=root"), 30)
    assert is_audited("no login", "the signature does not match")
    assert not any(secret in nodes[1].process.log_since() for secret in (key[1], ann[1]))


def test_a_key_has_the_acls_and_the_quotas_of_its_user(start_nodes):
    nodes = start_nodes(1, with_tls=True)
    keys = {user: create_key(nodes, user) for user in ("root", "sender", "worker")}
    nodes.run("acl", "allow", "sender", "write", "--topic", "jobs")
    nodes.run("acl", "allow", "worker", "read", "--topic", "jobs", "--group", "jobs")
    nodes.run("acl", "allow", "operator", "alter", "--cluster")
    nodes.run("quota", "set", "sender", "--write", "1k")
    nodes.run("quota", "set", "worker", "--read", "1k")
    assert "flotilla user key list" in nodes.run("cluster", "superuser", "root").stdout
    require_logins(nodes)

    root, sender, worker = (tls_client(nodes, key) for key in keys.values())
    url = root.create_queue(QueueName="jobs")["QueueUrl"]
    root.create_queue(QueueName="payroll")

    # Frameworks make these calls before they send or receive.
    for sqs in (sender, worker):
        assert sqs.list_queues()["QueueUrls"] == [url]
        assert sqs.get_queue_url(QueueName="jobs")["QueueUrl"] == url
        assert "VisibilityTimeout" in sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]

    with refused("AccessDenied", 403) as refusal:
        sender.receive_message(QueueUrl=url)
    refusal.match("on the topic 'jobs'")
    with refused("AccessDenied", 403) as refusal:
        worker.send_message(QueueUrl=url, MessageBody="refused")
    refusal.match("on the topic 'jobs'")
    with refused("AccessDenied", 403) as refusal:
        worker.create_queue(QueueName="jobs")
    refusal.match("topic and group are named 'jobs'")

    sender.send_message(QueueUrl=url, MessageBody="small")
    [message] = worker.receive_message(QueueUrl=url, WaitTimeSeconds=20)["Messages"]
    worker.change_message_visibility(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=60)
    worker.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])

    # 50 kB overdraw a quota for the longest time, 30 seconds.
    for body in ("x" * 50_000, "beyond the quota"):
        root.send_message(QueueUrl=url, MessageBody=body)
    assert len(worker.receive_message(QueueUrl=url, WaitTimeSeconds=20)["Messages"]) == 1
    assert "Messages" not in worker.receive_message(QueueUrl=url)
    with pytest.raises(ReadTimeoutError):
        tls_client(nodes, keys["sender"], read_timeout=1).send_message(QueueUrl=url, MessageBody="x" * 50_000)
    received = root.receive_message(QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=20)
    assert [message["Body"] for message in received["Messages"]] == ["beyond the quota"]

    # The commands need the same rights as those for passwords.
    as_operator = login(nodes, "operator")
    as_sender = login(nodes, "sender")
    nodes.run("user", "key", "create", "worker", *as_operator)
    for words, cause in [
        (["create", "root", *as_operator], "only a superuser"),
        (["delete", keys["root"][0], *as_operator], "only a superuser"),
        (["create", "absent", *as_operator], "there is no user 'absent'"),
        (["create", "sender", *as_sender], "not authorized"),
        (["delete", keys["sender"][0], *as_sender], "not authorized"),
        (["list", *as_sender], "not authorized"),
    ]:
        done = nodes.run("user", "key", *words, check=False)
        assert (done.returncode, done.stdout) == (1, "")
        assert cause in done.stderr
    assert [key["user"] for key in nodes.json("user", "key", "list", "worker", *as_operator)] == ["worker"] * 2


def test_a_secret_is_shown_once_and_stays_in_its_cluster(stage, start_node):
    bucket = Directory(stage.dir / "bucket")
    node = start_node("--bucket", bucket.url, "--backup-interval", "1s", "--log-level", "trace")
    standby = start_node(name="standby")
    key_id, secret = create_key(node, "ann")
    node.run("acl", "allow", "ann", "read", "--topic", "after-the-key")
    client(node, (key_id, secret)).create_queue(QueueName="after-the-key")

    link = Link(stage, node.bootstrap, standby.bootstrap, "--acls")
    shown = [link.command("run", "--dry-run", "--json").stdout]
    link.start()
    until("the link has copied the ACL", lambda: standby.json("acl", "list"), 60)
    assert standby.json("user", "key", "list") == []
    until("the backup has the topic", lambda: bucket.holders("after-the-key"), 60)

    listings = [node.run("user", "key", "list").stdout, json.dumps(node.get("/access-keys"))]
    assert all(key_id in listing for listing in listings)
    shown += listings
    shown += [node.run("user", "key", "delete", secret, check=False).stderr]
    shown += [node.run("log", "dump", node.data, "--topic", "after-the-key", "--partition", 0).stdout]
    shown += [node.run("log", "verify", node.data, "--json").stdout]
    shown += [http_get(node.url() + path, 30)[1] for path in ("/users", "/metrics", "/brokers/1")]
    for path in ("/cluster", "/metrics", "/v1/status", "/v1/events", "/v1/configs"):
        shown += [http_get(node.url("manager-http") + path, 30)[1]]

    node.run("cluster", "superuser", "ann")
    node.run("cluster", "access", "on")

    def refusal():
        return http_get(f"{node.url()}/?Action=ListQueues", 30)[1]

    until("signatures need TLS", lambda: "requires TLS" in refusal(), 60)

    node.stop()
    shown += [process.log_since() for process in stage.processes]
    raw = bytes.fromhex(secret)
    forms = [raw, secret.encode(), base64.b64encode(raw)[:24], str(list(raw))[1:-1].encode()]

    def has_secret(contents):
        return any(form in content for content in contents for form in forms)

    def files_in(folder):
        return [path.read_bytes() for path in folder.rglob("*") if path.is_file() and path.name != "ballast"]

    assert has_secret(files_in(node.data)), "the search finds the secret where it is stored"
    assert not has_secret([text.encode() for text in shown])
    assert not has_secret(files_in(bucket.path))
    assert not has_secret(files_in(standby.data))
