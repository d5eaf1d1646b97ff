"""OAuth keys from an HTTPS URL."""

import ssl
import threading
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from provider import AUDIENCE, ISSUER, Provider
from until import until

from .authority import Authority


def logs_in(nodes, provider, **options):
    settings = {"security.protocol": "SASL_SSL", "sasl.mechanism": "OAUTHBEARER", "log_level": 0}
    settings |= {"ssl.ca.location": str(nodes.certs / "ca.pem"), "oauth_cb": lambda _: provider.token("ann", **options)}
    admin = AdminClient({"bootstrap.servers": nodes.bootstrap, **settings})

    admin.poll(0)
    return admin.list_topics(timeout=5).brokers


def test_the_keys_follow_the_provider_and_outlast_its_outage_and_a_restart(stage, start_nodes):
    public = Authority(stage.dir / "public-ca")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(public.issue("provider", "/CN=provider"))

    site = stage.dir / "site"
    site.mkdir()
    server = HTTPServer(("127.0.0.1", stage.port()), partial(SimpleHTTPRequestHandler, directory=site))
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()

    provider = Provider(site)
    url = f"https://127.0.0.1:{server.server_port}/{provider.public_keys.name}"
    config = f'token-keys = "{url}"\ntoken-issuer = "{ISSUER}"\ntoken-audience = "{AUDIENCE}"\n'
    nodes = start_nodes(1, with_tls=True, config=config, env={"SSL_CERT_FILE": str(public.file)})
    until("the first key is accepted", lambda: logs_in(nodes, provider), 60, ignoring=KafkaException)

    rotated = Provider(site)
    until("the second key is accepted", lambda: logs_in(nodes, rotated), 60, ignoring=KafkaException)

    server.shutdown()
    server.server_close()
    nodes[1].restart()
    status = nodes.wait_notice("cannot load the keys of the identity provider", "still uses the previous keys")
    assert status["problems"] == []
    until("the saved key is accepted", lambda: logs_in(nodes, rotated), 60, ignoring=KafkaException)
