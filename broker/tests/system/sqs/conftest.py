"""The fixtures of the SQS tests. Each test has its own process and nodes, so let one test check many short cases."""

import os

import pytest

from .clients import ISOLATED, client


@pytest.fixture(autouse=True)
def isolated_from_aws(monkeypatch):
    """Also applies to the programs that a test starts."""
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    for name, value in ISOLATED.items():
        monkeypatch.setenv(name, value)


@pytest.fixture
def node(start_node):
    """A single node with the default settings."""
    return start_node()


@pytest.fixture
def sqs(node):
    """A boto3 client for `node`."""
    return client(node)


@pytest.fixture
def nodes(start_nodes):
    """A cluster of three nodes. `client(nodes[2])` is a boto3 client for one broker."""
    return start_nodes(3)
