"""Runs the commands of docs/operate/kubernetes.md in a real Kubernetes, and then lets updates go wrong.

.ci/package starts it in an empty directory. The arguments are image archives.
"""

import json
import re
import ssl
import subprocess
import sys
from http.client import HTTPSConnection

import one_node
from kubernetes_drains import drains
from kubernetes_guide import (
    BEFORE_CHART,
    DOCS,
    KUBECTL,
    UPGRADE,
    addresses,
    admin_token,
    broker,
    check_own_keys,
    commands,
    delete_pods,
    play,
    pods,
    released_manifest,
    renewal,
    report,
    set_values,
    uninstall,
    wait_until_ready,
)
from kubernetes_listeners import named_listener
from kubernetes_maintenance import LOGIN, grow, lost_claims, lost_majority, refused_upgrades, scale
from kubernetes_options import development, options
from kubernetes_upgrades import failed_installation, failed_upgrades, from_released_chart
from one_node import CommandFailed, sh
from until import until

RELEASE = "0d83df4"


def may_evict(pod):
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
    try:
        sh(f"kubectl create --raw '/api/v1/namespaces/flotilla/pods/{pod}/eviction?dryRun=All' -f -", json.dumps(eviction))
    except CommandFailed as error:
        if "disruption budget" not in str(error):
            raise
        return False
    return True


def http_status(address, path, port=8001, token=None):
    tls = ssl.create_default_context(cafile="certs/ca.pem")
    tls.check_hostname = False
    connection = HTTPSConnection(address, port, context=tls, timeout=30)
    connection.request("GET", path, headers={"Authorization": f"Bearer {token}"} if token else {})
    return connection.getresponse().status


def start():
    printed = [play(block) for block in commands("Start a cluster")]
    report.require("the cluster is healthy", "The cluster is healthy." in "".join(printed))
    client = "flotilla topic list --certs /certs --bootstrap broker.flotilla.svc:9092"
    refusal = sh(f"! {KUBECTL} exec broker-2 -- {client} 2>&1")
    report.check("a client without a login is refused", "add --user NAME" in refusal, refusal)

    # Idle groups sleep. A restarted broker must get ready in those, too.
    broker("topic create idle --partitions 3")
    broker("produce idle kept", service="broker")
    console = addresses()["manager-101"], "/v1/data/topics/idle", 8101
    statuses = [http_status(*console, token) for token in (None, admin_token())]
    report.check("the console reaches the brokers, but only with credentials", statuses == [401, 200], statuses)


def link() -> None:
    """The source is a single node beside Kubernetes, with an authority of its own."""
    address = one_node.ADDRESS
    sh(f"""flotilla certs init --dir old-certs
        flotilla certs node 1 101 --dir old-certs --host {address}
        openssl rand -hex 16 > password""")
    serving = f"flotilla serve --data old --host {address} --certs old-certs"
    source = subprocess.Popen(serving.split(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    client = f"--bootstrap {address} --certs old-certs"
    token = "--token-file old/manager/admin-token"
    manager = f"{KUBECTL} exec -i manager-101 -- flotilla"
    one_node.wait_for(f"flotilla user create link --new-password-file password {client} {token}; echo")
    sh(f"flotilla acl allow link all --topic '*' --group '*' --cluster {client} {token}")
    one_node.wait_for(f"flotilla produce moved copied {client} --user link --password-file password; echo")
    sh(f"""{manager} user create link {LOGIN} < password
        {manager} acl allow link all --topic '*' --group '*' --cluster {LOGIN}
        {KUBECTL} create secret generic link-login --from-literal=username=link --from-file=password
        {KUBECTL} create secret generic link-source --from-literal=bootstrap={address}:9092 \\
            --from-literal=user=link --from-file=password --from-file=old-certs/ca.pem
        {KUBECTL} apply -f docs/deploy/kubernetes/link.yaml""")

    until("the link copies", lambda: broker("consume moved --from-beginning"), 300, every=2, ignoring=CommandFailed)
    report.check("the link logs in with the secret, and copies", broker("consume moved --from-beginning") == "copied\n")

    broker("link promote --force")
    sh(f"{KUBECTL} delete -f docs/deploy/kubernetes/link.yaml --cascade=foreground")
    source.kill()
    source.wait()


def renew() -> None:
    with renewal():
        play(*commands("Renew certificates"))

    check_own_keys()
    report.check("a client reads with the new CA", broker("consume idle --from-beginning") == "kept\n")


def update():
    load, replace, result = commands("A rolling update")
    play(load)
    set_values(image={"tag": "next"})
    before = addresses()
    watching = f"{KUBECTL} get poddisruptionbudgets --watch --no-headers -o custom-columns=:.status.currentHealthy"
    watch = subprocess.Popen(watching.split(), stdout=subprocess.PIPE, text=True)
    play(replace)
    report.require("the watch has lasted", watch.poll() is None)
    watch.terminate()
    play(f"{KUBECTL} get events --field-selector reason=Unhealthy")
    counts = watch.communicate()[0].split()
    report.check("two pods of each set are ready at all times", set(counts) == {"2", "3"}, " ".join(counts))
    report.check("each pod has a new address", not set(before.values()) & set(addresses().values()))
    images = [pod["spec"]["containers"][0]["image"] for pod in pods().values()]
    report.check("each pod has the new image", images == ["localhost/flotilla:next"] * 6)
    check_own_keys()
    report.check("the client still runs", sh(f"{KUBECTL} get pod verify -o jsonpath={{.status.phase}}") == "Running")
    printed = play(result)
    report.figure("longest time without an acknowledgement", float(re.search(r"([\d.]+) s longest", printed)[1]), 1)
    found = {what: int(count) for count, what in re.findall(r"^ *(\d+) (\w+)$", printed, re.MULTILINE)}
    report.check("the client has read all acknowledged records", found["read"] >= found["acknowledged"] > 0)
    report.check("none is lost, duplicated or reordered", found["lost"] == found["duplicated"] == found["reordered"] == 0)


def cut_off():
    """With /healthz as the probe, an update would now stop a second broker."""
    at = addresses()
    network = next(name for name in sh("ls /run/netns").split() if f" {at['broker-1']}/" in sh(f"ip -n {name} address"))
    services = sh(f"{KUBECTL} get service broker-2 broker-3 -o jsonpath={{..clusterIP}}").split()
    routes = "\n".join(f"ip -n {network} route {{0}} blackhole {to}" for to in (at["broker-2"], at["broker-3"], *services))
    until("a broker can be evicted", lambda: may_evict("broker-3"), within=120, every=2)
    sh(routes.format("add"))
    sh(f"{KUBECTL} wait pod broker-1 --for=condition=Ready=false --timeout=2m")
    wait_until_ready("broker", 2)
    statuses = [http_status(at["broker-1"], path) for path in ("/healthz", "/readyz")]
    report.check("a broker that reaches only the managers is healthy, and not ready", statuses == [200, 503], statuses)
    report.check("no other broker can be evicted", not may_evict("broker-2") and not may_evict("broker-3"))
    sh(routes.format("delete"))
    wait_until_ready("broker", 3)


def all_at_once():
    # From here on, no client writes during a restart.
    set_values(readinessDelaySeconds=10)
    before = addresses()
    sh(f"{UPGRADE} --wait --set updates.automatic=false")
    report.check("with the manual procedure, an upgrade restarts no pod", addresses() == before)

    delete_pods("-l app")
    wait_until_ready("manager broker", 0)
    wait_until_ready("manager broker", 3)
    report.check("the cluster returns with its records", broker("consume idle --from-beginning") == "kept\n")

    # A rollback runs the hook of the revision to which it returns.
    sh(UPGRADE)


def programs():
    return sorted(pod["spec"]["containers"][0]["command"][0] for pod in pods().values())


def switch():
    """Applies the plain manifest over two released ones. The older runs `broker serve` and `manager serve`."""
    uninstall("flotilla")
    sh(f"{KUBECTL} apply -f -", released_manifest(RELEASE))
    wait_until_ready("manager broker", 3)
    report.require("the image runs the released manifest", programs() == ["broker"] * 3 + ["manager"] * 3, programs())
    broker("topic create idle --partitions 3")
    broker("produce idle earlier")

    sh(f"{KUBECTL} apply -f -", released_manifest(BEFORE_CHART))
    for name in "manager", "broker":
        sh(f"{KUBECTL} wait statefulset {name} --for=jsonpath={{.status.observedGeneration}}="
           f"$({KUBECTL} get statefulset {name} -o jsonpath={{.metadata.generation}})")
    delete_pods("manager-101 broker-1")
    wait_until_ready("manager broker", 3)
    report.require("two pods run the later manifest", programs().count("flotilla") == 2, programs())
    broker("produce idle kept")

    manifest = "docs/deploy/kubernetes/flotilla.yaml"
    sh(f"{KUBECTL} apply --dry-run=server -f {manifest} -f docs/deploy/kubernetes/verify.yaml")
    sh(f"sed -i '/minDomains/d; s/initialDelaySeconds: 35/initialDelaySeconds: 10/' {manifest}")
    play(*commands("Without Helm"))
    check_own_keys()
    report.check("each pod runs flotilla", programs() == ["flotilla"] * 6, programs())
    records = sorted(broker("consume idle --from-beginning").split())
    report.check("the records of both are there", records == ["earlier", "kept"], records)


def main():
    one_node.start(images=sys.argv[1:], volumes=52)
    sh(f"mkdir docs; cp -r '{DOCS}/deploy' docs")
    set_values(separateMachines=False)
    sh("ctr -n k8s.io images tag localhost/flotilla:0.1.0 localhost/flotilla:next")
    installations = development, failed_installation, named_listener, options
    updates = start, link, renew, update, cut_off, all_at_once, failed_upgrades
    maintenance = refused_upgrades, scale, grow, lost_claims, lost_majority
    try:
        for story in drains, *installations, *updates, *maintenance, from_released_chart, switch:
            report.point = story.__name__
            story()
    except Exception:
        play("kubectl get events,pods -A; tail -n 20 log/pods/*/*/*.log || true")
        raise
    finally:
        # The cgroups of containers would outlive the namespaces.
        sh("kubectl delete deployments,jobs,statefulsets,pods --all -A")
    report.summary()
    return bool(report.failed)


if __name__ == "__main__":
    sys.exit(main())
