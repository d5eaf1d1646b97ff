"""An identity provider whose tokens clients can show in place of a password."""

import base64
import json
import time

from stage import run

ISSUER = "https://login.example"
AUDIENCE = "flotilla"


class Provider:
    def __init__(self, directory):
        self._key = directory / "provider.key"
        run(["openssl", "genrsa", "-out", self._key, "2048"], check=True)
        modulus = run(["openssl", "rsa", "-in", self._key, "-noout", "-modulus"], check=True).stdout
        number = _text(bytes.fromhex(modulus.strip().removeprefix("Modulus=")))
        self.public_keys = directory / "provider.json"
        self.public_keys.write_text(json.dumps({"keys": [{"kty": "RSA", "kid": "1", "n": number, "e": "AQAB"}]}))
        self.flags = [f"--token-keys={self.public_keys}", f"--token-issuer={ISSUER}", f"--token-audience={AUDIENCE}"]

    def token(self, user, seconds=600, audience_claim="aud"):
        """A signed token, and the time when it ends."""
        end = int(time.time()) + seconds
        claims = {"iss": ISSUER, audience_claim: AUDIENCE, "sub": user, "exp": end}
        signed = ".".join(_text(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "1"}, claims))
        unsigned = self._key.with_suffix(".unsigned")
        unsigned.write_text(signed)
        signature = self._key.with_suffix(".signature")
        run(["openssl", "dgst", "-sha256", "-sign", self._key, "-out", signature, unsigned], check=True)
        return f"{signed}.{_text(signature.read_bytes())}", end


def _text(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()
