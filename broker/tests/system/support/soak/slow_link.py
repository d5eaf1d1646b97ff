"""A fault that the cluster must work through, and not only recover from."""

import random
from collections.abc import Iterator
from contextlib import contextmanager

from shaped.client import WITHIN, Client

from .site import BROKERS, Site

TOPIC = "large"
RECORD_BYTES = 4_000_000


@contextmanager
def slow_link(site: Site, node: int, chance: random.Random) -> Iterator[None]:
    """Limits a broker in both directions. A large record must cross that link before further faults begin."""
    # With two replicas, the commit needs the slow broker, whether it leads or follows.
    replicas = [node, chance.choice([other for other in BROKERS if other != node])]
    chance.shuffle(replicas)
    client = Client(site.bootstrap)
    client.create(TOPIC, [replicas])

    with site.machines[node].limited_both_ways(chance.choice((20, 50, 100))):
        client.send(TOPIC, RECORD_BYTES)
        client.admin.delete_topics([TOPIC])[TOPIC].result(WITHIN)
        yield
