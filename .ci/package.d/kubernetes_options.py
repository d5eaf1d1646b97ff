"""Installs the chart with its options, and acts as cert-manager, Prometheus, the bucket and an outside client.

KUBERNETES_CRDS is a folder with the definitions of Certificate and PodMonitor, which .ci/package downloads.
"""

import base64
import json
import re
import socket
import ssl
import sys
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from pathlib import Path

from kubernetes_guide import (
    DOCS,
    Json,
    check_own_keys,
    commands,
    delete_pods,
    objects,
    play,
    renewal,
    report,
    serves_certificate,
    uninstall,
    wait_until_ready,
)
from one_node import ADDRESS, sh, wait_for

sys.path.append(str(DOCS.parent / "broker/tests/system/backup"))
import s3_mock

PASSWORD = "a-long-password"
USAGES = {"server auth": "serverAuth", "client auth": "clientAuth"}


def development() -> None:
    play(*commands("One node"))
    inside = "kubectl -n dev exec broker-1 -- flotilla"
    sh(f"{inside} produce orders hello --bootstrap broker.dev.svc:9092")

    sh("""helm -n dev upgrade flotilla docs/deploy/chart --reuse-values --wait \\
        --set-json 'settings.log\\.retention\\.ms=1209600000'""")
    report.check("an upgrade applies a setting", "1209600000" in sh(f"{inside} cluster config --json"))
    report.check("the node keeps its record", sh(f"{inside} consume orders --from-beginning") == "hello\n")
    uninstall("dev")


def issue(namespace: str, name: str, request: Json) -> None:
    """Fulfils a Certificate with the CA in the folder of the namespace's name."""
    names = [f"DNS:{host}" for host in request["dnsNames"]] + [f"IP:{host}" for host in request["ipAddresses"]]
    usages = [USAGES[usage] for usage in request["usages"] if usage in USAGES]

    sh(f"""cd {namespace}
        openssl req -x509 -CA ca.pem -CAkey ../{namespace}-ca.key \\
            -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 365 \\
            -subj /CN={request["commonName"]} -addext basicConstraints=CA:FALSE -keyout {name}.key -out {name}.pem \\
            -addext subjectAltName={",".join(names)} -addext extendedKeyUsage={",".join(usages)}
        kubectl -n {namespace} create secret generic {request["secretName"]} --type=kubernetes.io/tls \\
            --from-file=ca.crt=ca.pem --from-file=tls.crt={name}.pem --from-file=tls.key={name}.key \\
            --dry-run=client -o yaml | kubectl apply -f -""")


def issue_all(namespace: str) -> None:
    sh(f"""kubectl -n {namespace} create configmap cas --from-file=ca.crt={namespace}/ca.pem --dry-run=client -o yaml |
        kubectl apply -f -""")
    for name, certificate in objects("certificates", namespace).items():
        issue(namespace, name, certificate["spec"])


def renew_authority(namespace: str) -> None:
    """Renews the CA with its key, as the guide requests. Then broker 2 restarts with a new certificate."""
    shown = (DOCS / "operate/kubernetes.md").read_text()
    (example,) = [block for block in re.findall(r"```yaml\n(.*?)```", shown, re.DOTALL) if "isCA" in block]
    accepted = sh(f"kubectl -n {namespace} create --dry-run=server -o jsonpath={{.spec.privateKey}} -f -", example)
    report.check("the guide's CA keeps its key", json.loads(accepted)["rotationPolicy"] == "Never")

    authority = f"{namespace}/ca.pem"
    sh(f"openssl x509 -in {authority} -key {namespace}-ca.key -days 7300 -set_serial 2 -out new; mv new {authority}")
    issue(namespace, "node-2", objects("certificates", namespace)["node-2"]["spec"])
    delete_pods("broker-2", namespace)
    wait_for(f"kubectl -n {namespace} wait pod broker-2 --for=condition=Ready")
    is_in_use = serves_certificate(objects("pods", namespace)["broker-2"], namespace)
    report.check("a certificate from the renewed CA works with the earlier CA", is_in_use)


def get(namespace: str, pod: Json, endpoint: Json, path: str) -> str:
    """Sends a request as the endpoint of a PodMonitor specifies."""
    ((kind, source),) = endpoint["tlsConfig"]["ca"].items()
    stored = objects(kind, namespace)[source["name"]]["data"][source["key"]]
    tls = ssl.create_default_context(cadata=base64.b64decode(stored).decode() if kind == "secret" else stored)

    ports = {port["name"]: port["containerPort"] for port in pod["spec"]["containers"][0]["ports"]}
    address = pod["status"]["podIP"], ports[endpoint["port"]]
    connection = HTTPConnection(*address)
    plain = socket.create_connection(address, timeout=30)
    connection.sock = tls.wrap_socket(plain, server_hostname=endpoint["tlsConfig"]["serverName"])

    login = base64.b64encode(f"app:{PASSWORD}".encode()).decode()
    connection.request("GET", path, headers={"Authorization": f"Basic {login}"})
    return connection.getresponse().read().decode()


def check_monitors(namespace: str, count: int) -> None:
    jobs = []
    for role, monitor in objects("podmonitors", namespace).items():
        (endpoint,) = monitor["spec"]["podMetricsEndpoints"]
        pods = list(objects(f"pods -l app={monitor['spec']['selector']['matchLabels']['app']}", namespace).values())
        scraped = sum("\nflotilla_" in get(namespace, pod, endpoint, "/metrics") for pod in pods)
        report.check(f"each {role} can be scraped", scraped == count, scraped)
        jobs += [rule["replacement"] for rule in endpoint["relabelings"] if rule["targetLabel"] == "job"]

        if role == "manager":
            answer = get(namespace, pods[0], endpoint, "/v1/data/topics/orders")
            report.check("the console reaches the brokers", '"partitions"' in answer, answer[:100])

    report.check("both roles form one job for the alerts", jobs == [f"flotilla-{namespace}"] * 2, jobs)


def with_options(mode: str, count: int) -> None:
    """The mode is also the name of the namespace."""
    store = s3_mock.MockS3(0, host=ADDRESS)
    url = f"http://{ADDRESS}:{store.server_port}/{s3_mock.NAME}/{mode}?region={s3_mock.REGION}"
    keys = f"[default]\naws_access_key_id = {s3_mock.KEY}\naws_secret_access_key = {s3_mock.SECRET}\n"
    Path("keys").write_text(keys)
    sh(f"""flotilla certs init --dir {mode}
        kubectl create namespace {mode}
        kubectl -n {mode} create quota all --hard=requests.cpu=8,requests.memory=16Gi,limits.memory=32Gi
        kubectl -n {mode} create secret generic bucket --from-file=keys
        kubectl -n {mode} create secret generic token --from-literal=admin-token=$(openssl rand -hex 32)""")

    bundle = {"name": "cas"} if mode == "cluster" else {}
    values = {
        "mode": mode,
        "readinessDelaySeconds": 0,
        "settings": {"backup-interval": 1},
        "zones": {"racks": True, "featureGate": True},
        "tls": {"certManager": {"issuerRef": {"name": "ca"}, "trustBundle": bundle}},
        "managers": {"resources": {"limits": {"memory": "1Gi"}}},
        # As OpenShift assigns them.
        "podTemplate": {"spec": {"securityContext": {"runAsUser": 1000680000, "fsGroup": 1000680000}}},
        "outside": {"serviceType": "NodePort", "addresses": [f"{ADDRESS}:{30001 + index}" for index in range(count)]},
        "bucket": {"url": url, "keysSecret": "bucket"},
        "podMonitor": {"enabled": True},
    }
    install = f"helm -n {mode} install flotilla docs/deploy/chart -f values.yaml -f - --wait --timeout 10m"
    with ThreadPoolExecutor() as pool:
        installed = pool.submit(sh, install, json.dumps(values))
        wait_for(f"kubectl -n {mode} get certificates -o name | wc -l | grep -x {2 * count}")
        issue_all(mode)
        installed.result()
    wait_until_ready("--all", count, mode)

    manager = f"kubectl -n {mode} exec -i {'broker-1' if mode == 'single' else 'manager-101'} -- flotilla"
    token = f"--certs /certs --token-file {'/data/manager' if mode == 'single' else '/token'}/admin-token"
    Path("password").write_text(PASSWORD)
    sh(f"{manager} user create app {token} < password; {manager} acl allow app all --topic orders --cluster {token}")

    # This process cannot resolve the names of services, so only the outside addresses work.
    client = f"--bootstrap {ADDRESS}:30001 --certs {mode}"
    refusal = sh(f"! flotilla topic list {client} 2>&1")
    report.check(f"{mode}: an outside client needs a login", "add --user NAME" in refusal, refusal)

    client += " --user app --password-file password"
    sh(f"flotilla topic create orders --partitions 3 {client}; flotilla produce orders outside {client}")
    records = sh(f"flotilla consume orders --from-beginning {client}")
    report.check(f"{mode}: an outside client writes and reads", records == "outside\n")
    wait_for(f"flotilla backup list --bucket '{url}' --bucket-keys keys | grep orders")

    cluster = f"{manager} cluster"
    wait_for(f"{cluster} status --certs /certs | grep 'The cluster is healthy'")
    brokers = play(f"{cluster} brokers --certs /certs")
    report.check("each broker has its zone as its rack", brokers.count("north") == count)

    check_monitors(mode, count)
    with renewal(mode, folder=mode):
        issue_all(mode)
    if mode == "cluster":
        check_own_keys(mode, folder=mode)
        renew_authority(mode)
    uninstall(mode)


def options() -> None:
    sh('kubectl create -f "$KUBERNETES_CRDS"')
    wait_for("kubectl get certificates,podmonitors -o json")
    sh("kubectl label node one topology.kubernetes.io/zone=north")

    with_options("single", 1)
    with_options("cluster", 3)
