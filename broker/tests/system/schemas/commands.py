"""`flotilla consume` and `produce --schema`, beside programs with real serializers."""

import base64
import json
import ssl
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from confluent_kafka import Producer
from confluent_kafka.schema_registry import header_schema_id_serializer
from confluent_kafka.serialization import MessageField, SerializationContext

from linked import create
from schemas import orders
from schemas.registry import WITHIN, framed
from stage import binary, http_get, run


class Commands:
    def __init__(self, report, bootstrap, registry):
        self.report, self.bootstrap, self.registry = report, bootstrap, registry
        self.producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "log_level": 0})

    def __call__(self, *words, lines=b"", **env):
        env = {"FLOTILLA_SCHEMA_REGISTRY": self.registry.url, **env}
        argv = [binary("flotilla"), *words, "-b", self.bootstrap]
        return subprocess.run(argv, input=lines, capture_output=True, timeout=WITHIN, env=env)

    def send(self, topic, *values, key=None, headers=None):
        create(self.bootstrap, topic, 1)
        for value in values:
            self.producer.produce(topic, value, key, headers=headers)
        assert self.producer.flush(WITHIN) == 0

    def records(self, topic, *flags):
        done = self("consume", topic, "--from-beginning", "--json", *flags)
        return [json.loads(line) for line in done.stdout.splitlines()]

    def stored(self, topic):
        values = (record["value"] for record in self.records(topic, "--raw"))
        return [value.encode() if isinstance(value, str) else value and bytes(value) for value in values]

    def check_shown(self, what, topic, shown):
        done = self("consume", topic, "--from-beginning")
        found = [json.loads(line) for line in done.stdout.splitlines() if line.startswith(b"{")]
        self.report.check(what, found == shown and not done.stderr, f"{done.stdout[:300]} {done.stderr}")

    def check_refused(self, what, why, *words, **options):
        done = self(*words, **options)
        self.report.check(what, done.returncode == 1 and why in done.stderr.decode(), done.stderr.decode().strip())


def both_ways(flotilla, form):
    topic, report = form.topic, flotilla.report
    context = SerializationContext(topic, MessageField.VALUE)
    flotilla.send(topic, form.make_serializer({})(form.native, context))
    flotilla.check_shown(f"{topic}: consume shows what a serializer has written", topic, [form.shown])
    produce = ["produce", topic, "--schema", f"{topic}-value", *form.flags]
    # As Windows saves a file, and with a line that does not fit.
    lines = f"\ufeff{json.dumps(form.shown)}\r\n\r\n{json.dumps({**form.shown, 'to': 5})}\r\n".encode()
    flotilla.check_refused(
        f"{topic}: produce names the field", f"of '{topic}-value': field to: ", *produce, lines=lines
    )
    read = [form.deserializer(value, context) for value in flotilla.stored(topic)]
    report.check(f"{topic}: a deserializer reads the line before it", read == [form.native] * 2, str(read)[:200])


def protobuf_as_text(flotilla, form):
    """The serializer has registered descriptors. Most registries return text."""
    register = flotilla.registry.register
    register("text-customer", "PROTOBUF", orders.proto_text([], "Customer", {"name": "string"}))
    text = orders.proto_text(orders.IMPORTS, "Order", orders.FIELDS)
    schema = register("text-value", "PROTOBUF", text, ("customer.proto", "text-customer"))
    flotilla.send("text", framed(schema, flotilla.stored("protobuf")[0][5:]))
    flotilla.check_shown("a Protobuf schema in text decodes the same bytes", "text", [form.shown])


def keys_and_pipes(flotilla, form):
    report = flotilla.report
    key = flotilla.registry.register("keyed-key", "AVRO", "string")
    lines = f'{json.dumps({"key": "ann", "value": form.shown})}\n{{"key": "bob", "value": null}}'.encode()
    create(flotilla.bootstrap, "keyed", 1)
    flotilla("produce", "keyed", "--json-lines", "--schema=avro-value", "--key-schema=keyed-key", lines=lines)
    first, tombstone = records = flotilla.records("keyed")
    report.check("--json has the JSON beside the bytes", first["decoded"]["value"] == form.shown, first["decoded"])
    expected = {"key_schema": key, "key": "bob"}
    report.check("a tombstone stays null", (tombstone["value"], tombstone["decoded"]) == (None, expected), tombstone)
    printed = flotilla("consume", "keyed", "--from-beginning", "--format", "%k ").stdout
    report.check("a format has the decoded key", printed == b'"ann" "bob" ', printed)
    flotilla("produce", "copied", "--json-lines", lines="\n".join(map(json.dumps, records)).encode())
    report.check("a pipe copies the bytes", flotilla.stored("copied") == flotilla.stored("keyed"))
    shared = flotilla("consume", "avro", "--share", "workers", "--count", "1").stdout
    report.check("a member of a share group decodes too", json.loads(shared) == form.shown, shared[:100])


def id_in_a_header(flotilla, form):
    report, topic = flotilla.report, f"header-{form.topic}"
    context = SerializationContext(form.topic, MessageField.VALUE, headers=[])
    value = form.make_serializer({"schema.id.serializer": header_schema_id_serializer})(form.native, context)
    flotilla.send(topic, value, headers=context.headers)
    flotilla.check_shown(f"{form.topic}: consume finds the schema id in a header", topic, [form.shown])

    # The header of the copy would contradict the id before its payload.
    (record,) = flotilla.records(topic)
    line = json.dumps({"value": record["decoded"]["value"], "headers": record["headers"], "offset": record["offset"]})
    flotilla("produce", topic, "--json-lines", "--schema", f"{form.topic}-value", *form.flags, line)
    flotilla.check_shown(f"{form.topic}: produce removes a copied schema header", topic, [form.shown] * 2)
    report.check(f"{form.topic}: --json has the GUID", len(record["decoded"]["value_schema_guid"]) == 36, record)


def unchecked_pattern(flotilla):
    flotilla.registry.register("blank-value", "JSON", {"type": "string", "pattern": r"^(?!\s*$).+"})
    done = flotilla("produce", "blank", "--schema=blank-value", '"a"')
    is_warned = done.returncode == 0 and rb"not checked against the pattern ^(?!\s*$).+" in done.stderr
    flotilla.report.check("produce warns of a pattern that it cannot check", is_warned, done.stderr)


def failures(flotilla):
    report, whole = flotilla.report, flotilla.stored("avro")[0]
    values = [framed(99_999, b"a"), whole[:-3], framed(99_999, b"b"), b"plain"]
    flotilla.send("broken", *values, whole)
    done = flotilla("consume", "broken", "--from-beginning")
    is_printed = done.returncode == 0 and done.stdout.startswith(b"\n".join(values) + b'\n{"id":')
    report.check("an unknown id and a damaged record are printed as bytes", is_printed, done.stdout[:60])
    reasons = [line.partition("because ")[2] for line in done.stderr.decode().splitlines()]
    damaged = "the record cannot be decoded: it has fewer bytes than its schema describes"
    report.check("each reason is told once", reasons == ["the schema registry has no schema 99999", damaged], reasons)
    decoded = flotilla.records("broken")[1]["decoded"]
    report.check("--json has the reason", decoded["value_error"] == damaged, decoded)
    flotilla.check_refused("an unknown subject", "has no subject 'none'", "produce", "typo", "--schema=none", "{}")
    report.check("it creates no topic", b"typo" not in flotilla("topic", "list").stdout)
    wrong = f"--schema-registry={flotilla.registry.url}/wrong"
    not_found = "/wrong: the server returned 404"
    flotilla.check_refused("a wrong path", not_found, "produce", "avro", "--schema=a", wrong, "{}")


def behind_a_proxy(flotilla, stage, form):
    """With TLS, a login, a path, and an instance before it that is down."""
    certs, port, login = stage.dir / "proxy", stage.port(), stage.dir / "login"
    certs.mkdir()
    subject = ["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"]
    subject += ["-addext", "basicConstraints=critical,CA:FALSE", "-keyout", certs / "key", "-out", certs / "cert"]
    run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *subject], check=True)
    expected = f"localhost:{port}", f"Basic {base64.b64encode('ann:pä:ss'.encode()).decode()}"

    class Proxy(BaseHTTPRequestHandler):
        def do_GET(self):
            status, body = 401, ""
            if (self.headers["Host"], self.headers["Authorization"]) == expected and self.path.startswith("/v7/"):
                status, body = http_get(flotilla.registry.url + self.path.removeprefix("/v7"), WITHIN)
            self.send_response(status)
            self.send_header("Content-Length", str(len(body.encode())))
            self.end_headers()
            self.wfile.write(body.encode())

        def log_message(self, *_):
            pass

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certs / "cert", certs / "key")
    with ThreadingHTTPServer(("127.0.0.1", port), Proxy) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        urls = json.dumps([f"https://127.0.0.1:{stage.port()}", f"https://localhost:{port}/v7/"])
        profiles = stage.dir / "profiles.toml"
        profiles.write_text(f"[default]\nschema-registry = {urls}\nschema-registry-login-file = 'login'\n")
        env = {"FLOTILLA_SCHEMA_REGISTRY": "", "FLOTILLA_PROFILES": profiles, "SSL_CERT_FILE": certs / "cert"}
        for text, encoding in ("ann:pä:ss\r\n", "utf-8-sig"), ("ann:pä:ss", "utf-16"):
            login.write_text(text, encoding)
            done = flotilla("consume", "avro", "--from-beginning", "--count=1", **env)
            is_shown = not done.stderr and json.loads(done.stdout) == form.shown
            flotilla.report.check(f"a profile with TLS and a login in {encoding}", is_shown, done.stderr)
        login.write_text("ann:wrong")
        flotilla.check_refused("a wrong password", "401 Unauthorized", "produce", "avro", "--schema=a", "{}", **env)
        server.shutdown()
