"""Checks the Helm chart without a cluster, and that the plain manifests are what the chart renders.

With UPDATE_DOCS=1, it rewrites the plain manifests first.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

from chart_listeners import compare_listeners
from report import Report

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "docs/deploy/chart"
UPDATE = "UPDATE_DOCS=1 .ci/package chart"
HEADER = f"# Generated from docs/deploy/chart by `{UPDATE}`. See docs/operate/kubernetes.md.\n"

MANIFESTS = {
    "flotilla.yaml": ["--set=updates.automatic=false"],
    "link.yaml": ["--set=link.enabled=true,link.loginSecret=link-login", "--show-only=templates/link.yaml"],
    "verify.yaml": ["--set=verify.enabled=true,verify.loginSecret=app-login", "--show-only=templates/verify.yaml"],
}

MANAGED = "tls.certManager.issuerRef.name=ca,listeners.a.port=9093"

# Values, and a text that the result must contain.
ACCEPTED = {
    "image.repository=registry.example/f,image.tag=next": "image: registry.example/f:next",
    "mode=single,tls.enabled=false,link.enabled=true,verify.enabled=true": "insecure-listen = true",
    "mode=single,podMonitor.enabled=true,podMonitor.loginSecret=login": "port: console",
    "managers.replicas=5": '"105=manager-105.manager"]',
    "brokers.replicas=4": "replicas: 4",
    "tls.enabled=false,clusterDomain=k.example": ',*.$(NAMESPACE).svc.k.example"',
    f"{MANAGED},clusterDomain=k.example": '"broker.default.svc.k.example"',
    "brokers.storageClass=fast": 'storageClassName: "fast"',
    "brokers.serviceAccountName=backup": "serviceAccountName: backup",
    "tls.resources.limits.cpu=70m": "cpu: 70m",
    "tls.certManager.issuerRef.name=ca,brokers.replicas=4": "node-4-tls\n                  optional: true",
    "tls.certManager.issuerRef.name=ca,outside.addresses={a:1,b.example:1,c:1}": '.svc","b.example"]',
    f"{MANAGED},listeners.a.advertise=SSL://k-{{id}}.example:443": 'broker-2.default.svc","k-2.example"]',
    f"{MANAGED},listeners.a.advertise=[fd00::{{id}}]:443": 'ipAddresses: ["127.0.0.1","fd00::3"]',
    f"{MANAGED},listeners.a.advertise=k-{{id}}.example,listeners.a.certSecret=tls": 'broker-2.default.svc"]',
    f"{MANAGED},listeners.a.advertise=$(NODE_NAME):443": 'broker-2.default.svc"]',
    "mode=single,listeners.a.port=9093,listeners.a.advertise=k.example:443": 'ADVERTISE, value: "k.example:443"',
    "listeners.plain.port=9095,listeners.plain.tls=false": 'FLOTILLA_LISTENER_PLAIN_TLS, value: "false"',
    "listeners.my-apps.port=9093": "{ name: kafka-my-apps, port: 9093 }",
    "listeners.a.port=9093,listeners.a.certSecret=tls,listeners.a.clientCaSecret=ca": "mountPath: /listener-a-ca",
    "listeners.kafka.login=optional": "FLOTILLA_LISTENER_KAFKA_LOGIN",
    "outside.addresses={a:1,b:1,c:1}": "FLOTILLA_LISTENER_OUTSIDE_LOGIN, value: required",
    "outside.addresses={a:1,b:1,c:1},listeners.outside.tls=false": "FLOTILLA_LISTENER_OUTSIDE_LOGIN, value: required",
    "outside.addresses={a:1,b:1,c:1},listeners.outside.login=cluster": 'OUTSIDE_LOGIN, value: "cluster"',
    "tls.enabled=false,verify.enabled=true,verify.loginSecret=app": 'secret: { secretName: "app" }',
    "link.enabled=true,link.loginSecret=mover": 'secretKeyRef: { name: "mover", key: username }',
    "global.imageRegistry=mirror.example:5000": "image: mirror.example:5000/flotilla:",
    "global.imageRegistry=mirror.example,image.repository=acme/f": "image: mirror.example/acme/f:",
    "global.imagePullSecrets={login}": "imagePullSecrets:\n      - name: login",
    "image.pullPolicy=Always": "imagePullPolicy: Always",
    "outside.addresses={a:1,b:1,c:1},outside.brokerAnnotations.2.dns=b": 'annotations: {"dns":"b"}',
    "outside.addresses={a:1,b:1,c:1},outside.loadBalancerSourceRanges={10.0.0.0/8}": 'Ranges: ["10.0.0.0/8"]',
    "tls.certManager.issuerRef.name=ca,tls.certManager.trustBundle.name=cas": "- configMap:",
    "updates=null,podTemplate=null": "fsGroup: 900",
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
    "listeners.kafka.certSecret=tls": "listeners.kafka takes no certSecret",
    "listeners.kafka.tls=false,listeners.kafka.login=required": "needs TLS",
    "listeners.a.port=9093,listeners.a.tls=false,listeners.a.certSecret=tls": "listeners.a has tls=false",
    "listeners.a.port=9093,listeners.a.tls=true,tls.enabled=false": "has no certificate: set certSecret",
    "listeners.a.port=9093,listeners.a.advertise=0.0.0.0": '"0.0.0.0" is not a HOST:PORT',
    "listeners.a.port=9093,listeners.a.advertise=k.$(NAMESPACE).example:443": "the same for all brokers: put {id}",
    "listeners.outside.login=required": "set outside.addresses",
    "bucket.url=backups": "url",
    "bucket.keysSecret=keys": "needs bucket.url",
    "zones.racks=true": "needs Kubernetes 1.35",
    "recover.pods={broker-1}": "set both",
    "tls.certManager.trustBundle.name=cas": "needs tls.certManager.issuerRef",
    "podTemplate.spec.containers[0].name=a": "podTemplate.spec.containers is controlled",
    "podTemplate.metadata.labels.app=a": "labels.app is controlled",
}

# Values with which a change of brokers.replicas must not change any pod.
SCALED = [
    "separateMachines=true",
    "tls.enabled=false",
    "zones.spread=true,zones.racks=true,zones.featureGate=true",
    "tls.certManager.issuerRef.name=ca",
    "tls.certManager.issuerRef.name=ca,tls.certManager.trustBundle.name=cas",
    "listeners.a.port=9093,listeners.a.certSecret=tls,link.enabled=true",
    "outside.addresses={" + ",".join(f"broker-{node}.example:9092" for node in range(1, 101)) + "}",
]
report = Report()


def helm(action: str, *flags: str, chart: Path = CHART) -> subprocess.CompletedProcess[str]:
    release = ["flotilla"] if action == "template" else []
    command = ["helm", action, *release, str(chart), "--kube-version=1.34.0", *flags]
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


def listeners() -> None:
    is_built = shutil.which("flotilla") is not None
    if report.check("the program is built", is_built, "" if is_built else "run cargo build -p flotilla"):
        compare_listeners(CHART, report)


def pod_templates(given: str, chart: Path = CHART) -> tuple[str, ...]:
    """The templates of the pods that keep running, whose hashes decide whether Kubernetes sees a pod as outdated."""
    documents = helm("template", "--set", given, chart=chart).stdout.split("---\n")
    running = [text for text in documents if re.search(r"^kind: (StatefulSet|Deployment)$", text, re.MULTILINE)]
    return tuple(text.partition("\n  template:\n")[2] for text in running)


def scaling() -> None:
    for given in SCALED:
        first, *others = (pod_templates(f"{given},brokers.replicas={count}") for count in (3, 4, 100))
        report.check(f"with {given[:80]}, more brokers change no pod", any(first) and others == [first, first])

    reserved = helm("template", "--set=outside.addresses={a:1,b:1,c:1,d:1}").stdout
    services = re.findall(r"name: broker-(\d+)-outside", reserved)
    report.check("a reserved address is known, but has no service", "4=d:1" in reserved and services == ["1", "2", "3"])


def outside_addresses() -> None:
    def pods(hosts: str, chart: Path = CHART) -> tuple[str, ...]:
        addresses = ",".join(f"{host}:1" for host in hosts)
        templates = pod_templates(f"outside.addresses={{{addresses}}},brokers.replicas={len(hosts)}", chart)
        report.require(f"the hosts {hosts} render", any(templates))
        return templates

    installed = pods("abcd")
    report.check("a broker with a new address changes no pod", pods("abc") == installed)
    report.check("another address of broker 3 changes the pods", pods("abxd") != installed)

    # `helm template` reads no cluster, so a copy of the chart contains the ConfigMap of the installation.
    with tempfile.TemporaryDirectory() as folder:
        chart = Path(shutil.copytree(CHART, f"{folder}/chart"))
        file = chart / "templates/_listeners.tpl"
        present = 'dict "data" (dict "outside-brokers" "1=a:1,2=b:1,3=c:1,4=d:1" "outside-revision" "0")'
        file.write_text(file.read_text().replace('lookup "v1" "ConfigMap" .Release.Namespace "flotilla"', present))

        for hosts, is_kept in {"abcd": True, "abcde": True, "abcx": False, "abc": False}.items():
            outcome = "keeps" if is_kept else "changes"
            is_right = (pods(hosts, chart) == installed) == is_kept
            report.check(f"an upgrade from abcd to {hosts} {outcome} the pods", is_right)


def dependency() -> None:
    """The parent's values reach every pod: those of the nodes, the link, `roll`, `verify` and `recover`."""
    own = {
        "enabled": True,
        "podTemplate": {
            "metadata": {"labels": {"team": "shop"}, "annotations": {"mesh": "none"}},
            "spec": {
                "priorityClassName": "high",
                "affinity": {"nodeAffinity": {}},
                "securityContext": {"fsGroup": None},
            },
        },
        "brokers": {"env": [{"name": "FLOTILLA_HOST", "value": "own.example"}]},
        "link": {"enabled": True},
        "verify": {"enabled": True},
        "recover": {"pods": ["broker-1"], "command": "log verify /broker-1"},
    }

    with tempfile.TemporaryDirectory() as folder:
        parent = Path(folder)
        (parent / "charts").mkdir()
        (parent / "charts/flotilla").symlink_to(CHART)
        needed = {"name": "flotilla", "version": "*", "condition": "flotilla.enabled"}
        described = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [needed]}
        (parent / "Chart.yaml").write_text(json.dumps(described))
        (parent / "own.yaml").write_text(json.dumps({"flotilla": own}))

        done = helm("template", f"--values={parent}/own.yaml", chart=parent)
        report.require("the chart renders as a dependency", done.returncode == 0, done.stderr)
        off = helm("template", "--set=flotilla.enabled=false", chart=parent)
        report.check("the condition turns it off", (off.returncode, off.stdout.strip()) == (0, ""), off.stderr)

        (parent / "own.yaml").write_text("settings: { log.retention.bytes: 9223372036854775807 }")
        rounded = helm("template", f"--values={parent}/own.yaml")
        report.check("a rounded number is refused", "in quotes" in rounded.stderr)

    for text in "team: shop", "mesh: none", "priorityClassName: high", "nodeAffinity: {}", "runAsNonRoot: true":
        report.check(f"all six pods have {text}", done.stdout.count(text) == 6, done.stdout.count(text))
    report.check("null removes the fixed group", "fsGroup: " not in done.stdout.replace("fsGroup: null", ""))
    report.check("a variable replaces the chart's", done.stdout.count("FLOTILLA_HOST") == 1)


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
    for story in lint, values, listeners, scaling, outside_addresses, dependency, manifests:
        report.point = story.__name__
        story()

    report.summary()
    sys.exit(bool(report.failed))
