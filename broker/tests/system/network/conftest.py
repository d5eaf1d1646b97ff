"""The fixtures of the tests with slow links. Each test runs with and without TLS."""

import pytest

from shaped.client import Client
from shaped.network import Network
from shaped.nodes import Nodes
from stage import Stage


@pytest.fixture(params=[False, True], ids=["plain", "tls"])
def tls(request: pytest.FixtureRequest) -> bool:
    return request.param


@pytest.fixture
def network(stage: Stage) -> Network:
    """Three machines, whose links have no limit yet."""
    return Network(stage)


@pytest.fixture
def cluster(stage: Stage, network: Network, tls: bool) -> Nodes:
    return Nodes(stage, network, tls).start().wait_ready()


@pytest.fixture
def client(cluster: Nodes) -> Client:
    """A client whose own link is never limited."""
    return Client(cluster.bootstrap, cluster.authority)
