"""A partition elects a leader although the records of another partition fill the links between the survivors."""

import pytest

from shaped.client import Client
from shaped.network import Network
from shaped.nodes import Nodes
from until import until

pytestmark = [pytest.mark.long, pytest.mark.needs("root", "ip", "tc"), pytest.mark.timeout(600)]

# Each record of the flood occupies a link for three seconds or more, and all of them for over two minutes.
MBIT = 5
FLOOD_BYTES = 2_000_000
FLOOD_RECORDS = 45
WITHIN = 120


def test_an_election_ends_during_a_flood(network: Network, cluster: Nodes, client: Client) -> None:
    client.create("quiet", [[1, 2, 3]])
    client.create("flooded", [[2, 3, 1]])
    flooder = Client(cluster.bootstrap, cluster.authority)
    network.limit(MBIT)

    before = network.received(3)
    has_flood_ended = flooder.begin("flooded", FLOOD_BYTES, FLOOD_RECORDS)
    until("the flood has begun", lambda: network.received(3) - before > FLOOD_BYTES, WITHIN)
    cluster.brokers[1].kill()

    until("the quiet partition stores a record", client.begin("quiet", 100), WITHIN, every=0.1)
    assert not has_flood_ended()
