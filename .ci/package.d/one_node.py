"""A real Kubernetes of one machine that needs no registry.

The caller must be process 1 in its own mount, network and process namespaces. Then everything ends with it.
"""

import json
import os
import secrets
import subprocess
from pathlib import Path

from network import fake_sysctls
from until import until

ADDRESS = "10.99.0.1"
SOCKET = "/run/containerd/containerd.sock"

CONTAINERD = """version = 2
root = "{home}/containerd"
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
disable_cgroup = true
disable_apparmor = true
restrict_oom_score_adj = true
cni = {{ bin_dir = "/usr/lib/cni", conf_dir = "{home}/cni" }}
"""

COREDNS = """cluster.local {
    kubernetes {
        kubeconfig kubeconfig test
        ttl 30
    }
    cache 30
}
"""

STORAGE_CLASS = """apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: local
  annotations: { storageclass.kubernetes.io/is-default-class: "true" }
provisioner: kubernetes.io/no-provisioner
allowVolumeExpansion: true
"""

# The kubelet would write these settings.
SYSCTLS = "vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops kernel/keys/root_maxkeys kernel/keys/root_maxbytes"


class CommandFailed(Exception):
    """A command has exited with an error."""


def sh(script, stdin=""):
    """Runs a script, and returns its standard output."""
    done = subprocess.run(["bash", "-eo", "pipefail", "-c", script], input=stdin, capture_output=True, text=True, timeout=1200)
    if done.returncode:
        raise CommandFailed(f"{done.stderr}{done.stdout}in: {script}")
    return done.stdout


def daemon(command):
    words = command.split()
    with open(f"{words[0]}.log", "w") as log:
        subprocess.Popen(words, stdout=log, stderr=log)


def wait_for(script):
    until(script, lambda: sh(script), within=300, every=2, ignoring=CommandFailed)


def isolate():
    sh("mount -t tmpfs tmpfs /run; mkdir lib log; mount --bind lib /var/lib; mount --bind log /var/log")
    fake_sysctls(*SYSCTLS.split())
    sh(f"""mount --make-rshared /
        ip link set lo up
        ip link add pods address 02:00:00:00:00:01 up type bridge
        ip address add {ADDRESS}/24 dev pods
        ip route add default dev pods""")


def start_control_plane(home):
    token = secrets.token_hex()
    Path("tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
    os.environ.update(KUBECONFIG=f"{home}/kubeconfig", KUBECACHEDIR=f"{home}/cache", NO_PROXY="*", no_proxy="*")
    sh(f"""openssl genrsa -out accounts.key
        kubectl config set-cluster test --server=https://127.0.0.1:6443 --insecure-skip-tls-verify
        kubectl config set-credentials admin --token={token}
        kubectl config set-context test --cluster=test --user=admin
        kubectl config use-context test""")
    daemon("etcd --data-dir=/run/etcd")
    # The cache of the API server needs a newer etcd than 3.4.
    daemon(f"""kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=api --token-auth-file=tokens.csv --watch-cache=false
        --advertise-address={ADDRESS} --service-cluster-ip-range=10.98.0.0/24 --kubelet-preferred-address-types=InternalIP
        --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key --service-account-issuer=test
        --authorization-mode=RBAC --feature-gates=PodTopologyLabelsAdmission=true""")
    wait_for("kubectl get --raw /readyz")
    # Simulated nodes send no heartbeats.
    controllers = "kube-controller-manager --node-monitor-grace-period=1h --root-ca-file=api/apiserver.crt"
    for program in controllers, "kube-scheduler":
        daemon(f"{program} --kubeconfig=kubeconfig --leader-elect=false --secure-port=0")
    Path("Corefile").write_text(COREDNS)
    daemon("coredns")


def start_kubelet(home, images):
    addresses = {"type": "host-local", "subnet": "10.99.0.0/24"}
    network = {"cniVersion": "0.4.0", "name": "pods", "type": "bridge", "bridge": "pods", "ipam": addresses}
    network.update(isDefaultGateway=True, hairpinMode=True)
    Path("cni").mkdir()
    Path("cni/pods.conf").write_text(json.dumps(network))
    Path("containerd.toml").write_text(CONTAINERD.format(home=home))
    daemon("containerd --config containerd.toml")
    wait_for("ctr version")
    for image in images:
        sh(f"ctr -n k8s.io images import '{image}'")
    settings = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "containerRuntimeEndpoint": f"unix://{SOCKET}",
        "clusterDNS": [ADDRESS],
        "clusterDomain": "cluster.local",
        "cgroupsPerQOS": False,
        "enforceNodeAllocatable": [],
        "evictionHard": {"memory.available": "1Mi"},
        "failSwapOn": False,
        "imageGCHighThresholdPercent": 100,
        "makeIPTablesUtilChains": False,
        "oomScoreAdj": 0,
        # By default, a changed secret takes over a minute to reach a pod.
        "syncFrequency": "10s",
        "volumePluginDir": f"{home}/plugins",
    }
    Path("kubelet.json").write_text(json.dumps(settings))
    daemon(f"kubelet --config=kubelet.json --kubeconfig=kubeconfig --hostname-override=one --node-ip={ADDRESS} --resolv-conf=")
    wait_for("kubectl wait node one --for=condition=Ready")
    # With 0, it does not change the size of the machine's table of connections.
    daemon("kube-proxy --kubeconfig=kubeconfig --hostname-override=one --conntrack-max-per-core=0")


def add_volume(directory):
    """Offers a directory as a volume. It belongs to root and has a lost+found, like a new file system."""
    (directory / "lost+found").mkdir(parents=True)
    anywhere = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
    spec = {
        "capacity": {"storage": "100Gi"},
        "storageClassName": "local",
        "accessModes": ["ReadWriteOnce"],
        "local": {"path": str(directory)},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [anywhere]}},
    }
    volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": directory.name}, "spec": spec}
    sh("kubectl create -f -", json.dumps(volume))


def start(images, volumes):
    """Starts Kubernetes in the current directory, with these image archives and this number of volumes."""
    if os.getpid() != 1:
        raise SystemExit("this test needs namespaces of its own: run .ci/package kubernetes")
    home = Path.cwd()
    isolate()
    start_control_plane(home)
    start_kubelet(home, images)
    sh("kubectl create -f -", STORAGE_CLASS)
    for number in range(volumes):
        add_volume(home / f"volume-{number}")
