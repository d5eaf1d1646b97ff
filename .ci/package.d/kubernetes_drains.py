"""Checks where the real scheduler puts the pods while simulated machines are drained. No container runs."""

import json
from collections.abc import Iterator
from contextlib import contextmanager

from kubernetes_guide import BEFORE_CHART, DOCS, Json, objects, released_manifest, report
from one_node import sh, wait_for
from until import until

KUBECTL = "kubectl -n drains"


def wait_for_taints(machine: str, keys: str) -> None:
    """A controller derives the taints from a machine's state, a little later."""
    script = f"kubectl get node {machine} -o 'jsonpath={{.spec.taints[*].key}}'"
    until(f"{machine} has the taints '{keys}'", lambda: sh(script) == keys, within=120, every=0.5)


def cordon(machine: str) -> None:
    sh(f"kubectl cordon {machine}")
    wait_for_taints(machine, "node.kubernetes.io/unschedulable")


def add_machine(name: str) -> None:
    """The first letter of the name is the zone."""
    labels = {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": name[0]}
    status = {
        "capacity": {"cpu": "8", "memory": "32Gi", "pods": "100"},
        "conditions": [{"type": "Ready", "status": "True"}],
    }
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": labels}, "status": status}

    sh("kubectl create -f -", json.dumps(node))
    wait_for_taints(name, "")


@contextmanager
def installed(manifest: str) -> Iterator[None]:
    """Creates the manifest's StatefulSets, with volumes that can follow a pod to any machine."""
    for document in manifest.split("---\n"):
        if "kind: StatefulSet" not in document:
            continue

        stateful = json.loads(sh(f"{KUBECTL} create --dry-run=client -o json -f -", document))
        del stateful["spec"]["volumeClaimTemplates"]
        pod = stateful["spec"]["template"]["spec"]
        pod["volumes"].append({"name": "data", "emptyDir": {}})
        # No kubelet confirms that a pod has stopped.
        pod["terminationGracePeriodSeconds"] = 0
        sh(f"{KUBECTL} create -f -", json.dumps(stateful))

    yield
    sh(f"{KUBECTL} delete statefulsets,pods --all")


def placement(may_wait: bool) -> list[tuple[str, str]]:
    """The role and the machine of each placed pod, once the scheduler has decided on all six pods."""

    def decided() -> list[Json]:
        pods = objects("pods", "drains").values()
        found = [pod for pod in pods if "nodeName" in pod["spec"] or (may_wait and "conditions" in pod["status"])]
        return found if len(found) == 6 else []

    specs = [pod["spec"] for pod in until("the scheduler decides", decided, within=360, every=0.5)]
    return [(spec["containers"][0]["name"], spec["nodeName"]) for spec in specs if "nodeName" in spec]


def crowded_roles(manifest: str) -> set[str]:
    """Drains three machines in turn. Returns the roles that had two pods in one zone at some point."""
    with installed(manifest):
        history = [placement(may_wait=False)]
        for machine in "a1", "b1", "c1":
            cordon(machine)
            sh(f"kubectl drain {machine} --delete-emptydir-data")
            history.append(placement(may_wait=True))

            sh(f"kubectl uncordon {machine}")
            wait_for_taints(machine, "")
            history.append(placement(may_wait=False))

    zones = [[(role, machine[0]) for role, machine in placed] for placed in history]
    return {role for placed in zones for role, zone in placed if placed.count((role, zone)) > 1}


def drains() -> None:
    sh("kubectl create namespace drains")
    wait_for(f"{KUBECTL} get serviceaccount default")
    cordon("one")

    # At first, each zone is one machine.
    for name in "a1", "b1", "c1":
        add_machine(name)

    crowded = crowded_roles((DOCS / "deploy/kubernetes/flotilla.yaml").read_text())
    report.check("no two brokers or managers ever share a machine", not crowded, crowded)
    crowded = crowded_roles(released_manifest(BEFORE_CHART))
    report.check("without minDomains, both do", crowded == {"broker", "manager"}, crowded)

    add_machine("a2")
    crowded = crowded_roles(sh("helm template docs/deploy/chart --set zones.spread=true"))
    report.check("with zones.spread, no pod moves to the free machine of another zone", not crowded, crowded)

    sh("kubectl delete node a1 a2 b1 c1; kubectl uncordon one")
