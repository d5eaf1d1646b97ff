"""HAProxy in front of a cluster, with the configuration of the guide."""

import re
import shutil
import socket
from collections.abc import Mapping

import pytest

import debian
from stage import run
from system.harness.nodes import Nodes
from until import until

from . import guide


def start_balancer(nodes: Nodes, replacements: Mapping[str, str] | None = None) -> str:
    """Returns the load balancer's address. `replacements` edit the guide's configuration first."""
    port = nodes.stage.port()
    addresses = {f"10.0.0.{node}:8001": member.address("http") for node, member in nodes.members.items()}
    text = guide.replaced(guide.block("Put a load balancer in front of a cluster", "haproxy"), replacements or {})
    config = nodes.stage.dir / "haproxy.cfg"
    config.write_text(guide.replaced(text, {"bind :8001": f"bind 127.0.0.1:{port}", **addresses}))

    program, env = _haproxy()
    nodes.stage.process("haproxy", [program, "-db", "-f", config], env=env, cwd=nodes.stage.dir).start()

    def is_listening() -> bool:
        with socket.create_connection(("127.0.0.1", port), 5):
            return True

    until("HAProxy listens", is_listening, 30, ignoring=OSError)
    return f"127.0.0.1:{port}"


def _haproxy() -> tuple[str, dict[str, str]]:
    """The program, and the variables with which it finds its libraries."""
    if program := shutil.which("haproxy"):
        return program, {}
    if not shutil.which("apt-get"):
        pytest.skip("the test needs haproxy")

    plan = run(["apt-get", "install", "--simulate", "--no-install-recommends", "haproxy"], check=True).stdout
    home = debian.unpacked("haproxy", re.findall(r"^Inst (\S+)", plan, re.MULTILINE))
    return str(home / "usr/sbin/haproxy"), {"LD_LIBRARY_PATH": ":".join(map(str, home.glob("usr/lib/*-linux-*")))}
