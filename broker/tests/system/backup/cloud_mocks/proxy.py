"""An HTTP proxy that demands a password. It knows one host, which does not exist elsewhere, and maps it to loopback."""

import base64
import http.client
import select
import socket
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

HOST = "store.invalid"
LOGIN = "ann:a-password-that-no-log-may-have"


class Proxy(ThreadingHTTPServer):
    def __init__(self, port: int) -> None:
        super().__init__(("127.0.0.1", port), Handler)
        self.url = f"http://{LOGIN}@127.0.0.1:{port}"
        self.methods: set[str] = set()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_: object) -> None:
        """The tests kill its clients."""


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Proxy

    def admits(self, host: str | None) -> bool:
        self.server.methods.add(self.command)
        has_login = self.headers.get("Proxy-Authorization") == f"Basic {base64.b64encode(LOGIN.encode()).decode()}"
        if not has_login or host != HOST:
            self.send_error(403 if has_login else 407)
        return has_login and host == HOST

    def do_CONNECT(self) -> None:
        host, _, port = self.path.partition(":")
        if not self.admits(host):
            return

        self.close_connection = True
        with socket.create_connection(("127.0.0.1", int(port))) as store:
            self.send_response(200)
            self.end_headers()

            peers = {self.connection: store, store: self.connection}
            while True:
                source = select.select(list(peers), [], [])[0][0]
                if not (data := source.recv(1 << 16)):
                    return
                peers[source].sendall(data)

    def forward(self) -> None:
        url = urlsplit(self.path)
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if not self.admits(url.hostname):
            return

        del self.headers["Proxy-Authorization"]
        store = http.client.HTTPConnection("127.0.0.1", url.port)
        store.request(self.command, url._replace(scheme="", netloc="").geturl(), body, dict(self.headers))
        response = store.getresponse()
        content = response.read()
        store.close()

        self.send_response(response.status)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_PUT = do_DELETE = forward

    def log_message(self, *_: object) -> None:
        pass
