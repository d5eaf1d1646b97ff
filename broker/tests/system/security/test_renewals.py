"""Certificates and the admin token are replaced while a node runs."""

import shutil

import pytest

from system.harness.commands import WITHIN
from system.harness.node import Node
from system.harness.status import find_problem
from until import until


@pytest.fixture
def certs(stage):
    return stage.dir / "certs"


@pytest.fixture
def node(stage, certs):
    node = Node(stage, certs=certs, default_ports=True)
    node.run("certs", "init", "--dir", certs)
    node.run("certs", "node", 1, 101, "--host", node.host, "--dir", certs)
    return node.start()


def install(source, pattern, destination):
    for file in source.glob(pattern):
        shutil.copy(file, destination)


def renew(node, certs, *flags):
    """Returns a folder with new certificates of the same authority."""
    new = certs.with_name("new")
    new.mkdir()
    install(certs, "ca.pem", new)
    node.run("certs", "node", 1, 101, "--dir", new, "--ca-key", f"{certs}-ca.key", *flags)
    return new


def test_a_certificate_without_its_key_is_a_problem_until_the_key_follows(node, certs):
    new = renew(node, certs, "--host", node.host)

    install(new, "node-*.pem", certs)
    node.wait_problem("manager 101 refuses its new certificate")
    status = node.wait_problem("broker 1 refuses its new certificate")
    assert not status["brokers"][0]["may_stop"]

    install(new, "node-*.key", certs)
    node.wait_status("the problem ends", lambda status: not find_problem(status, "certificate"))


def test_a_certificate_without_the_host_is_refused_and_is_reported_after_a_restart(node, certs):
    install(renew(node, certs), "node-1.*", certs)
    node.wait_problem(f"not valid for the host {node.host}")
    node.run("produce", "orders", "first")

    node.restart()
    node.wait_notice("not valid for its advertised host")

    assert node.run("topic", "list", check=False).returncode != 0
    node.wait_problem("not valid for its advertised host")


def test_a_new_authority_is_a_problem_while_clients_reject_it(node, certs):
    old = shutil.copytree(certs, certs.with_name("old"))
    new = certs.with_name("new")
    node.run("certs", "init", "--dir", new)
    node.run("certs", "node", 1, 101, "--host", node.host, "--dir", new)

    install(new, "*", certs)
    until("clients fail", lambda: node.run("topic", "list", "--certs", old, check=False).returncode, WITHIN, 0.5)

    node.wait_problem("broker 1 has a certificate from a new authority")


def test_a_broker_may_not_stop_while_a_listener_refuses_its_files(stage, node, certs):
    own = shutil.copytree(certs, certs.with_name("own"))
    settings = {"address": stage.port(), "cert": own / "node-1.pem", "key": own / "node-1.key"}
    node.restart(*(f"--listener=apps.{key}={value}" for key, value in settings.items()))

    install(renew(node, certs, "--host", node.host), "node-1.pem", own)

    status = node.wait_problem("broker 1 refuses the new files of its listener apps")
    assert not status["brokers"][0]["may_stop"]


def test_a_new_admin_token_replaces_the_old_token(stage, start_node):
    token = stage.dir / "token"
    node = start_node("--token-file", token, default_ports=True)
    old = shutil.copy(token, stage.dir / "old-token")

    def change_with(file):
        return node.run("cluster", "config", "set", "log.level=info", "--token-file", file, check=False)

    token.write_text("a-new-token-for-this-test")
    until("the new token works", lambda: change_with(token).returncode == 0, WITHIN, 0.2)

    assert "the token is wrong" in change_with(old).stderr
