"""Boots a minimal Debian with its systemd in a container, and runs the Debian package's services there.

The arguments are the root directory of that Debian, which stays unchanged, and the directory that the release script
has filled. The container has no network but its loopback address.
"""

import json
import os
import shlex
import sys
from contextlib import contextmanager
from pathlib import Path

import network
from stage import CommandFailed, Stage, repository
from story import DEPLOY, INSTALL, READY, blocks, play, report
from until import until

RELEASE = "0d83df4"
CONFIG = "/etc/flotilla/flotilla.toml"
LINK = "flotilla-link@old"
WORKER = "flotilla-worker@mail"
WORKER_FILES = "/var/lib/flotilla-worker-mail"
# A command that gets SIGTERM claims success, although its work is undone.
SEND_MAIL = """#!/bin/sh
trap 'exit 0' TERM
job=$(cat)
touch "$job.begun"
until [ -e "$job.gate" ]; do sleep 0.1; done
touch "$job.done"
"""
(INSTALLING,) = blocks(INSTALL, "Install the package")


@contextmanager
def own_cgroups():
    """Yields a new cgroup in each hierarchy that systemd manages, and ends the processes in them afterwards."""
    ours = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    top = Path("/sys/fs/cgroup")
    mounts = {"": top} if (top / "cgroup.procs").exists() else {"": top / "unified", "name=systemd": top / "systemd"}
    name = f"flotilla-{os.urandom(4).hex()}"
    made = [Path(f"{mount}{ours[kind]}", name) for kind, mount in mounts.items() if mount.exists()]
    for cgroup in made:
        cgroup.mkdir()
    try:
        yield made
    finally:
        for cgroup in made:
            removal = f"""find '{cgroup}' -name cgroup.procs -exec cat {{}} + | xargs -r kill -KILL
                find '{cgroup}' -depth -type d -delete -print"""
            until("the container has ended", lambda r=removal: network.sh(r), 60, every=0.5, ignoring=CommandFailed)


def sh(script):
    """Runs a script in the container."""
    enter = 'env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin nsenter --all --target "$(pgrep --oldest --exact systemd)"'
    return network.sh(f"{enter} {shlex.join(network.bash(script, '/srv'))}")


def holds(script):
    return sh(f"if {script}; then echo yes; fi").endswith("yes\n")


def state(name, unit="flotilla"):
    return sh(f"systemctl show {unit} --value --property={name}").strip()


def wait_until_ready():
    def ready():
        return READY in sh(f"journalctl _SYSTEMD_INVOCATION_ID={state('InvocationID')}")

    until("the journal says that it is ready", ready, 180, every=0.5)


def records():
    return sh("flotilla consume orders --from-beginning").split()


def check_confined(unit: str) -> None:
    status = sh(f"cat /proc/{state('MainPID', unit)}/status")
    confined = ["Seccomp:\t2", "NoNewPrivs:\t1", "CapBnd:\t0000000000000000", f"Uid:\t{sh('id -u flotilla').strip()}\t"]
    report.check_none("the process is confined", [line for line in confined if line not in status])


def boot(stage):
    joining = "".join(f"echo 0 > '{cgroup}/cgroup.procs'; " for cgroup in cgroups)
    network.sh(f"""mkdir /run/upper /run/work /run/debian
        mount -t overlay overlay -o lowerdir='{sys.argv[1]}',upperdir=/run/upper,workdir=/run/work /run/debian""")
    booting = f"""exec systemd-nspawn --boot --directory=/run/debian --private-network --register=no --keep-unit \\
        --link-journal=no --console=read-only --bind-ro='{sys.argv[2]}:/srv/target/packages'"""
    stage.process("debian", ["bash", "-ec", joining + booting]).start()
    until("Debian boots", lambda: holds("systemctl -q is-active multi-user.target"), 180, 0.5, ignoring=CommandFailed)


def first_start(stage):
    sh(INSTALLING)
    report.check("dpkg starts nothing", [state("ActiveState"), state("UnitFileState")] == ["inactive", "disabled"])
    sh(*blocks(DEPLOY, "systemd"))
    wait_until_ready()
    check_confined("flotilla")
    sh("flotilla produce orders first")
    report.check("the record comes back", records() == ["first"])


def restarts(stage):
    sh("systemctl kill --signal=KILL flotilla")
    until("systemd restarts it", lambda: state("NRestarts") == "1" and state("SubState") == "running", 60, every=0.5)
    wait_until_ready()
    report.check("it returns after SIGKILL, with the record", records() == ["first"])
    sh("systemctl stop flotilla")
    report.check("it stops cleanly", [state("Result"), state("ExecMainStatus")] == ["success", "0"], state("Result"))

    sh(f"echo 'rak = \"mine\"' >> {CONFIG}; systemctl start flotilla")
    until("it fails", lambda: state("SubState") != "running", 60)
    ended = [state("SubState"), state("ExecMainStatus")]
    report.check("a wrong key stops it for good", ended == ["failed", "2"], ended)
    until("the journal names the right key", lambda: "rack" in sh("journalctl -u flotilla"), 60, every=0.5)
    sh(f"sed -i 's/^rak/rack/' {CONFIG}; systemctl start flotilla")
    wait_until_ready()


def missing_volume(stage: Stage) -> None:
    sh("systemctl stop flotilla; mv /var/lib/flotilla /var/lib/volume; systemctl start flotilla")
    until("the node refuses", lambda: "found no data in" in sh("journalctl -u flotilla"), 60, every=0.5)
    sh("systemctl stop flotilla")
    report.check("an empty directory gets no new cluster", not sh("ls -A /var/lib/flotilla"))

    sh("mv -T /var/lib/volume /var/lib/flotilla; systemctl reset-failed flotilla; systemctl start flotilla")
    wait_until_ready()
    report.check("the record returns with the volume", records() == ["first"])


def link(stage: Stage) -> None:
    """The link is left running, so that the removal of the package has to stop it."""
    sh(f"echo 'FLAGS=--from old' > /etc/flotilla/link-old.env; systemctl enable --now {LINK}")
    until("the link fails", lambda: state("SubState", LINK) != "running", 60)
    ended = [state("SubState", LINK), state("ExecMainStatus", LINK)]
    report.check("a profile that does not exist stops the link for good", ended == ["failed", "2"], ended)

    sh(f"""printf '[old]\\nbootstrap = "127.0.1.9:9092"\\n' > /etc/flotilla/profiles.toml
        echo 'FLAGS=--from old --topics old[.].*' > /etc/flotilla/link-old.env
        systemctl start {LINK}""")
    until("the link names its source", lambda: "127.0.1.9:9092" in sh(f"journalctl -u {LINK}"), 180, every=0.5)

    sh("systemd-run --unit=source flotilla serve --data /srv/source --id 9 --host 127.0.1.9")
    until("the source serves", lambda: holds("flotilla produce old.orders copied -b 127.0.1.9"), 180, every=0.5)
    until("the link copies", lambda: holds("flotilla consume old.orders --from-beginning | grep copied"), 180, 0.5)
    report.check("the link has waited for its source", state("NRestarts", LINK) == "0", state("NRestarts", LINK))
    check_confined(LINK)

    sh(f"systemctl kill --signal=KILL {LINK}; flotilla produce old.orders later -b 127.0.1.9")
    until("the link returns", lambda: holds("flotilla consume old.orders --from-beginning | grep later"), 180, 0.5)
    sh(f"systemctl stop {LINK} source")
    report.check("the link stops cleanly", state("Result", LINK) == "success", state("Result", LINK))
    sh(f"systemctl start {LINK}")


def worker(stage: Stage) -> None:
    """The worker is left running, so that the removal of the package has to stop it."""
    sh(f"echo {shlex.quote(SEND_MAIL)} > /usr/local/bin/send-mail; chmod +x /usr/local/bin/send-mail")
    sh("flotilla queue create mail --attempts 1")
    sh(*blocks("docs/job-workers.md", "Run a worker as a service"))

    _begin_job("first")
    sh(f"systemctl stop --no-block {WORKER}")
    until("the worker drains", lambda: "Finishing" in sh(f"journalctl -u {WORKER}"), 60, every=0.5)
    sh(f"touch {WORKER_FILES}/first.gate")
    until("the worker stops", lambda: state("ActiveState", WORKER) != "deactivating", 60, every=0.5)
    report.check("a stop lets the job finish", _job("0:0") == ("finished", None) and _has_file("first.done"))
    report.check("the worker stops cleanly", state("Result", WORKER) == "success", state("Result", WORKER))

    sh(f"""mkdir /etc/systemd/system/{WORKER}.service.d
        printf '[Service]\\nKillMode=control-group\\n' > /etc/systemd/system/{WORKER}.service.d/default.conf
        systemctl daemon-reload; systemctl start {WORKER}""")
    _begin_job("second")
    sh(f"systemctl stop {WORKER}")
    report.check("systemd's default returns the job without an attempt", _job("0:1") == ("waiting", 0), _job("0:1"))

    sh(f"touch {WORKER_FILES}/second.gate; systemctl revert {WORKER}; systemctl start {WORKER}")
    until("the next worker runs the job", lambda: _has_file("second.done"), 60, every=0.5)


def _begin_job(name: str) -> None:
    sh(f"flotilla queue send mail {name}")
    until(f"the job {name} begins", lambda: _has_file(f"{name}.begun"), 60, every=0.5)


def _has_file(name: str) -> bool:
    return bool(holds(f"[ -e {WORKER_FILES}/{name} ]"))


def _job(job: str) -> tuple[str, int | None]:
    shown = json.loads(sh(f"flotilla queue show mail {job} --json"))
    return shown["state"], shown["attempts"]


def upgrade_and_purge(stage):
    report.check("dpkg finds only the config file changed", sh("dpkg --verify flotilla").split()[2:] == [CONFIG])
    edited, process = sh(f"cat {CONFIG}"), state("MainPID")
    sh(INSTALLING)
    report.check("an upgrade keeps the config file", sh(f"cat {CONFIG}") == edited)
    report.check("it restarts nothing", [state("MainPID"), state("UnitFileState")] == [process, "enabled"])
    link_process = state("MainPID", LINK)
    worker_process = state("MainPID", WORKER)
    sh("dpkg --remove flotilla")
    report.check("a removal stops the worker", worker_process != "0" and not holds(f"[ -e /proc/{worker_process} ]"))
    report.check("a removal stops the link", link_process != "0" and not holds(f"[ -e /proc/{link_process} ]"))
    report.check("a removal stops the service", not holds(f"[ -e /proc/{process} ]"))
    left = sh("find /usr/bin /etc/systemd /lib/systemd/ -name 'flotilla*'")
    report.check("it takes the program and the units", not left, left)
    report.check("it keeps the config file", sh(f"cat {CONFIG}") == edited)
    sh("dpkg --purge flotilla")
    report.check("a purge takes the config file", not holds(f"[ -e {CONFIG} ]"))
    sh(f"{INSTALLING}\nsystemctl start flotilla")
    wait_until_ready()
    report.check("the record has outlived it", records() == ["first"])
    sh("systemctl stop flotilla; rm -r /var/lib/flotilla")


def switch(stage):
    """From the released units, which run `broker serve` and `manager serve`."""
    sh(*blocks(INSTALL, "The programs `broker` and `manager`"))
    flags = {
        "manager": "--id 101 --listen 127.0.0.1:7101 --http 127.0.0.1:8101",
        "broker": "--id 1 --listen 127.0.0.1:7001 --kafka 127.0.0.1:9092 --default-replicas 1",
    }
    for role, own in flags.items():
        unit = network.sh(f"git show {RELEASE}:docs/deploy/flotilla-{role}.service", repository())
        sh(f"""echo {shlex.quote(unit)} > /etc/systemd/system/flotilla-{role}.service
            echo 'FLAGS={own} --managers 101=127.0.0.1:7101' > /etc/flotilla/{role}.env
            systemctl enable --now flotilla-{role}""")
    until("the broker serves", lambda: holds("flotilla topic create orders"), 180, every=0.5)
    sh("flotilla produce orders earlier; systemctl stop flotilla-broker")

    sh(f"cp {CONFIG} packaged.toml")
    alone = 'data = "/var/lib/flotilla-broker"\nmanagers = ["101=127.0.0.1"]'
    sh(f"echo '{alone}' > {CONFIG}")
    said = sh(f"! flotilla config check --config {CONFIG} 2>&1")
    report.check("one node's directory needs a role", "set role" in said, said.strip())
    sh(f"""echo 'role = "broker"' >> {CONFIG}
        cd /etc/systemd/system; mkdir flotilla.service.d
        printf '[Service]\\nReadWritePaths=/var/lib/flotilla-broker\\n' > flotilla.service.d/data.conf
        systemctl daemon-reload; systemctl start flotilla""")
    wait_until_ready()
    report.check("with the role, it opens where it is", records() == ["earlier"])
    sh(f"systemctl stop flotilla; systemctl revert flotilla; cp packaged.toml {CONFIG}")
    sh("systemctl start flotilla-broker")

    sh(*blocks("docs/reference/upgrades.md", "Switch from `broker serve` and `manager serve`"))
    wait_until_ready()
    report.check("both open in one process", records() == ["earlier"])


if __name__ == "__main__":
    network.isolate()
    with own_cgroups() as cgroups:
        play(boot, first_start, restarts, missing_volume, link, worker, upgrade_and_purge, switch)
