"""`flotilla serve` starts as a single node, grows to three with TLS, survives the loss of the first, and shrinks again.

Each node has a loopback address of its own, so all use the default ports, as three machines would.
"""

import base64
import json
import ssl
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from cluster import NOT_YET
from stage import binary
from system.harness.commands import WITHIN
from system.harness.node import own_address
from until import until

from .configured import ConfiguredNodes

MOST_BYTES = 100_000_000
# Whether the program prints BUILD_NOTE, by the name of its directory.
HAS_BUILD_NOTE = {"debug": True, "release": False, "dist": False}
BUILD_NOTE = "Note: this program is not fully optimised"
RECORDS = [f"record {number}" for number in range(100)]


@pytest.mark.timeout(300)
def test_a_single_node_grows_to_three_and_shrinks_again(stage, report):
    nodes = ConfiguredNodes(stage)
    alone(nodes, report)
    grow(nodes, report)
    console_with_acls(nodes, report)
    lose_the_first(nodes, report)


def alone(nodes, report):
    # The single node is on an address that the other nodes will not use.
    host = own_address()
    nodes.configure(1, f'host = "{host}"\nlog-format = "json"')
    nodes.start(1)
    nodes.use(host)
    nodes.run("produce", "orders", *RECORDS, "-p", 0)
    read = nodes.run("consume", "orders", "-g", "billing", "-n", 40).stdout.splitlines()
    report.check("a single node creates a topic on first use, and serves a group", read == RECORDS[:40], read[-1:])
    nodes.wait_healthy()
    files = [path for path in nodes[1].data.rglob("*") if path.is_file()]
    used = sum(max(path.stat().st_blocks * 512, path.stat().st_size) for path in files)
    report.check("its files take less than 100 MB", 0 < used < MOST_BYTES, f"{used / 1e6:.0f} MB")

    nodes.brokers[1].kill()
    nodes.start(1)
    read = nodes.run("consume", "orders", "-g", "billing", "-n", 10).stdout.splitlines()
    report.check("records and offsets survive SIGKILL", read == RECORDS[40:50], read[:1])
    report.check("SIGTERM ends it with 0", nodes.brokers[1].terminate(30) == 0)
    lines = [line for line in nodes.brokers[1].log_since().splitlines() if not line.startswith("--- start")]
    report.check_none("each line of its log is JSON", [line for line in lines if not _is_object(line)])
    profile = Path(binary("flotilla")).parent.name
    if profile in HAS_BUILD_NOTE:
        has_note = any(BUILD_NOTE in line for line in lines)
        report.check("only a debug build says that it is not optimised", has_note == HAS_BUILD_NOTE[profile], profile)


def grow(nodes, report):
    nodes.run("certs", "init", "--dir", nodes.certs)
    for node, host in nodes.hosts.items():
        nodes.run("certs", "node", node, 100 + node, "--host", host, "--dir", nodes.certs)
        nodes.configure_cluster(node, (1, 2, 3))
    nodes.start(2, 3, 1)
    nodes.use(nodes.hosts[1], more='certs = "certs"')
    for manager in (102, 103):
        said = nodes.run("cluster", "add-manager", manager).stdout
        report.check(f"manager {manager} gets a vote", f"manager {manager} is now a voter" in said, said.strip())
    nodes.run("topic", "alter", "orders", "--replicas", 3)
    for topic in ("orders", "__consumer_offsets"):
        until(f"{topic} has three replicas", lambda t=topic: nodes.in_sync_counts(t) == {3}, WITHIN, 0.3, NOT_YET)
    nodes.wait_healthy()
    created = nodes.run("topic", "create", "secret", "-p", 1).stdout
    report.check("new topics have three replicas", "of 3 replicas" in created, created.strip())


def console_with_acls(nodes, report):
    for user in ("root", "ann"):
        (nodes.stage.dir / user).write_text(f"password of {user}\n")
        nodes.run("user", "create", user, "--new-password-file", nodes.stage.dir / user)
    nodes.run("acl", "allow", "ann", "read", "--topic", "orders")
    nodes.run("acl", "allow", "ann", "describe", "--cluster")
    nodes.run("cluster", "superuser", "root")
    nodes.run("cluster", "access", "on")
    context = ssl.create_default_context(cafile=nodes.certs / "ca.pem")

    def status(user, method, path, body=None):
        login = base64.b64encode(f"{user}:password of {user}".encode()).decode()
        headers = {"Content-Type": "application/json", **({"Authorization": f"Basic {login}"} if user else {})}
        request = urllib.request.Request(f"https://{nodes.hosts[2]}:8101/v1/data/{path}", body, headers, method=method)
        try:
            with urllib.request.urlopen(request, timeout=20, context=context) as response:
                return response.status
        except urllib.error.HTTPError as error:
            return error.code

    until("a login is required", lambda: status(None, "GET", "topics/orders") == 401, WITHIN)
    until("the brokers know that too", lambda: status("ann", "GET", "topics/secret") != 200, WITHIN)
    got = [
        status("ann", "POST", "topics/orders/search", b"{}"),
        status("ann", "POST", "topics/secret/search", b"{}"),
        status("ann", "POST", "topics/orders/messages", b"forged"),
        status("ann", "DELETE", "topics/orders"),
        status("ann", "DELETE", "topics/secret?on_behalf_of=root"),
        status("root", "DELETE", "topics/secret"),
    ]
    allowed = [code < 300 for code in got]
    report.check(
        "the console's API acts with its user's ACLs", allowed == [True, False, False, False, False, True], got
    )


def lose_the_first(nodes, report):
    nodes.brokers[1].kill()
    nodes.use(nodes.hosts[2], node=2, more='certs = "certs"\nuser = "root"\npassword-file = "root"')
    read = until(
        "the group reads on",
        lambda: nodes.run("consume", "orders", "-g", "billing", "-n", 50).stdout.splitlines(),
        WITHIN,
        ignoring=NOT_YET,
    )
    report.check("without the first node, the group continues where it was", read == RECORDS[50:], read[:1])
    nodes.start(1)
    nodes.wait_healthy()
    said = nodes.run("cluster", "remove-manager", 101).stdout
    report.check("a manager can be removed", "manager 101 is no longer a voter" in said, said.strip())
    for node in (1, 2, 3):
        nodes.brokers[node].terminate(30)
        nodes.configure_cluster(node, (2, 3))
        nodes.start(node)
    nodes.wait_healthy()
    status = nodes.status()
    managers = status["managers_up"] + status["managers_down"]
    report.check("the other two remain, and node 1 is only a broker", managers == [102, 103], managers)


def _is_object(line):
    try:
        return isinstance(json.loads(line), dict)
    except ValueError:
        return False
