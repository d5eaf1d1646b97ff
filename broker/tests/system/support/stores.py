"""S3-compatible servers on loopback, and the commands that use a bucket."""

import base64
import json
import os
import shutil
import socket
import subprocess
import time
from pathlib import Path
from typing import Any

from cluster import NOT_YET, Cluster
from stage import Process, Stage, binary, http_get, installing, run, target_directory
from until import until

WITHIN = 120
KEY, SECRET = "AKIAFLOTILLATEST", "a/secret+that/no/log/may/have"
PROGRAMS = target_directory() / "e2e/stores/bin"


@installing("micromamba")
def install() -> bool:
    """Gets rclone, SeaweedFS and MinIO from conda-forge, unless that was done before. Returns whether they exist."""
    if not (PROGRAMS / "minio").exists() and shutil.which("micromamba"):
        action = "install" if PROGRAMS.exists() else "create"
        servers = ["rclone=1.73.3", "seaweedfs=4.18", "minio-server=2025.01.20.14.49.07"]
        wanted = ["--override-channels", "-c", "conda-forge", *servers]
        run(["micromamba", action, "-q", "-y", "-p", PROGRAMS.parent, *wanted], within=900, check=True)
    return bool((PROGRAMS / "minio").exists())


def forget_variables() -> None:
    """Keeps the credentials of the user's shell away from the programs that a test starts."""
    for name in list(os.environ):
        if name.startswith(("AWS_", "AZURE_", "GOOGLE_", "GCE_", "IDENTITY_")):
            del os.environ[name]


class Bucket:
    """`url` has a prefix. The keys are saved as on Windows."""

    def __init__(self, stage: Stage, url: str, secret: str = SECRET) -> None:
        self.url, self.keys = url, stage.dir / f"keys-{len(secret)}"
        text = f"[default]\r\naws_access_key_id = {KEY}\r\naws_secret_access_key = {secret}\r\n"
        self.keys.write_text(text, encoding="utf-8-sig")
        self.flags = ["--bucket", url, "--bucket-keys", str(self.keys)]
        self.env: dict[str, str] = {}

    def give_to(self, cluster: Cluster, interval: str = "1s") -> Cluster:
        for process in cluster.brokers.values():
            self.give(process, interval)
        return cluster

    def give(self, process: Process, interval: str = "1s") -> None:
        process.argv += [*self.flags, "--backup-interval", interval]
        process.env |= self.env

    def argv(self, *words: object) -> list[object]:
        return [binary("flotilla"), "restore", *self.flags, *words]

    def restore(self, *words: object) -> "subprocess.CompletedProcess[str]":
        done: subprocess.CompletedProcess[str] = run(self.argv(*words), within=5 * WITHIN, env=self.env)
        return done


class Rclone(Bucket):
    """`rclone serve s3`. The objects are the files in `files`."""

    def __init__(self, stage: Stage, tls: bool = False) -> None:
        port, root = stage.port(), stage.dir / f"rclone-{tls}"
        super().__init__(stage, f"{'https://localhost' if tls else 'http://127.0.0.1'}:{port}/backups/my cluster")
        self.files = root / "backups/my cluster"
        self.files.parent.mkdir(parents=True)
        argv = [PROGRAMS / "rclone", "serve", "s3", root, "--addr", f"127.0.0.1:{port}", "--config", ""]
        argv += ["--auth-key", f"{KEY},{SECRET}", "--etag-hash", ""]
        if tls:
            certs = stage.dir / "store-certs"
            run([binary("manager"), "certs", "init", "--dir", certs], check=True)
            run([binary("manager"), "certs", "node", 1, "--dir", certs], check=True)
            argv += ["--cert", certs / "node-1.pem", "--key", certs / "node-1.key"]
            self.env = {"AWS_CA_BUNDLE": str(certs / "ca.pem")}
        self.port, self.process = port, stage.process(root.name, argv).start()
        wait_listening(port)

    def replace(self, file: Path, content: bytes | None) -> None:
        """Changes or deletes an object while the server is down, because that remembers its files."""
        self.process.kill()
        if content is None:
            file.unlink()
        else:
            file.write_bytes(content)
        self.process.start()
        wait_listening(self.port)


class Seaweed(Bucket):
    def __init__(self, stage: Stage) -> None:
        services = ("master", "volume", "filer", "s3")
        ports = {f"{name}.port{kind}": stage.port() for name in services for kind in ("", ".grpc")}
        super().__init__(stage, f"http://127.0.0.1:{ports['s3.port']}/backups/a/b")
        root, users = stage.dir / "seaweed", stage.dir / "seaweed.json"
        root.mkdir()
        user = {"name": "flotilla", "credentials": [{"accessKey": KEY, "secretKey": SECRET}], "actions": ["Admin"]}
        users.write_text(json.dumps({"identities": [user]}))
        flags = [f"-{name}={port}" for name, port in ports.items()]
        flags += ["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3.port.iceberg=0", "-master.telemetry=false"]
        flags += ["-master.volumeSizeLimitMB=64", "-volume.max=20", "-volume.minFreeSpace=0", f"-s3.config={users}"]
        stage.process("seaweed", [PROGRAMS / "weed", "server", "-s3", f"-dir={root}", *flags], cwd=root).start()
        wait_listening(ports["s3.port"])
        login = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{KEY}:{SECRET}"]
        run(["curl", "-fsS", "-X", "PUT", *login, f"http://127.0.0.1:{ports['s3.port']}/backups"], check=True)


class Minio(Bucket):
    """The URL asks for encryption with the key of MinIO's built-in KMS. The objects are the folders in `files`."""

    def __init__(self, stage: Stage) -> None:
        self.port = stage.port()
        server = f"http://127.0.0.1:{self.port}"
        super().__init__(stage, f"{server}/backups/a+b c?encryption=aws:kms&encryption-key=Backup")
        self.files = stage.dir / "minio/backups"

        env = {"MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": SECRET, "MINIO_DOMAIN": "localhost"}
        env |= {"MINIO_KMS_SECRET_KEY": f"Backup:{base64.b64encode(os.urandom(32)).decode()}"}
        env |= {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_CALLHOME_ENABLE": "off", "HOME": str(stage.dir)}
        argv = [PROGRAMS / "minio", "server", self.files.parent, "--address", f"127.0.0.1:{self.port}"]
        stage.process("minio", argv, env=env).start()

        until("MinIO creates the bucket", lambda: self.put("backups"), WITHIN, every=0.3)

    def put(self, path: str) -> bool:
        """Creates a bucket or empty objects. `path` is escaped, and may contain a range such as [1-9]."""
        login = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{KEY}:{SECRET}"]
        headers = ["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "-H", "Content-Length: 0"]
        argv = ["curl", "-fsS", "--fail-early", "-X", "PUT", *login, *headers, f"http://127.0.0.1:{self.port}/{path}"]
        return bool(run(argv, within=WITHIN).returncode == 0)


def wait_listening(port: int) -> None:
    def connects() -> bool:
        socket.create_connection(("127.0.0.1", port), 1).close()
        return True

    until("the store listens", connects, WITHIN, ignoring=OSError)


def status(cluster: Cluster) -> dict[str, Any]:
    found: dict[str, Any] = json.loads(cluster.manager("status", "--json").stdout)
    return found


def wait_backed_up(cluster: Cluster, more: float = 2) -> None:
    """Waits until the recovery point is so many seconds after now. Two of them bring the offsets of groups."""
    wanted = (time.time() + more) * 1000

    def has_passed() -> bool:
        found = status(cluster)
        if ((found["backup"] or {}).get("recovery_point_ms") or 0) < wanted:
            raise ValueError(found["backup"], found["problems"])
        return True

    until("the recovery point passes", has_passed, WITHIN, every=0.5, ignoring=NOT_YET)


def wait_bucket(cluster: Cluster) -> None:
    until("the cluster has a bucket", lambda: status(cluster)["backup"], WITHIN, every=0.2, ignoring=NOT_YET)


def wait_problem(cluster: Cluster, text: str) -> str:
    def problem() -> str:
        problems = status(cluster)["problems"]
        if not any(text in it for it in problems):
            raise ValueError(problems)
        return next(str(it) for it in problems if text in it)

    return str(until(f"the status says {text!r}", problem, WITHIN, every=0.3, ignoring=NOT_YET))


def metric(cluster: Cluster, name: str) -> list[float]:
    """Its value on each running broker."""
    running = (broker for broker, process in cluster.brokers.items() if process.alive)
    lines = (
        line for broker in running for line in http_get(f"http://{cluster.queue(broker)}/metrics", 30)[1].split("\n")
    )
    return [float(line.split()[1]) for line in lines if line.startswith(f"{name} ")]


def fill(bootstrap: str, topic: str, megabytes: int) -> None:
    """With records of 1,000 bytes."""
    command = f'yes {"x" * 1000} | head -n {megabytes * 1000} | "$0" produce {topic} --bootstrap {bootstrap}'
    run(["sh", "-c", command, binary("flotilla")], within=5 * WITHIN, check=True)
