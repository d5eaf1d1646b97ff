"""An identity provider and a schema registry behind a proxy, a firewall and a redirect, with their own certificate."""

import json
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from confluent_kafka import KafkaException

from provider import AUDIENCE, ISSUER, Provider
from stage import binary, run
from system.backup.cloud_mocks.proxy import HOST, Proxy
from until import until

from .authority import NEW_KEY, Authority
from .test_token_keys import logs_in


class Site(ThreadingHTTPServer):
    """Serves `pages` under /new, and redirects to them from /old. Only the proxy knows its host."""

    def __init__(self, stage):
        super().__init__(("127.0.0.1", stage.port()), Handler)
        self.url = f"https://{HOST}:{self.server_port}"
        self.pages = {}
        self.certificate = stage.dir / "site.pem"

        key = stage.dir / "site.key"
        files = ["-keyout", key, "-out", self.certificate]
        run(["openssl", "req", "-x509", *NEW_KEY, "-subj", f"/CN={HOST}", *files], check=True)

        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.certificate, key)
        self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        _, folder, name = self.path.split("/", 2)
        if "User-Agent" not in self.headers or "Proxy-Authorization" in self.headers:
            self.respond(403)
        elif folder == "old":
            self.respond(301, Location=f"/new/{name}")
        elif folder == "plain":
            self.respond(301, Location=f"http://{HOST}/new/{name}")
        else:
            self.respond(200, self.server.pages[name.partition("?")[0]].encode())

    def respond(self, status, body=b"", **headers):
        self.send_response(status)
        for name, value in {"Content-Length": str(len(body)), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@pytest.fixture
def site(stage):
    with Site(stage) as site, Proxy(stage.port()) as proxy:
        site.env = {"HTTPS_PROXY": proxy.url, "NO_PROXY": "other.invalid", "SSL_CERT_FILE": str(site.certificate)}
        yield site

        site.shutdown()
        proxy.shutdown()


def test_a_broker_gets_the_keys_and_accepts_a_token_without_aud(stage, start_nodes, site):
    provider = Provider(stage.dir)
    site.pages["keys"] = provider.public_keys.read_text()
    settings = {"keys": f"{site.url}/old/keys", "issuer": ISSUER, "audience": AUDIENCE, "audience-claim": "client_id"}
    config = "".join(f'token-{name} = "{value}"\n' for name, value in settings.items())

    nodes = start_nodes(1, with_tls=True, config=config, env=site.env)

    def is_accepted():
        return logs_in(nodes, provider, audience_claim="client_id")

    until("the token is accepted", is_accepted, 60, ignoring=KafkaException)


def test_a_command_gets_a_schema_but_only_from_a_trusted_and_encrypted_site(start_nodes, site):
    schema = json.dumps({"id": 1, "version": 1, "subject": "numbers", "schema": '"int"'})
    site.pages = {"subjects/numbers/versions/latest": schema, "schemas/ids/1": schema}
    nodes = start_nodes(1)
    nodes.run("topic", "create", "numbers", "--partitions", 1)

    def produce(folder, env):
        flags = ["--schema=numbers", f"--schema-registry={site.url}/{folder}", "-b", nodes.bootstrap]
        return run([binary("flotilla"), "produce", "numbers", *flags, "7"], env=env)

    done = produce("old", site.env)
    assert done.returncode == 0, done.stderr

    assert "redirected from https to http" in produce("plain", site.env).stderr

    stranger = Authority(site.certificate.parent / "stranger")
    assert "set SSL_CERT_FILE" in produce("old", site.env | {"SSL_CERT_FILE": str(stranger.file)}).stderr
