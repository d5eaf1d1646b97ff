"""Uses a named listener with its own certificate and its own CA for clients, also after a broker is added."""

import json

from kubernetes_guide import containers, report, uninstall
from one_node import sh, wait_for

NAMESPACE = "listeners"
KUBECTL = f"kubectl -n {NAMESPACE}"
HELM = f"helm -n {NAMESPACE} upgrade --install flotilla docs/deploy/chart -f values.yaml -f - --wait --timeout 10m"
FLOTILLA = f"{KUBECTL} exec broker-1 -- flotilla"
ANONYMOUS = f"--bootstrap broker-2.{NAMESPACE}.svc:9093 --certs /client"
LOGIN = f"{ANONYMOUS} --client-cert /client/client-ann.pem --client-key /client/client-ann.key"

# The nodes have no certificates, so only the named listener can complete a client's handshake.
VALUES = json.dumps(
    {
        "readinessDelaySeconds": 0,
        "tls": {"enabled": False},
        "listeners": {
            "apps": {"port": 9093, "certSecret": "public", "clientCaSecret": "clients", "login": "certificate"}
        },
        "brokers": {
            "volumes": [{"name": "client", "secret": {"secretName": "client"}}],
            "volumeMounts": [{"name": "client", "mountPath": "/client"}],
        },
    }
)


def create_secrets() -> None:
    hosts = ",".join(f"broker-{node}.{NAMESPACE}.svc" for node in range(1, 5))
    sh(f"""flotilla certs init --dir public
        flotilla certs node 1 --dir public --host {hosts}
        flotilla certs init --dir clients
        flotilla certs client ann --dir clients

        kubectl create namespace {NAMESPACE}
        {KUBECTL} create secret generic token --from-literal=admin-token=$(openssl rand -hex 32)
        {KUBECTL} create secret tls public --cert public/node-1.pem --key public/node-1.key
        {KUBECTL} create secret generic clients --from-file=ca.crt=clients/ca.pem
        {KUBECTL} create secret generic client --from-file=public/ca.pem \\
            --from-file=clients/client-ann.pem --from-file=clients/client-ann.key""")


def check_records(topic: str, brokers: int) -> None:
    """Each broker leads some of the partitions, so the client needs the listener's address of every broker."""
    sh(f"{FLOTILLA} topic create {topic} --partitions {4 * brokers} --replicas {brokers} {LOGIN}")
    sh(f"{FLOTILLA} produce {topic} hello {LOGIN}")

    records = sh(f"{FLOTILLA} consume {topic} --from-beginning {LOGIN}")
    report.check(f"a client with a certificate writes and reads on {brokers} brokers", records == "hello\n", records)


def add_broker_despite_problem() -> None:
    sh(f"{FLOTILLA} acl deny CN=bob write --topic orders --literal {LOGIN}")
    wait_for(f"({KUBECTL} exec manager-101 -- flotilla cluster status --json || true) | grep ineffective-acl")
    before = containers(NAMESPACE)

    sh(f"{HELM} --set brokers.replicas=4", VALUES)
    log = sh(f"{KUBECTL} logs job/roll")
    report.check("an upgrade succeeds despite an ineffective ACL, and prints the problem", "CN=bob" in log, log)
    report.check("a new broker restarts no pod", before < containers(NAMESPACE))


def named_listener() -> None:
    create_secrets()
    refusal = sh(f"! {HELM} --set listeners.apps.certSecret=clients 2>&1", VALUES)
    report.check("a secret without a certificate is refused", "lacks the key tls.crt" in refusal, refusal)

    sh(HELM, VALUES)
    check_records("orders", brokers=3)
    refusal = sh(f"! {FLOTILLA} topic list {ANONYMOUS} 2>&1")
    report.check("a client without a certificate is refused", "CertificateRequired" in refusal, refusal)

    add_broker_despite_problem()
    check_records("wide", brokers=4)
    uninstall(NAMESPACE)
