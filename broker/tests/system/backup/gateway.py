"""A proxy in front of the mock of S3, with which a case refuses chosen requests or changes the answers to them."""

import http.client
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote, urlsplit

from recovery.bucket import Bucket
from stage import Stage
from stores import KEY, SECRET

from .s3_mock import NAME, REGION, MockS3

# A status and an error code of S3.
Refusal = tuple[int, str]
SLOW_DOWN: Refusal = (503, "SlowDown")
ACCESS_DENIED: Refusal = (403, "AccessDenied")


class Gateway(ThreadingHTTPServer):
    """Use it as a context manager."""

    def __init__(self, stage: Stage) -> None:
        super().__init__(("127.0.0.1", stage.port()), _Handler)
        self.store = MockS3(stage.port())
        keys = {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET}
        self.bucket = Bucket(f"http://127.0.0.1:{self.server_port}/{NAME}?region={REGION}", keys)

        # Takes the method and the path of a request.
        self.refusal: Callable[[str, str], Refusal | None] = lambda _method, _path: None
        self.refused = 0
        # Takes the body of a list.
        self.edit_list: Callable[[bytes], bytes] = lambda body: body
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_: object) -> None:
        for server in (self, self.store):
            server.shutdown()
            server.server_close()

    def refuse(self, refusal: Refusal, method: str = "", folder: str = "") -> None:
        """Refuses the requests with this method for the keys in this folder. An empty value matches all."""
        self.refusal = lambda asked, path: refusal if method in ("", asked) and folder in path else None

    def allow_all(self) -> None:
        self.refusal = lambda _method, _path: None

    def has(self, value: str) -> bool:
        return any(value.encode() in content for content in list(self.store.objects.values()))

    def handle_error(self, *_: object) -> None:
        """The tests kill its clients."""


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Gateway

    def serve(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if refusal := self.server.refusal(self.command, unquote(urlsplit(self.path).path)):
            self.server.refused += 1
            status, code = refusal
            self._answer(status, {}, f"<Error><Code>{code}</Code><Message>Refused</Message></Error>".encode())
        else:
            self._forward(body)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve

    def _forward(self, body: bytes) -> None:
        # The Host header stays as it is, because the signature covers it.
        connection = http.client.HTTPConnection("127.0.0.1", self.server.store.server_port, timeout=60)
        connection.request(self.command, self.path, body, dict(self.headers))
        response = connection.getresponse()
        content = response.read()
        connection.close()

        headers = dict(response.getheaders())
        if b"<ListBucketResult" in content[:200]:
            content = self.server.edit_list(content)
            del headers["Content-Length"]
        self._answer(response.status, headers, content)

    def _answer(self, status: int, headers: dict[str, str], content: bytes) -> None:
        self.send_response_only(status)
        for name, value in {"Content-Length": str(len(content)), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(content)

    def log_message(self, *_: object) -> None:
        pass
