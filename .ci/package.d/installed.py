"""Installs the archive or the Debian package with the commands of the manual, and uses it as the manual says.

The arguments are `archive` or `debian`, and the directory that the release script has filled. Overlays take all
changes to the system's directories, and end with the test. The test starts the unit's command itself; service.py
lets systemd do it.
"""

import os
import re
import shutil
import sys
from pathlib import Path

from first_record import first_record
from network import Network, isolate, overlay, sh
from stage import CommandFailed, repository
from story import DEPLOY, INSTALL, blocks, play, report, start, stop
from until import until

CONFIG = Path("/etc/flotilla/flotilla.toml")
DATA = Path("/var/lib/flotilla")
ENABLED = Path("/etc/systemd/system/multi-user.target.wants/flotilla.service")
HOME = Path("/run/operator")
AS_FLOTILLA = ["setpriv", "--reuid=flotilla", "--regid=flotilla", "--clear-groups", "--no-new-privs"]


def throwaway_root(packages):
    for top in "etc", "usr", "var", *([] if Path("/lib").is_symlink() else ["lib"]):
        overlay(f"/{top}")
    # Images of Debian tell dpkg to leave out man pages.
    sh(f"rm -f /etc/dpkg/dpkg.cfg.d/*; mkdir -p {HOME}/target; ln -s '{packages}' {HOME}/target/packages")
    os.environ["PATH"] = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
    os.environ.pop("MANPATH", None)
    if shutil.which("flotilla") or DATA.exists():
        raise SystemExit("this test needs a machine on which Flotilla is not installed")


def service(stage, name="the service", machine=None, env=None):
    command = [*AS_FLOTILLA, *re.search(r"^ExecStart=(.*)", ENABLED.read_text(), re.MULTILINE)[1].split()]
    return stage.process(name, [*(Network.enter(machine) if machine else []), *command], cwd="/", env=env)


def records(login=""):
    return sh(f"flotilla consume orders --from-beginning {login}").split()


def install(stage):
    sh("sha256sum --check SHA256SUMS", HOME / "target/packages")
    sh(*blocks(INSTALL, "Install the package" if sys.argv[1] == "debian" else "Install the archive"), HOME)
    program = Path(shutil.which("flotilla"))
    report.check("the service is not enabled", not ENABLED.is_symlink())
    unit = sh("cat /{usr/local/,}lib/systemd/system/flotilla-link@.service || true")
    report.check("the unit for links runs the installed program", f"\nExecStart={program} link run " in unit)
    report.check("man finds a command's page", "flotilla-topic-create.1" in sh("man -w flotilla-topic-create"))
    script = program.parents[1] / "share/bash-completion/completions/flotilla"
    report.check("bash has the completions", "flotilla" in sh(f"source {script}; complete -p flotilla"))
    found = sh("zsh -fc 'autoload compinit; compinit -uD; echo $_comps[flotilla]'")
    report.check("zsh finds them", found == "_flotilla\n", found.strip())
    folders = f"XDG_DATA_HOME=/run/fish XDG_DATA_DIRS={program.parents[1]}/share"
    offered = sh(f"{folders} fish -c \"complete -C 'flotilla topic cre'\"")
    report.check("fish finds them", offered.startswith("create"), offered.strip())
    licence = (repository() / "LICENSE-MIT").read_bytes()
    texts = (program.parents[1] / "share/doc/flotilla").iterdir()
    report.check("the licence is there", any(licence in text.read_bytes() for text in texts))
    first_record(stage, program)


def single_node(stage):
    # The last command does what StateDirectory= does.
    sh(f"systemctl enable flotilla; install -d -m 700 -o flotilla -g flotilla {DATA}")
    node = service(stage)
    start(node)
    sh("flotilla produce orders first")
    report.check("the record comes back", records() == ["first"])
    stop(node)


def three_machines(stage):
    """They share one file system, so variables give each its id and directory."""
    network = Network(["a.example", "b.example", "c.example"])
    network.write_hosts("/etc/hosts")
    CONFIG.write_text(*blocks(DEPLOY, "Three machines", "toml"))
    issuing, copying = blocks(DEPLOY, "TLS")
    sh(issuing, HOME)
    nodes = []
    for number, name in enumerate(network.addresses, 1):
        sh(copying.replace("{1,101}", f"{{{number},10{number}}}"), HOME)
        sh(f"install -d -o flotilla {DATA}/{number}")
        nodes.append(service(stage, name, name, {"FLOTILLA_ID": str(number), "FLOTILLA_DATA": f"{DATA}/{number}"}))
    start(*nodes)
    connecting = "Connect the command-line tools"
    until("the cluster is healthy", lambda: sh(*blocks(DEPLOY, connecting), HOME), 180, 1, ignoring=CommandFailed)
    sh("mkdir -p $XDG_CONFIG_HOME/flotilla; cp -r certs admin-token $XDG_CONFIG_HOME/flotilla", HOME)
    Path(os.environ["XDG_CONFIG_HOME"], "flotilla/profiles.toml").write_text(*blocks(DEPLOY, connecting, "toml"))
    report.check("the profile reaches the managers", "c.example:9092" in sh("flotilla cluster brokers"))
    report.check("a client without a login is refused", "add --user NAME" in sh("! flotilla topic list 2>&1"))

    sh(*blocks(DEPLOY, "Admit the first client"), HOME)
    nodes[0].kill()
    login = f"--user app --password-file {HOME}/app-password"
    report.check("the record outlives a machine", records(login) == ["hello"])
    stop(*nodes[1:])


if __name__ == "__main__":
    isolate()
    throwaway_root(sys.argv[2])
    play(install, single_node, *([three_machines] if sys.argv[1] == "debian" else []))
