"""A bucket in memory that follows Amazon's documentation of S3, and can be made to misbehave.

It checks signatures as "Authenticating Requests: Using the Authorization Header" describes, and lists as
"ListObjectsV2" does.
"""

import base64
import hashlib
import hmac
import re
import ssl
import threading
import time
from collections import Counter
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from html import escape
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, quote, quote_plus, unquote, urlsplit

from stores import KEY, SECRET

NAME, REGION, PAGE = "backups", "eu-west-1", 3
ERRORS = {500: "InternalError", 503: "SlowDown"}
SKEW_SECONDS = 15 * 60
Reply = tuple[int, bytes, dict[str, str]]


class MockS3(ThreadingHTTPServer):
    request_queue_size = 64

    def __init__(
        self,
        port: int,
        handler: "type[Handler] | None" = None,
        tls: ssl.SSLContext | None = None,
        host: str = "127.0.0.1",
    ) -> None:
        super().__init__((host, port), handler or Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)

        self.objects: dict[str, bytes] = {}
        # What it has seen, such as "virtual", "next page" or 503.
        self.seen: Counter[object] = Counter()
        self.puts: list[str] = []
        self.secret, self.clock_ahead = SECRET, 0
        # Each of these errors answers one request.
        self.errors: list[int] = []
        self.garbles_puts = 0
        # The session token that each request must have, and the headers that a bucket policy demands of each PUT.
        self.token: str | None = None
        self.policy: dict[str, str] = {}
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_: object) -> None:
        """The tests kill its clients."""


def error(status: int, code: str, message: str = "", **headers: str) -> Reply:
    return status, f"<Error><Code>{code}</Code><Message>{message}</Message></Error>".encode(), headers


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    namespace = "http://s3.amazonaws.com/doc/2006-03-01/"
    server: MockS3

    def serve(self) -> None:
        status, body, headers = self.reply(self.rfile.read(int(self.headers.get("Content-Length", 0))))
        self.send_response(status)
        for name, value in {**headers, "Content-Length": str(len(body))}.items():
            self.send_header(name.replace("_", "-"), value)
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_DELETE = serve

    def date_time_string(self, timestamp: float | None = None) -> str:
        return super().date_time_string(time.time() + self.server.clock_ahead)

    def log_message(self, *_: object) -> None:
        pass

    def reply(self, body: bytes) -> Reply:
        store, url = self.server, urlsplit(self.path)
        query, path = dict(parse_qsl(url.query, keep_blank_values=True)), unquote(url.path)[1:]
        is_virtual = ".localhost" in self.headers["Host"]
        name, _, key = (self.headers["Host"].split(".")[0], "", path) if is_virtual else path.partition("/")
        store.seen["virtual" if is_virtual else "path"] += 1
        if refusal := self.refusal(url.path, query):
            return refusal
        if name != NAME:
            return error(404, "NoSuchBucket", "The specified bucket does not exist")
        with suppress(IndexError):
            status = store.errors.pop()
            store.seen[status] += 1
            return error(status, ERRORS[status])
        if self.command == "PUT":
            return self.put(key, body)
        if self.command == "DELETE":
            store.objects.pop(key, None)
            return 204, b"", {}
        if query.get("list-type") == "2":
            return self.page(query)
        if (found := store.objects.get(key)) is None:
            return error(404, "NoSuchKey")
        first, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
        return (206, found[first : last + 1], {}) if first < len(found) else error(416, "InvalidRange")

    def refusal(self, path: str, query: dict[str, str]) -> Reply | None:
        form = r"AWS4-HMAC-SHA256 Credential=([^/]+)/(\S+), ?SignedHeaders=(\S+), ?Signature=(\w+)"
        if not (authorization := re.fullmatch(form, self.headers.get("Authorization", ""))):
            return error(403, "AccessDenied", "Access Denied")
        key, scope, signed, presented = authorization.groups()

        must_be_signed = {name for name in map(str.lower, self.headers) if name.startswith(("x-amz-", "content-md5"))}
        if not must_be_signed | {"host"} <= set(signed.split(";")):
            return error(403, "AccessDenied", "Some headers are not signed")

        pairs = sorted((quote(name, safe=""), quote(value, safe="")) for name, value in query.items())
        parameters = "&".join(f"{name}={value}" for name, value in pairs)
        headers = "".join(f"{name}:{self.headers[name]}\n" for name in signed.split(";"))
        payload = self.headers["X-Amz-Content-Sha256"]
        request = "\n".join((self.command, quote(unquote(path)), parameters, headers, signed, payload))

        date = self.headers["X-Amz-Date"]
        text = "\n".join(("AWS4-HMAC-SHA256", date, scope, hashlib.sha256(request.encode()).hexdigest()))
        signature = f"AWS4{self.server.secret}".encode()
        for part in (*scope.split("/"), text):
            signature = hmac.digest(signature, part.encode(), "sha256")

        signed_at = datetime.strptime(date, "%Y%m%dT%H%M%SZ").replace(tzinfo=UTC).timestamp()
        if scope.split("/")[1] != REGION:
            return error(400, "AuthorizationHeaderMalformed", "the region is wrong", x_amz_bucket_region=REGION)
        if (key, signature.hex()) != (KEY, presented):
            return error(403, "SignatureDoesNotMatch", f"Check your key</Message><CanonicalRequest>{request}")
        if self.headers.get("X-Amz-Security-Token") != self.server.token:
            return error(400, "InvalidToken", "The token is not valid")
        if abs(time.time() + self.server.clock_ahead - signed_at) > SKEW_SECONDS:
            return error(403, "RequestTimeTooSkewed", "The time of the request is too far off")
        return None

    def put(self, key: str, body: bytes) -> Reply:
        store = self.server
        if any(self.headers.get(name) != value for name, value in store.policy.items()):
            return error(403, "AccessDenied", "The bucket policy denies this PUT")
        if store.garbles_puts > 0 and "/partitions/" in key:
            store.garbles_puts, body = store.garbles_puts - 1, body[:-1] + b"?"
        actual = base64.b64encode(hashlib.md5(body).digest()).decode()
        if self.headers.get("Content-MD5") != actual:
            return error(400, "BadDigest")
        store.objects[key] = body
        store.puts.append(key)
        return 200, b"", {}

    def page(self, query: dict[str, str]) -> Reply:
        prefix = query.get("prefix", "")
        objects = dict(self.server.objects)
        after = base64.b64decode(query.get("continuation-token", "")).decode()
        self.server.seen["next page"] += bool(after)
        rests = (key.removeprefix(prefix).partition(query["delimiter"]) for key in objects if key.startswith(prefix))
        names = sorted(name for name in {prefix + first + slash for first, slash, _ in rests} if name > after)
        encoding = query.get("encoding-type")
        encoded = partial(quote_plus, safe="/") if encoding else escape
        items = [
            f"<CommonPrefixes><Prefix>{encoded(name)}</Prefix></CommonPrefixes>"
            if name.endswith("/")
            else f"<Contents><Key>{encoded(name)}</Key><LastModified>2026-01-01T00:00:00.000Z</LastModified>"
            f"<ETag>&quot;0&quot;</ETag><Size>{len(objects[name])}</Size><StorageClass>STANDARD</StorageClass></Contents>"
            for name in names[:PAGE]
        ]
        if len(names) > PAGE:
            token = base64.b64encode(names[PAGE - 1].encode()).decode()
            items.append(f"<NextContinuationToken>{token}</NextContinuationToken>")
        head = f"<Name>{NAME}</Name><IsTruncated>{str(len(names) > PAGE).lower()}</IsTruncated>"
        head += f"<EncodingType>{encoding}</EncodingType>" if encoding else ""
        namespace = f'xmlns="{self.namespace}"'
        return (
            200,
            f'<?xml version="1.0"?><ListBucketResult {namespace}>{head}{"".join(items)}</ListBucketResult>'.encode(),
            {},
        )
