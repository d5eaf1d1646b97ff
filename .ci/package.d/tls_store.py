"""Both images with a bucket behind HTTPS. The store is a mock on the loopback address of the test's namespace."""

import ssl
import sys

from engine import DEV_IMAGE
from network import sh
from stage import CommandFailed, Stage, repository
from stores import KEY, SECRET
from story import report
from until import until

sys.path.append(str(repository() / "broker/tests/system/backup"))

from s3_mock import NAME, REGION, MockS3  # noqa: E402

BUNDLE = "/etc/ssl/certs/ca-certificates.crt"


def start_store(stage: Stage) -> MockS3:
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    extensions = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    sh(f"{request} -subj /CN=authority -keyout ca.key -out ca.pem", stage.dir)
    sh(f"{request} -subj /CN=store -CA ca.pem -CAkey ca.key {extensions} -keyout store.key -out store.pem", stage.dir)

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(stage.dir / "store.pem", stage.dir / "store.key")
    return MockS3(0, tls=tls)


def start_node(image: str, store: MockS3, flags: str = "") -> None:
    bucket = f"https://127.0.0.1:{store.server_port}/{NAME}?region={REGION}"
    sh(f"""docker run --detach --name node --network host -e AWS_ACCESS_KEY_ID={KEY} -e AWS_SECRET_ACCESS_KEY={SECRET} \
        -e FLOTILLA_BUCKET='{bucket}' -e FLOTILLA_BACKUP_INTERVAL=1 {flags} {image}""")
    until("the node serves", lambda: sh("flotilla produce orders paid; echo"), 180, every=0.5, ignoring=CommandFailed)


def tls_store(stage: Stage) -> None:
    store = start_store(stage)

    for image in "flotilla", DEV_IMAGE:
        store.objects.clear()
        start_node(image, store)
        until("the node tries the store", lambda: "UnknownIssuer" in sh("docker logs node 2>&1"), 120, every=0.5)
        report.check(f"{image} starts, and distrusts an unknown authority", not store.objects)

        sh(f"docker cp node:{BUNDLE} bundle.pem; docker rm --force --volumes node", stage.dir)
        roots = ssl.create_default_context(cafile=stage.dir / "bundle.pem").get_ca_certs()
        clouds = "Amazon Root CA 1", "GTS Root R1", "DigiCert Global Root G2"
        report.check_none("the image has the clouds' roots", [name for name in clouds if name not in str(roots)])

        start_node(image, store, f"--volume '{stage.dir}/ca.pem:/etc/ssl/certs/store.pem:ro'")
        until("a partition is uploaded", lambda: any("partitions/" in key for key in list(store.objects)), 120)
        sh("docker rm --force --volumes node")
