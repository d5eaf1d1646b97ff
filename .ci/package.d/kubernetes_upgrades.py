"""Helm reports success only if the cluster is available and runs the new values."""

from kubernetes_guide import DOCS, KUBECTL, UPGRADE, addresses, broker, pods, report, uninstall, wait_until_ready
from one_node import CommandFailed, sh, wait_for

# The last release whose chart had no hook.
WITHOUT_HOOK = "b17b8c9f"


def fails(command: str) -> bool:
    try:
        sh(command)
    except CommandFailed as error:
        print(error, flush=True)
        return True
    return False


def failed_installation() -> None:
    """Without its secrets, no pod starts. With an unknown setting, all servers crash, and an upgrade repairs them."""
    helm = "helm -n broken upgrade --install flotilla docs/deploy/chart -f values.yaml --create-namespace --wait"
    helm += " --set tls.enabled=false,readinessDelaySeconds=0"
    report.check("an installation without its secret fails", fails(f"{helm} --timeout 15s --set settings.typo=1"))

    sh("kubectl -n broken create secret generic token --from-literal=admin-token=$(openssl rand -hex 32)")
    wait_for("kubectl -n broken get pods | grep -c CrashLoopBackOff | grep -x 6")
    sh(f"{helm} --timeout 10m")
    status = sh("kubectl -n broken exec manager-101 -- flotilla cluster status")
    report.check("an upgrade replaces six crashing servers", "The cluster is healthy" in status)
    uninstall("broken")


def failed_upgrades() -> None:
    before = addresses()
    missing = f"{UPGRADE} --rollback-on-failure --timeout 45s --set image.tag=missing"
    report.check("an upgrade to a missing image fails", fails(missing))
    report.check("and stops no pod", addresses() == before)
    images = sh(f"{KUBECTL} get statefulsets -o jsonpath={{..image}}")
    report.check("the rollback restores the image", "missing" not in images, images)

    crashing = f"{UPGRADE} --wait --timeout 45s --set settings.typo=1"
    report.check("an upgrade to an unknown setting fails", fails(crashing))
    log = sh(f"{KUBECTL} logs job/roll")
    report.check("the Job names the pod and the reason", "manager-101: CrashLoopBackOff" in log, log)

    sh("helm -n flotilla rollback flotilla --wait --timeout 10m")
    replaced = [name for name, address in addresses().items() if address != before[name]]
    report.check("the upgrade and its rollback stop one pod", replaced == ["manager-101"], replaced)
    report.check("the rollback waits for that pod", pods()["manager-101"]["status"]["containerStatuses"][0]["ready"])


def from_released_chart() -> None:
    """--reuse-values takes the defaults of the released chart, so the values of later charts are missing."""
    uninstall("flotilla")
    sh(f"""mkdir released; git -C '{DOCS.parent}' archive {WITHOUT_HOOK}:docs/deploy/chart | tar -x -C released
        helm -n flotilla install flotilla released --set separateMachines=false,readinessDelaySeconds=10""")
    wait_until_ready("manager broker", 3)
    broker("topic create idle --partitions 3")
    broker("produce idle kept")

    sh("helm -n flotilla upgrade flotilla docs/deploy/chart --reuse-values --set image.tag=next --wait --timeout 15m")
    specs = [pod["spec"] for pod in pods().values()]
    report.check("each pod has the new image", [spec["containers"][0]["image"][-5:] for spec in specs] == [":next"] * 6)
    report.check("each pod keeps its group", [spec["securityContext"]["fsGroup"] for spec in specs] == [900] * 6)
    report.check("the record is kept", broker("consume idle --from-beginning") == "kept\n")
