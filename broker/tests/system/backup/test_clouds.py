"""A single node and `flotilla restore` with Google's and Azure's storage, with cloud roles, and through a proxy."""

import re
import ssl
from html import unescape
from pathlib import Path
from urllib.parse import quote

import pytest

import stores
from report import Report
from stage import Stage, run
from stores import SECRET, WITHIN, Bucket
from until import until

from .cloud_mocks import azurite, proxy
from .cloud_mocks.google_storage import METADATA_TOKEN, MockGoogle
from .cloud_mocks.issuers import PROOF, SESSION, Issuers
from .round_trip import round_trip
from .s3_mock import REGION, MockS3

ROLES = ("web-identity", "container", "instance")
SECRETS = (SECRET, PROOF, SESSION, METADATA_TOKEN, azurite.ACCOUNT_KEY, proxy.LOGIN[4:], "sig=", "eyJ")


class CloudBucket(Bucket):
    """A bucket whose credentials are in `env`, or in a file of any format."""

    def __init__(self, url: str, env: dict[str, str], keys: Path | None = None) -> None:
        self.url = url
        self.env = env
        self.flags = ["--bucket", url, *(["--bucket-keys", str(keys)] if keys else [])]


@pytest.mark.long
@pytest.mark.timeout(900)
def test_the_bucket_works_with_each_cloud_and_role(stage, report):
    stores.forget_variables()
    certs = _certificates(stage.dir)
    issuers = Issuers(stage.port(), stage.dir)

    with Stage("aws") as own:
        _aws(own, issuers, report)
    with Stage("google") as own:
        _google(own, issuers, report)
    with Stage("proxy") as own:
        _proxy(own, certs, report)

    if azurite.install():
        with Stage("azure") as own:
            _azure(own, issuers, certs, report)
    else:
        report.skip("Azurite, because npm is missing")
    issuers.shutdown()


def _aws(stage: Stage, issuers: Issuers, report: Report) -> None:
    mock = MockS3(stage.port())
    mock.token = SESSION
    mock.policy = {"x-amz-server-side-encryption": "AES256"}
    url = f"http://127.0.0.1:{mock.server_port}/backups?region={REGION}&encryption=AES256"

    _check_no_role(url, issuers, report)
    bucket = CloudBucket(f"{url}&role=web-identity", issuers.variables)
    _round_trip(stage, bucket, "a bucket that demands a role and encryption", report)
    _check_roles("AWS", url, issuers.variables, report)

    other_role = CloudBucket(bucket.url, issuers.variables | {"AWS_ROLE_ARN": "arn:other"})
    _check_refused("a role that STS denies", other_role, "cannot get credentials for the bucket", report)
    mock.shutdown()


def _google(stage: Stage, issuers: Issuers, report: Report) -> None:
    mock = MockGoogle(stage.port(), stage.dir)
    key_name = "projects/acme/locations/eu/keyRings/Ring/cryptoKeys/Backup"
    mock.policy = {"x-goog-encryption-kms-key-name": key_name}
    endpoint = f"http://127.0.0.1:{mock.server_port}"
    url = f"gs://backups/a+b c?endpoint={endpoint}&encryption-key={key_name}"

    _check_no_role(url, issuers, report)
    node = round_trip(stage, CloudBucket(url, {}, mock.key_file), "Google's API", report)

    mock.rotate_key("second")
    before = len(mock.puts)
    until("a rotated key needs no restart", lambda: len(mock.puts) > before + 5, WITHIN, every=0.3)
    node.process.kill()
    _check_no_secret("the log", node.process.log_since(), report)

    variable = {"GOOGLE_APPLICATION_CREDENTIALS": str(mock.key_file)}
    _check_reads("GOOGLE_APPLICATION_CREDENTIALS", CloudBucket(url, variable), report)
    _check_reads("HMAC keys", Bucket(stage, f"{endpoint}/backups/a+b c?region={REGION}"), report)
    _check_roles("Google", url, issuers.variables, report)
    mock.shutdown()


def _azure(stage: Stage, issuers: Issuers, certs: Path, report: Report) -> None:
    server = azurite.Azurite(stage, certs)
    trust = {"SSL_CERT_FILE": str(certs / "ca.pem")}
    keys = stage.dir / "azure-keys"
    keys.write_text(f"AccountName={azurite.ACCOUNT};AccountKey={azurite.ACCOUNT_KEY}\r\n", encoding="utf-8-sig")
    bucket = CloudBucket(server.url, trust, keys)

    _check_no_role(server.url, issuers, report)
    node = round_trip(stage, bucket, "Azurite", report)

    until("the restored topic is uploaded", lambda: node.metric("flotilla_log_bytes") == 0, WITHIN, every=0.3)
    node.run("topic", "alter", "again", "--config", "retention.ms=1")
    deleted = r'"DELETE /\S+ HTTP/1.1" 202'
    until("the node deletes old objects", lambda: re.search(deleted, server.process.log_since()), WITHIN, every=0.5)
    node.process.kill()
    _check_no_secret("the log", node.process.log_since(), report)

    signature = {"AZURE_STORAGE_SAS_TOKEN": azurite.shared_access_signature("rl")}
    principal = issuers.variables | {"AZURE_CLIENT_SECRET": PROOF}
    _check_reads("a shared access signature", CloudBucket(server.url, trust | signature), report)
    _check_reads("a service principal", CloudBucket(server.url, trust | principal), report)
    _check_roles("Azure", server.url, trust | issuers.variables, report)

    write_only = {"AZURE_STORAGE_SAS_TOKEN": azurite.shared_access_signature("w")}
    wrong_key = {"AZURE_STORAGE_KEY": "d3Jvbmc="}
    missing = CloudBucket(server.url.replace("backups", "other"), trust, keys)
    _check_refused("a missing permission", CloudBucket(server.url, trust | write_only), "Check the keys", report)
    _check_refused("a wrong account key", CloudBucket(server.url, trust | wrong_key), "Check the keys", report)
    _check_refused("a missing container", missing, "Create the container 'other'", report)

    # These names sort before the folder of the cluster, and fill the first page of a list.
    for number in range(1010):
        server.request("PUT", f"backups/a%2Bb%20c/-{number}", {"x-ms-blob-type": "BlockBlob"})
    _check_reads("a list of two pages", bucket, report)

    for name in re.findall("<Name>([^<]+)</Name>", server.request("GET", "backups?restype=container&comp=list")):
        if "/partitions/" in name:
            server.request("PUT", f"backups/{quote(unescape(name))}?comp=tier", {"x-ms-access-tier": "Archive"})
    _check_refused("an archived object", bucket, "archived", report)


def _proxy(stage: Stage, certs: Path, report: Report) -> None:
    relay = proxy.Proxy(stage.port())
    plain = MockS3(stage.port())
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certs / "server.pem", certs / "server.key")
    encrypted = MockS3(stage.port(), tls=tls)
    encrypted.objects = plain.objects

    bucket = Bucket(stage, f"https://{proxy.HOST}:{encrypted.server_port}/backups?region={REGION}")
    bucket.env = {"HTTPS_PROXY": relay.url, "NO_PROXY": "other.invalid", "AWS_CA_BUNDLE": str(certs / "ca.pem")}
    _round_trip(stage, bucket, "a bucket behind a proxy", report)
    report.check("the proxy sees only tunnels", relay.methods == {"CONNECT"}, str(relay.methods))

    bucket.env["HTTPS_PROXY"] = relay.url.replace("ann:", "bob:")
    _check_refused("a wrong login at the proxy", bucket, "password of the proxy", report)

    forwarded = Bucket(stage, f"http://{proxy.HOST}:{plain.server_port}/backups?region={REGION}")
    forwarded.env = {"HTTP_PROXY": relay.url, "NO_PROXY": "other.invalid"}
    _check_reads("a proxy and no TLS", forwarded, report)

    for server in (relay, plain, encrypted):
        server.shutdown()


def _round_trip(stage: Stage, bucket: Bucket, name: str, report: Report) -> None:
    node = round_trip(stage, bucket, name, report)
    node.process.kill()
    _check_no_secret("the log", node.process.log_since(), report)


def _check_roles(cloud: str, url: str, env: dict[str, str], report: Report) -> None:
    for role in ROLES:
        _check_reads(f"role={role} at {cloud}", CloudBucket(f"{url}&role={role}", env), report)


def _check_no_role(url: str, issuers: Issuers, report: Report) -> None:
    before = len(issuers.seen)
    _check_refused("the lack of keys and of a role", CloudBucket(url, issuers.variables), "needs keys", report)
    report.check_none("and no endpoint was asked for credentials", issuers.seen[before:])


def _check_reads(means: str, bucket: Bucket, report: Report) -> None:
    done = bucket.restore("--check", "--json")
    report.check(f"the backup is verified with {means}", done.returncode == 0 and "orders" in done.stdout, done.stderr)


def _check_refused(fault: str, bucket: Bucket, expected: str, report: Report) -> None:
    done = bucket.restore("--check")
    output = done.stdout + done.stderr
    report.check(f"{fault} is named", done.returncode == 1 and expected in output, output)
    _check_no_secret("the error", output, report)


def _check_no_secret(what: str, text: str, report: Report) -> None:
    report.check_none(f"{what} contains no secret", [secret for secret in SECRETS if secret in text])


def _certificates(folder: Path) -> Path:
    """Makes ca.pem, and server.pem with server.key for loopback and for the host behind the proxy."""
    new = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2"]
    run([*new, "-subj", "/CN=authority", "-keyout", folder / "ca.key", "-out", folder / "ca.pem"], check=True)

    issuer = ["-CA", folder / "ca.pem", "-CAkey", folder / "ca.key"]
    names = ["-addext", f"subjectAltName=IP:127.0.0.1,DNS:{proxy.HOST}", "-addext", "basicConstraints=CA:FALSE"]
    files = ["-keyout", folder / "server.key", "-out", folder / "server.pem"]
    run([*new, "-subj", "/CN=store", *issuer, *names, *files], check=True)
    return folder
