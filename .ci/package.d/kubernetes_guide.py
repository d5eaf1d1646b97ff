"""What the tests in Kubernetes share: the commands of the guide, its file values.yaml, and the cluster's pods."""

import base64
import json
import re
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from one_node import sh
from report import Report
from until import until

DOCS = Path(__file__).resolve().parents[2] / "docs"
KUBECTL = "kubectl -n flotilla"
UPGRADE = "helm -n flotilla upgrade flotilla docs/deploy/chart -f values.yaml"
# The last release whose manifest did not come from the chart.
BEFORE_CHART = "1ec1b76b"
Json = dict[str, Any]
report = Report()


def commands(section: str) -> list[str]:
    """The blocks of commands in a section of the page."""
    text = (DOCS / "operate/kubernetes.md").read_text().partition(f"## {section}\n")[2].partition("\n## ")[0]
    return re.findall(r"```sh\n(.*?)```", text, re.DOTALL)


def play(block: str) -> str:
    printed = sh(block)
    print(printed, end="", flush=True)
    return printed


def set_values(**values: object) -> None:
    """Replaces these top-level keys in values.yaml."""
    file = Path("values.yaml")
    before = json.loads(file.read_text()) if file.exists() else {}
    file.write_text(json.dumps(before | values))


def released_manifest(commit: str) -> str:
    return sh(f"git -C '{DOCS}' show {commit}:docs/deploy/kubernetes/flotilla.yaml")


def objects(what: str, namespace: str = "flotilla") -> dict[str, Json]:
    items = json.loads(sh(f"kubectl -n {namespace} get {what} -o json"))["items"]
    return {item["metadata"]["name"]: item for item in items}


def pods() -> dict[str, Json]:
    return objects("pods -l app")


def addresses() -> dict[str, str | None]:
    return {name: pod["status"].get("podIP") for name, pod in pods().items()}


def delete_pods(selection: str, namespace: str = "flotilla") -> None:
    """Waits until the pods are gone. kubectl's own wait can hang if a StatefulSet reuses a pod's name at once."""
    earlier = {pod["metadata"]["uid"] for pod in objects("pods", namespace).values()}
    names = sh(f"kubectl -n {namespace} delete pods {selection} --wait=false -o name").split()

    def remaining() -> list[str]:
        found = objects("pods", namespace).items()
        return [name for name, pod in found if f"pod/{name}" in names and pod["metadata"]["uid"] in earlier]

    until("the deleted pods are gone", lambda: not remaining(), 600, every=0.2)


def wait_until_ready(name: str, count: int, namespace: str = "flotilla") -> None:
    sh(f"kubectl -n {namespace} wait pdb {name} --for=jsonpath='{{.status.currentHealthy}}'={count} --timeout=10m")


def broker(command: str, service: str = "broker-2") -> str:
    """The default service keeps its address, whereas DNS may still list replaced pods under `broker`.

    The command logs in with the broker's own certificate, which may do everything in any new cluster.
    """
    login = "--certs /certs --client-cert /certs/node-2.pem --client-key /certs/node-2.key"
    return sh(f"{KUBECTL} exec broker-2 -- flotilla {command} {login} --bootstrap {service}.flotilla.svc:9092")


def admin_token(namespace: str = "flotilla") -> str:
    return base64.b64decode(objects("secrets", namespace)["token"]["data"]["admin-token"]).decode().strip()


def uninstall(namespace: str) -> None:
    sh(f"helm -n {namespace} uninstall flotilla; kubectl -n {namespace} delete jobs,pods,pvc --all")


def mounted_keys(pod: Json) -> set[bytes]:
    """The private keys that the pod's server can see in any of its mounts."""
    container = pod["status"]["containerStatuses"][0]["containerID"].removeprefix("containerd://")
    process = next(line.split()[1] for line in sh("ctr -n k8s.io tasks list").splitlines() if container in line)
    mounts = [mount["mountPath"] for mount in pod["spec"]["containers"][0]["volumeMounts"]]
    return {file.read_bytes() for mount in mounts for file in Path(f"/proc/{process}/root{mount}").rglob("*.key")}


def check_own_keys(namespace: str = "flotilla", folder: str = "certs") -> None:
    for name, pod in objects("pods -l app", namespace).items():
        own = Path(folder, f"node-{name.partition('-')[2]}.key").read_bytes()
        report.check(f"{name} sees only its own key", mounted_keys(pod) == {own})


def containers(namespace: str) -> set[str]:
    return set(sh(f"kubectl -n {namespace} get pods -l app -o jsonpath={{..containerID}}").split())


def serves_certificate(pod: Json, folder: str) -> bool:
    role, _, node = pod["metadata"]["name"].partition("-")
    served = ssl.get_server_certificate((pod["status"]["podIP"], 9092 if role == "broker" else 8101), timeout=30)
    return served == Path(folder, f"node-{node}.pem").read_text()


@contextmanager
def renewal(namespace: str = "flotilla", folder: str = "certs") -> Iterator[None]:
    """Adds a new CA to the folder, lets the caller issue all certificates again, and checks that the pods use them.

    A node refuses a certificate from an unknown CA, so the check also covers ca.pem.
    """
    before = containers(namespace)
    running = objects("pods -l app", namespace).values()
    sh(f"flotilla certs init --dir new-ca; cat {folder}/ca.pem >> new-ca/ca.pem; mv new-ca/* {folder}")
    sh(f"mv new-ca-ca.key {folder}-ca.key")
    sh(f"rm {folder}/node-*")

    yield
    until("new certificates are in use", lambda: all(serves_certificate(pod, folder) for pod in running), 300, every=2)
    report.check("a new CA, key and certificate need no restart", before and containers(namespace) == before)
