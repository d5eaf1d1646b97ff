"""Times how long the second consumer of a KIP-848 group waits for partitions. The client is librdkafka."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from confluent_kafka import Consumer

from paired.side import WITHIN, Side
from until import until

PARTITIONS = 6
# The time depends on when the first consumer sends its next heartbeat. So each group's second consumer comes at another
# moment. These seconds are spread evenly over heartbeat intervals of both 1 s and 5 s.
DELAYS = (0.1, 1.3, 2.5, 3.7, 4.9)


def measure(side: Side) -> list[float]:
    """Returns the seconds for each of some groups, which run at the same time."""
    topic = side.create_topic(PARTITIONS).name
    with ThreadPoolExecutor(len(DELAYS)) as groups:
        return list(groups.map(lambda delay: _time(side.bootstrap, topic, delay), DELAYS))


def _time(bootstrap: str, topic: str, delay: float) -> float:
    config = {"bootstrap.servers": bootstrap, "group.id": f"{topic}-{delay}", "group.protocol": "consumer"}
    config["log_level"] = 0
    with closing(Consumer(config)) as first:
        first.subscribe([topic])
        until("the first consumer has all partitions", lambda: _held(first) == PARTITIONS, WITHIN, every=0.005)
        due = time.monotonic() + delay
        while time.monotonic() < due:
            first.poll(0.01)
        begin = time.monotonic()
        with closing(Consumer(config)) as second:
            second.subscribe([topic])

            def is_shared() -> bool:
                return (_held(first), _held(second)) == (PARTITIONS // 2, PARTITIONS // 2)

            until("each consumer has half of the partitions", is_shared, WITHIN, every=0.005)
            return time.monotonic() - begin


def _held(consumer: Consumer) -> int:
    if (message := consumer.poll(0)) is not None:
        raise RuntimeError(f"the topic is empty, but a consumer got {message.error() or message.value()}")
    return len(consumer.assignment())
