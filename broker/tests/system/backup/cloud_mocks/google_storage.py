"""The XML API of Google Cloud Storage. It resembles S3, but has its own namespace and also accepts bearer tokens."""

import base64
import json
import time
from pathlib import Path

from stage import run
from system.backup.s3_mock import Handler, MockS3, Reply, error

EMAIL = "backup@acme.iam.gserviceaccount.com"
METADATA_TOKEN = "ya29.from-the-metadata-server"
SCOPES = {f"https://www.googleapis.com/auth/{name}" for name in ("cloud-platform", "devstorage.read_write")}


class MockGoogle(MockS3):
    def __init__(self, port: int, folder: Path) -> None:
        self.folder = folder
        self.key_file = folder / "service-account.json"
        self.key_id = ""
        self.verified: set[str] = set()
        self.rotate_key("first")
        super().__init__(port, GoogleHandler)

    def rotate_key(self, key_id: str) -> None:
        """Replaces the key of the service account and its file. The old key stops working."""
        private = self.folder / f"{key_id}.key"
        run(["openssl", "genpkey", "-algorithm", "RSA", "-out", private], check=True)

        account = {"type": "service_account", "client_email": EMAIL}
        key = {"private_key_id": key_id, "private_key": private.read_text()}
        self.key_file.write_text(json.dumps(account | key, indent=2), encoding="utf-8-sig", newline="\r\n")
        self.key_id = key_id

    def accepts(self, token: str) -> bool:
        """Whether the token comes from the metadata server, or is a JWT that the service account has signed."""
        if token == METADATA_TOKEN:
            return True
        if token.count(".") != 2:
            return False

        header, claims = (json.loads(_decoded(part)) for part in token.split(".")[:2])
        is_current = header["alg"] == "RS256" and header["kid"] == self.key_id and claims["exp"] > time.time()
        is_ours = claims["iss"] == claims["sub"] == EMAIL and claims["scope"] in SCOPES
        return is_current and is_ours and self._has_valid_signature(token)

    def _has_valid_signature(self, token: str) -> bool:
        if token not in self.verified:
            text, _, signature = token.rpartition(".")
            stem = self.folder / f"jwt-{time.monotonic_ns()}"
            stem.write_text(text)
            stem.with_suffix(".sig").write_bytes(_decoded(signature))

            key = self.folder / f"{self.key_id}.key"
            verify = ["openssl", "dgst", "-sha256", "-prverify", key, "-signature", stem.with_suffix(".sig"), stem]
            if run(verify).returncode == 0:
                self.verified.add(token)
        return token in self.verified


class GoogleHandler(Handler):
    namespace = "http://doc.s3.amazonaws.com/2006-03-01"
    server: MockGoogle

    def refusal(self, path: str, query: dict[str, str]) -> Reply | None:
        kind, _, token = self.headers.get("Authorization", "").partition(" ")
        if kind != "Bearer":
            return super().refusal(path, query)
        return None if self.server.accepts(token) else error(401, "AuthenticationRequired", "Invalid credentials")


def _decoded(text: str) -> bytes:
    return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))
