"""Follows the guide to resize and repair the running cluster, whose topic `idle` contains one record."""

import re

from kubernetes_guide import (
    KUBECTL,
    UPGRADE,
    addresses,
    broker,
    check_own_keys,
    commands,
    objects,
    play,
    report,
    set_values,
    wait_until_ready,
)
from one_node import sh, wait_for

CLUSTER = f"{KUBECTL} exec manager-101 -- flotilla cluster"
LOGIN = "--certs /certs --token-file /token/admin-token"


def check_whole() -> None:
    wait_until_ready("manager broker", 3)
    wait_for(f"{CLUSTER} status {LOGIN} | grep 'The cluster is healthy'")
    report.check("the cluster is healthy, and has its record", broker("consume idle --from-beginning") == "kept\n")


def refused_upgrades() -> None:
    errors = {
        "brokers.replicas=4": "the secret certs lacks node-4.pem",
        "managers.replicas=5": "cannot change after the installation",
        "brokers.storage=40Gi": "brokers.storage is 20Gi in the running StatefulSet",
        "mode=single": "cannot change after the installation",
    }
    for value, error in errors.items():
        report.check(f"{value} is refused", error in sh(f"! {UPGRADE} --set {value} 2>&1"))

    replace = f"--dry-run=client -o yaml | {KUBECTL} replace -f -"
    sh(f"kubectl create secret generic certs --from-file=certs --from-file=ca.key=certs-ca.key {replace}")
    report.check("a secret with the CA's key is refused", "contains the CA's key" in sh(f"! {UPGRADE} 2>&1"))
    sh(f"kubectl create secret generic certs --from-file=certs {replace}")

    # Argo CD renders the chart in this way, which skips the checks that read the cluster.
    rendered = sh("helm template flotilla docs/deploy/chart --set managers.replicas=5 -s templates/config.yaml")
    refusal = sh(f"! {KUBECTL} apply --dry-run=server -f - 2>&1", rendered)
    report.check("Kubernetes refuses other managers", "immutable" in refusal, refusal)


def scale() -> None:
    before = addresses()
    set_values(brokers={"replicas": 4})
    play(*commands("Add a broker"))
    wait_until_ready("broker", 4)

    broker("topic create wide --replicas 4")
    broker("produce wide four")
    report.check("a topic with four replicas works", broker("consume wide --from-beginning") == "four\n")
    broker("topic delete wide --yes")
    check_own_keys()

    play(f"{CLUSTER} drain 4 {LOGIN}; {CLUSTER} decommission 4 {LOGIN}")
    set_values(brokers={"replicas": 3})
    sh(f"{UPGRADE}; {KUBECTL} delete pvc data-broker-4")
    check_whole()
    report.check("the other pods have kept running", addresses() == before)


def grow() -> None:
    before = addresses()
    set_values(brokers={"storage": "40Gi"})
    play(*commands("Grow a volume"))
    check_whole()

    template = objects("statefulsets")["broker"]["spec"]["volumeClaimTemplates"][0]
    claims = [template, *objects("pvc -l app=flotilla-broker").values()]
    sizes = [claim["spec"]["resources"]["requests"]["storage"] for claim in claims]
    report.check("the StatefulSet and its claims request the new size", sizes == ["40Gi"] * 4, sizes)
    report.check("the pods have kept running", addresses() == before)


def lose_claim(pod: str) -> None:
    play(commands("Replace a lost claim")[0].replace("broker-3", pod))


def confirm_disk(node: int) -> None:
    confirm = commands("Replace a lost claim")[1].replace("replace 3", f"replace {node}")
    wait_for(f"{confirm.strip()} | grep 'now uses the new disk'")


def lost_claims() -> None:
    lose_claim("broker-3")
    lose_claim("manager-103")
    confirm_disk(3)
    confirm_disk(103)
    check_whole()


def lost_majority() -> None:
    lose_claim("broker-2")
    lose_claim("broker-3")

    stop, recover, start = commands("Run `log recover`")
    play(stop)
    report.require("the dry run lists the partitions", len(re.findall(r"idle.\d", play(recover))) == 3)
    play(recover.replace("2,3", "2,3 --yes"))
    play(start)

    confirm_disk(2)
    confirm_disk(3)
    check_whole()
