"""Machines on a network of their own, for a test that is process 1 in its own mount, network and process namespaces."""

import os
from pathlib import Path

from stage import run

PREFIX = "10.97.0"
GATEWAY = f"{PREFIX}.1"


def bash(script, cwd):
    """The command that runs a script. `sudo` does nothing in it, as we are root."""
    return ["bash", "-eo", "pipefail", "-c", f'sudo() {{ "$@"; }}; cd "{cwd}"\n{script}']


def sh(script, cwd="/"):
    """Runs a script that must succeed, and returns its standard output."""
    return run(bash(script, cwd), 300, check=True).stdout


def isolate():
    """Call it first. Afterwards /run is empty, so no command finds the systemd of the real machine."""
    if os.getpid() != 1:
        raise SystemExit("this test needs namespaces of its own: start it with .ci/package")
    for name in [name for name in os.environ if name.startswith("FLOTILLA_") or name.lower().endswith("_proxy")]:
        del os.environ[name]
    os.environ["XDG_CONFIG_HOME"] = "/run/config"
    sh("mount -t tmpfs tmpfs /run; ip link set lo up")


def overlay(directory):
    """From now on, changes to the directory end with the test."""
    sh(f"""mkdir -p /run/overlays{directory}/{{upper,work}}; cd /run/overlays{directory}
        mount -t overlay overlay -o lowerdir={directory},upperdir=upper,workdir=work {directory}""")


def fake_sysctls(*names):
    """Puts plain files in the place of settings that a program would write for the whole machine."""
    for name in names:
        sh(f"cat /proc/sys/{name} > /run/{Path(name).name}; mount --bind /run/{Path(name).name} /proc/sys/{name}")


class Network:
    """A bridge, and a network namespace on it for each name."""

    def __init__(self, names):
        self.addresses = {name: f"{PREFIX}.{number}" for number, name in enumerate(names, 2)}
        sh(f"ip link add switch address 02:00:00:00:00:01 up type bridge; ip address add {GATEWAY}/24 dev switch")
        for number, (name, address) in enumerate(self.addresses.items()):
            sh(f"""ip netns add {name}
                ip link add cable{number} master switch up type veth peer name eth0 netns {name}
                ip -n {name} address add {address}/24 dev eth0
                ip -n {name} link set eth0 up
                ip -n {name} link set lo up""")

    def write_hosts(self, path):
        lines = [f"{address} {name}\n" for name, address in {"localhost": "127.0.0.1", **self.addresses}.items()]
        Path(path).write_text("".join(lines))

    @staticmethod
    def enter(name):
        """The words before a command that runs on this machine."""
        return ["nsenter", f"--net=/run/netns/{name}"]
