"""Requests to the HTTP ports of a cluster with TLS."""

import json
import ssl
import urllib.error
import urllib.request

from system.harness.nodes import Nodes
from until import until

from .authority import Authority


class HttpsClient:
    """A client of node 1 with a new certificate for `user`, or without a certificate."""

    def __init__(self, nodes: Nodes, user: str | None = None) -> None:
        assert nodes.certs, "the cluster needs with_tls"
        self._node = nodes[1]
        self._authority = nodes.certs / "ca.pem"
        self._context = ssl.create_default_context(cafile=self._authority)

        self.certificate = Authority(nodes.certs).issue(user, f"/CN={user}") if user else None
        if self.certificate:
            self._context.load_cert_chain(self.certificate)

    def send(
        self, method: str, target: str, body: object = None, listener: str = "http", authorization: str | None = None
    ) -> tuple[int, str]:
        """Sends `body` as JSON, and returns the status and the text of the response."""
        url = f"https://{self._node.address(listener)}{target}"
        data = None if body is None else json.dumps(body).encode()
        headers = {"Authorization": authorization} if authorization else {}
        request = urllib.request.Request(url, data, headers, method=method)

        try:
            with urllib.request.urlopen(request, timeout=60, context=self._context) as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as refusal:
            return refusal.code, refusal.read().decode()

    def kafka_config(self) -> dict[str, str]:
        """The settings with which librdkafka connects as the same user."""
        return {
            "bootstrap.servers": self._node.bootstrap,
            "security.protocol": "SSL",
            "ssl.ca.location": str(self._authority),
            "ssl.certificate.location": str(self.certificate),
            "ssl.key.location": str(self.certificate),
        }


def require_logins(nodes: Nodes) -> None:
    """Turns access control on, with the superuser `root`."""
    nodes.run("cluster", "superuser", "root")
    nodes.run("cluster", "access", "on")

    anonymous = HttpsClient(nodes)
    until("the broker requires logins", lambda: anonymous.send("GET", "/topics")[0] == 401, 60)
