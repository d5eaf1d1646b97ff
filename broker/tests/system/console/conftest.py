"""A single node without logins, and a person at its console."""

import pytest

from browser import Browser
from console.visitor import Api, Visitor


@pytest.fixture
def node(start_node):
    return start_node(default_ports=True)


@pytest.fixture
def api(node):
    return Api(node.ports["http"], node.host)


@pytest.fixture
def visitor(stage, report, node):
    return Visitor(Browser(stage), report, node.url("manager-http"))
