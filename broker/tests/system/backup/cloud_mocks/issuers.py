"""One server for all endpoints that issue credentials. Each endpoint demands what its provider documents."""

import json
import threading
import time
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

from stores import KEY, SECRET

from .azurite import access_token
from .google_storage import METADATA_TOKEN

# What the platform has given to the process, and the session token of AWS that it gets in exchange.
PROOF = "a-proof-that-no-log-may-have"
SESSION = "a-session-that-no-log-may-have"
ROLE = "arn:aws:iam::111122223333:role/backup"
STORAGE = "https://storage.azure.com"


class Issuers(ThreadingHTTPServer):
    def __init__(self, port: int, folder: Path) -> None:
        super().__init__(("127.0.0.1", port), Handler)
        # The paths of all requests.
        self.seen: list[str] = []

        token_file = folder / "token"
        token_file.write_text(PROOF)
        url = f"http://127.0.0.1:{port}"
        # With these variables, no kind of role uses a default address.
        self.variables = {
            "AWS_WEB_IDENTITY_TOKEN_FILE": str(token_file),
            "AWS_ROLE_ARN": ROLE,
            "AWS_ENDPOINT_URL_STS": f"{url}/sts",
            "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{url}/v1/credentials",
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(token_file),
            "AWS_EC2_METADATA_SERVICE_ENDPOINT": url,
            "GCE_METADATA_HOST": f"127.0.0.1:{port}",
            "AZURE_FEDERATED_TOKEN_FILE": str(token_file),
            "AZURE_TENANT_ID": "tenant",
            "AZURE_CLIENT_ID": "client",
            "AZURE_AUTHORITY_HOST": f"{url}/",
            "AZURE_POD_IDENTITY_AUTHORITY_HOST": url,
            "IDENTITY_ENDPOINT": f"{url}/msi/token",
            "IDENTITY_HEADER": PROOF,
        }
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_: object) -> None:
        """The tests kill its clients."""


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Issuers

    def serve(self) -> None:
        url = urlsplit(self.path)
        form = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        fields = dict(parse_qsl(url.query) + parse_qsl(form))
        self.server.seen.append(url.path)

        request = f"{self.command} {url.path}"
        answer = self.aws(request, fields) or self.google(request) or self.azure(request, fields)
        body = (answer or json.dumps({"error": "access_denied"})).encode()

        self.send_response(200 if answer else 403)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_POST = serve

    def log_message(self, *_: object) -> None:
        pass

    def aws(self, request: str, fields: dict[str, str]) -> str | None:
        expiry = (datetime.now(UTC) + timedelta(hours=1)).strftime("%Y-%m-%dT%H:%M:%SZ")
        keys = {"AccessKeyId": KEY, "SecretAccessKey": SECRET, "Expiration": expiry}
        exchange = {"Action": "AssumeRoleWithWebIdentity", "RoleArn": ROLE, "WebIdentityToken": PROOF}
        has_ticket = self.headers.get("X-aws-ec2-metadata-token") == "ticket=="

        match request:
            case "POST /sts" if exchange.items() <= fields.items() and "RoleSessionName" in fields:
                xml = "".join(f"<{name}>{value}</{name}>" for name, value in (keys | {"SessionToken": SESSION}).items())
                for name in ("Credentials", "AssumeRoleWithWebIdentityResult", "AssumeRoleWithWebIdentityResponse"):
                    xml = f"<{name}>{xml}</{name}>"
                return xml
            case "GET /v1/credentials" if self.headers.get("Authorization") == PROOF:
                return json.dumps(keys | {"Token": SESSION})
            case "PUT /latest/api/token" if "X-aws-ec2-metadata-token-ttl-seconds" in self.headers:
                return "ticket=="
            case "GET /latest/meta-data/iam/security-credentials/" if has_ticket:
                return "backup"
            case "GET /latest/meta-data/iam/security-credentials/backup" if has_ticket:
                return json.dumps(keys | {"Code": "Success", "Token": SESSION})
        return None

    def google(self, request: str) -> str | None:
        is_for_token = request == "GET /computeMetadata/v1/instance/service-accounts/default/token"
        if is_for_token and self.headers.get("Metadata-Flavor") == "Google":
            return json.dumps({"access_token": METADATA_TOKEN, "expires_in": 3599, "token_type": "Bearer"})
        return None

    def azure(self, request: str, fields: dict[str, str]) -> str | None:
        token = {"access_token": access_token(), "token_type": "Bearer"}
        login = {"client_id": "client", "grant_type": "client_credentials", "scope": f"{STORAGE}/.default"}
        has_proof = PROOF in (fields.get("client_assertion"), fields.get("client_secret"))
        is_for_storage = fields.get("resource") == STORAGE and "api-version" in fields
        # A managed identity gets its times as strings.
        identity = token | {"expires_in": "3599", "expires_on": str(int(time.time()) + 3599)}

        match request:
            case "POST /tenant/oauth2/v2.0/token" if has_proof and login.items() <= fields.items():
                return json.dumps(token | {"expires_in": 3599})
            case "GET /metadata/identity/oauth2/token" if is_for_storage and self.headers.get("Metadata") == "true":
                return json.dumps(identity)
            case "GET /msi/token" if is_for_storage and self.headers.get("X-Identity-Header") == PROOF:
                return json.dumps(identity)
        return None
