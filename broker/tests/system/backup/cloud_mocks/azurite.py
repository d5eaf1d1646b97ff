"""Azurite, Microsoft's emulator of Azure Blob Storage. It verifies account keys and shared access signatures."""

import base64
import hmac
import json
import shutil
import ssl
import time
import urllib.request
from pathlib import Path
from urllib.parse import urlencode

from stage import Stage, run, target_directory
from stores import wait_listening

# Later versions need Node 21 or more.
PACKAGE = "azurite@3.35.0"
PACKAGES = target_directory() / "e2e/azurite"
PROGRAM = PACKAGES / "node_modules/.bin/azurite-blob"
ACCOUNT = "acme"
ACCOUNT_KEY = base64.b64encode(b"an account key that no log may have").decode()
VERSION = "2020-10-02"


def install() -> bool:
    """Gets Azurite from npm, unless that was done before. Returns whether it exists."""
    if not PROGRAM.exists() and shutil.which("npm"):
        quiet = ["--no-audit", "--no-fund", "--ignore-scripts"]
        run(["npm", "install", "--prefix", PACKAGES, *quiet, PACKAGE], within=900, check=True)
    return bool(PROGRAM.exists())


class Azurite:
    """Serves the container `backups` over TLS, without which Azurite accepts no token."""

    def __init__(self, stage: Stage, certs: Path) -> None:
        port = stage.port()
        self.endpoint = f"https://127.0.0.1:{port}/{ACCOUNT}"
        self.url = f"az://backups/a+b c?account={ACCOUNT}&endpoint={self.endpoint}"
        self.tls = ssl.create_default_context(cafile=certs / "ca.pem")

        argv = [PROGRAM, "--blobHost", "127.0.0.1", "--blobPort", port, "--inMemoryPersistence", "--disableTelemetry"]
        argv += ["--oauth", "basic", "--cert", certs / "server.pem", "--key", certs / "server.key"]
        accounts = {"AZURITE_ACCOUNTS": f"{ACCOUNT}:{ACCOUNT_KEY}"}
        self.process = stage.process("azurite", argv, env=accounts, cwd=stage.dir).start()
        wait_listening(port)

        self.request("PUT", "backups?restype=container")

    def request(self, method: str, path: str, headers: dict[str, str] | None = None) -> str:
        url = f"{self.endpoint}/{path}"
        login = {"Authorization": f"Bearer {access_token()}", "x-ms-version": VERSION}
        request = urllib.request.Request(url, method=method, headers=login | (headers or {}))

        with urllib.request.urlopen(request, timeout=30, context=self.tls) as response:
            return str(response.read().decode())


def shared_access_signature(permissions: str) -> str:
    """An account SAS for containers and blobs, as "Create an account SAS" describes it."""
    expiry = "2200-01-01T00:00:00Z"
    text = "\n".join((ACCOUNT, permissions, "b", "co", "", expiry, "", "", VERSION, ""))
    signature = base64.b64encode(hmac.digest(base64.b64decode(ACCOUNT_KEY), text.encode(), "sha256")).decode()
    return urlencode({"sv": VERSION, "ss": "b", "srt": "co", "sp": permissions, "se": expiry, "sig": signature})


def access_token() -> str:
    """A token of Microsoft Entra ID. Azurite checks its issuer, audience and times, but not its signature."""
    now = int(time.time())
    claims = {"aud": "https://storage.azure.com", "iss": "https://sts.windows.net/tenant/"}
    times = {"iat": now - 60, "nbf": now - 60, "exp": now + 3600}

    parts = [json.dumps({"typ": "JWT", "alg": "RS256"}), json.dumps(claims | times), "unsigned"]
    return ".".join(base64.urlsafe_b64encode(part.encode()).decode().rstrip("=") for part in parts)
