"""Checks that the chart refuses exactly the listeners that `flotilla config check` refuses."""

import itertools
import json
import os
import re
import shutil
import subprocess
import tempfile
import textwrap
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from report import Report

Values = dict[str, Any]

# For each key of a listener, the values that affect TLS. None omits the key.
CHOICES: dict[str, list[object]] = {
    "tls": [None, True, False],
    "login": [None, "required", "certificate"],
    "certSecret": [None, "public"],
    "clientCaSecret": [None, "clients"],
}

ADVERTISED = [
    *("", "kafka-{id}.example.com:443", "kafka_{id}", "a:3000{id}", "a.$(NAMESPACE).svc", " a:1 ", "SSL://a:1/"),
    *("9093", "10.0.0.{id}", "[fd00::{id}]:443", "fd00::{id}", "a:65535"),
    *("a:", ":443", "a:0", "0", "a:65536", "a:https", "a:1:2", "a:1,b:1", "a b", "a/b", "ftp://a", "a-{ID}", "bücher"),
    *("0.0.0.0", "0.0.0.0:443", "[::]:443", "::", "*.example.com", "a" * 256),
]


def samples() -> Iterator[Values]:
    for has_tls, chosen in itertools.product((True, False), itertools.product(*CHOICES.values())):
        listener = {key: value for key, value in zip(CHOICES, chosen, strict=True) if value is not None}
        common = {"tls": {"enabled": has_tls}}

        yield common | {"listeners": {"kafka": listener}}
        yield common | {"listeners": {"apps": listener | {"port": 9093}}}
        if "login" not in listener:
            yield common | {"listeners": {"outside": listener}, "outside": {"addresses": ["a:1", "b:1", "c:1"]}}

    for is_plain, own in itertools.product((True, "yes", False), ({}, {"tls": True})):
        yield {"settings": {"plain-kafka": is_plain}, "listeners": {"kafka": {"login": "required", **own}}}

    # Only a single broker may advertise an address without its id.
    for address in ADVERTISED:
        yield {"mode": "single", "listeners": {"apps": {"port": 9093, "advertise": address}}}


def render(chart: Path, values: Values) -> subprocess.CompletedProcess[str]:
    command = ["helm", "template", "flotilla", str(chart), "--kube-version=1.34.0", "--values=-"]
    return subprocess.run(command, input=json.dumps(values), capture_output=True, text=True)


def create_mounts(root: Path) -> None:
    """Creates the files that the secrets would put into the pod of broker 1."""
    script = """flotilla certs init
        flotilla certs node 1 --host broker-1.flotilla.svc
        flotilla certs node 101 --host broker-1.flotilla.svc
        mkdir token; echo 0123456789abcdef0123456789abcdef > token/admin-token
        for name in apps kafka outside; do
            install -D certs/node-1.pem listener-$name-cert/tls.crt
            install -D -m 600 certs/node-1.key listener-$name-cert/tls.key
            install -D certs/ca.pem listener-$name-ca/ca.crt
        done"""
    subprocess.run(["bash", "-ec", script], cwd=root, check=True, capture_output=True)


def check_config(manifest: str, root: Path) -> subprocess.CompletedProcess[str]:
    """Runs `flotilla config check` with the config file and the variables of broker 1."""
    manifest = re.sub(r'(?<=[ "])/(?=certs|data|token|listener-)', f"{root}/", manifest)
    manifest = manifest.replace("$(FLOTILLA_ID)", "1").replace("$(NAMESPACE)", "flotilla")

    (config,) = re.findall(r"flotilla.toml: \|\n((?:    .*\n)+)", manifest)
    (root / "flotilla.toml").write_text(textwrap.dedent(config))

    container = manifest.partition("- name: broker\n")[2].partition("ports:")[0]
    variables = dict(re.findall(r'name: (FLOTILLA_\w+),?\s+value: "?(.*?)"?(?: })?$', container, re.MULTILINE))
    for listed in re.findall(r'outside-brokers: "(.*)"', manifest):
        variables["FLOTILLA_OUTSIDE_BROKERS"] = listed
    variables |= {"FLOTILLA_ID": "1", "PATH": os.environ["PATH"]}

    command = ["flotilla", "config", "check", f"--config={root}/flotilla.toml"]
    return subprocess.run(command, env=variables, capture_output=True, text=True)


def compare_listeners(chart: Path, report: Report) -> None:
    differences = []
    verdicts = set()

    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder)
        create_mounts(root)
        unchecked = shutil.copytree(chart, root / "chart", ignore=shutil.ignore_patterns("checks.yaml"))

        for values in samples():
            rendered = render(chart, values)
            is_refused = rendered.returncode != 0
            checked = check_config(render(unchecked, values).stdout if is_refused else rendered.stdout, root)

            verdicts.add(is_refused)
            if is_refused != (checked.returncode != 0) or (is_refused and "): listeners." not in rendered.stderr):
                differences.append(f"{values}: the chart says {rendered.stderr!r}, the program {checked.stderr!r}")

    report.check("some samples are accepted, and some refused", verdicts == {True, False})
    report.check_none("the chart and the program refuse the same listeners", differences)
