"""Certificates and the admin token are replaced while a node runs."""

import shutil

import pytest

from system.operations.single_node import WITHIN, SingleNode
from until import until


@pytest.fixture
def certs(stage):
    return stage.dir / "certs"


@pytest.fixture
def node(stage, certs):
    node = SingleNode(stage)
    node.run("certs", "init", "--dir", certs)
    node.run("certs", "node", 1, 101, "--host", node.host, "--dir", certs)
    node.start("--certs", certs)
    return node


def install(source, pattern, destination):
    for file in source.glob(pattern):
        shutil.copy(file, destination)


def renew(node, certs, *flags):
    """Returns a folder with new certificates of the same authority."""
    new = certs.with_name("new")
    new.mkdir()
    install(certs, "ca.*", new)
    node.run("certs", "node", 1, 101, "--dir", new, *flags)
    return new


def test_a_certificate_without_its_key_is_a_problem_until_the_key_follows(node, certs):
    new = renew(node, certs, "--host", node.host)

    install(new, "node-*.pem", certs)
    node.wait_for("problems", "manager 101 refuses its new certificate", "--certs", certs)
    status = node.wait_for("problems", "broker 1 refuses its new certificate", "--certs", certs)
    assert not status["brokers"][0]["may_stop"]

    install(new, "node-*.key", certs)
    node.wait_for_no("problems", "certificate", "--certs", certs)


def test_a_certificate_without_the_host_is_refused_and_is_reported_after_a_restart(node, certs):
    install(renew(node, certs), "node-1.*", certs)
    node.wait_for("problems", f"not valid for the host {node.host}", "--certs", certs)
    node.run("produce", "orders", "first", "--certs", certs)

    node.restart("--certs", certs)
    node.wait_for("notices", "not valid for its advertised host", "--certs", certs)

    assert node.run("topic", "list", "--certs", certs, check=False).returncode != 0
    node.wait_for("problems", "not valid for its advertised host", "--certs", certs)


def test_a_new_authority_is_a_problem_while_clients_reject_it(node, certs):
    old = shutil.copytree(certs, certs.with_name("old"))
    new = certs.with_name("new")
    node.run("certs", "init", "--dir", new)
    node.run("certs", "node", 1, 101, "--host", node.host, "--dir", new)

    install(new, "*", certs)
    until("clients fail", lambda: node.run("topic", "list", "--certs", old, check=False).returncode, WITHIN, 0.5)

    node.wait_for("problems", "broker 1 has a certificate from a new authority", "--certs", new)


def test_a_new_admin_token_replaces_the_old_token(stage):
    token = stage.dir / "token"
    node = SingleNode(stage)
    node.start("--token-file", token)
    old = shutil.copy(token, stage.dir / "old-token")

    def change_with(file):
        return node.run("cluster", "config", "set", "log.level=info", "--token-file", file, check=False)

    token.write_text("a-new-token-for-this-test")
    until("the new token works", lambda: change_with(token).returncode == 0, WITHIN, 0.2)

    assert "the token is wrong" in change_with(old).stderr
