"""Certificates from `openssl`, as a company's own authority issues them."""

from pathlib import Path

from stage import run

NEW_KEY = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "90"]


class Authority:
    """Uses the files of `flotilla certs init --dir DIRECTORY`, and creates them if the directory does not exist."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.file = directory / "ca.pem"
        self._key = directory.with_name(f"{directory.name}-ca.key")

        if not directory.exists():
            directory.mkdir()
            files = ["-keyout", self._key, "-out", self.file]
            run(["openssl", "req", "-x509", *NEW_KEY, "-subj", f"/CN={directory.name}", *files], check=True)

    def issue(self, name: str, subject: str, hosts: str = "IP:127.0.0.1") -> Path:
        """Returns a file with the private key and the certificate."""
        key, certificate, both = (self.directory / f"{name}.{kind}" for kind in ("key", "crt", "pem"))
        signer = ["-CA", self.file, "-CAkey", self._key]
        extensions = ["-addext", "basicConstraints=CA:FALSE", "-addext", f"subjectAltName={hosts}"]
        request = ["-utf8", "-multivalue-rdn", "-subj", subject, "-keyout", key, "-out", certificate]
        run(["openssl", "req", "-x509", *NEW_KEY, *signer, *extensions, *request], check=True)

        both.write_text(key.read_text() + certificate.read_text())
        return both
