"""Checks the Helm chart without a cluster, and that the plain manifests are what the chart renders.

With UPDATE_DOCS=1, it rewrites the plain manifests first.
"""

import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path

from report import Report

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "docs/deploy/chart"
UPDATE = "UPDATE_DOCS=1 .ci/package chart"
HEADER = f"# Generated from docs/deploy/chart by `{UPDATE}`. See docs/operate/kubernetes.md.\n"

MANIFESTS = {
    "flotilla.yaml": [],
    "link.yaml": ["--set=link.enabled=true", "--show-only=templates/link.yaml"],
    "verify.yaml": ["--set=verify.enabled=true", "--show-only=templates/verify.yaml"],
}

# Values, and a text that the result must contain.
ACCEPTED = {
    "image.repository=registry.example/f,image.tag=next": "image: registry.example/f:next",
    "mode=single,tls.enabled=false,link.enabled=true,verify.enabled=true": "insecure-listen = true",
    "mode=single,podMonitor.enabled=true,podMonitor.loginSecret=login": "port: console",
    "managers.replicas=5": '"105=manager-105.manager"]',
    "brokers.replicas=4": "minDomains: 4",
    "brokers.storageClass=fast": 'storageClassName: "fast"',
    "brokers.serviceAccountName=backup": 'serviceAccountName: "backup"',
    "tls.resources.limits.cpu=70m": "cpu: 70m",
    "tls.certManager.issuerRef.name=ca,brokers.replicas=4": "node-4-tls\n                  optional: true",
    "tls.certManager.issuerRef.name=ca,outside.addresses={a:1,b.example:1,c:1}": '.svc","b.example"]',
    "listeners.plain.port=9095,listeners.plain.tls=false": 'FLOTILLA_LISTENER_PLAIN_TLS, value: "false"',
    "listeners.my-apps.port=9093": "{ name: kafka-my-apps, port: 9093 }",
    "listeners.a.port=9093,listeners.a.certSecret=tls,listeners.a.clientCaSecret=ca": "mountPath: /listener-a-ca",
    "listeners.kafka.login=optional": "FLOTILLA_LISTENER_KAFKA_LOGIN",
}

# Values, and a text that the error must contain.
REFUSED = {
    "mode=both": "mode",
    "brokers.replica=4": "replica",
    "brokers.replicas=2": "at least 3",
    "brokers.replicas=101": "100",
    "brokers.storage=20GB": "storage",
    "managers.replicas=4": "3, 5",
    "settings.data=/tmp": "settings.data is controlled by the chart",
    "tls.enabled=null": "enabled",
    "tls.certManager.issuerRef.kind=Issuer": "needs a name",
    "tls.certManager.issuerRef.name=ca,tls.enabled=false": "needs tls.enabled",
    "outside.addresses={a:1}": "one address for each broker: 3, not 1",
    "outside.addresses={a:1,b,c:1}": '"b" is not HOST:PORT',
    "outside.addresses={a:1,b:65536,c:1}": '"b:65536" is not HOST:PORT',
    "outside.addresses={a:1,b:1,c:2},outside.serviceType=NodePort": "its own node port",
    "listeners.a.tls=false": "listeners.a needs a port",
    "listeners.a.port=9093,listeners.b.port=9093": "listeners.b needs a port that is not in",
    "listeners.kafka.port=9093": "remove port and advertise",
    "listeners.a.port=9093,listeners.a.login=certificate": "needs clientCaSecret",
    "bucket.url=backups": "url",
    "bucket.keysSecret=keys": "needs bucket.url",
    "zones.racks=true": "needs Kubernetes 1.35",
    "recover.pods={broker-1}": "set both",
}
report = Report()


def helm(action: str, *flags: str) -> subprocess.CompletedProcess[str]:
    command = ["helm", action, str(CHART), "--kube-version=1.34.0", *flags]
    return subprocess.run(command, capture_output=True, text=True)


def lint() -> None:
    done = helm("lint", "--strict")
    report.check("helm lint passes", done.returncode == 0, done.stdout if done.returncode else "")

    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    versions = re.findall(r"^(?:version|appVersion): (.*)", (CHART / "Chart.yaml").read_text(), re.MULTILINE)
    report.check("Chart.yaml has the version of Cargo.toml", versions == [version, version], versions)


def values() -> None:
    for given, expected in ACCEPTED.items():
        done = helm("template", "--set", given)
        report.check(f"{given} renders", expected in done.stdout, done.stderr)

    for given, expected in REFUSED.items():
        done = helm("template", "--set", given)
        report.check(f"{given} is refused", done.returncode and expected in done.stderr, " ".join(done.stderr.split()))


def manifests() -> None:
    for name, flags in MANIFESTS.items():
        done = helm("template", *flags)
        report.require(f"{name} renders", done.returncode == 0, done.stderr)

        # Versions of Helm differ in their empty lines.
        rendered = HEADER + re.sub(r"^(# Source: .*)?\n", "", done.stdout, flags=re.MULTILINE).removeprefix("---\n")
        path = ROOT / "docs/deploy/kubernetes" / name
        if os.environ.get("UPDATE_DOCS"):
            path.write_text(rendered)

        is_current = path.read_text() == rendered
        report.check(f"{name} is current", is_current, "" if is_current else f"run {UPDATE}")


if __name__ == "__main__":
    for story in lint, values, manifests:
        report.point = story.__name__
        story()

    report.summary()
    sys.exit(bool(report.failed))
