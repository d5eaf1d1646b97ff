"""The command `commit` of README.md with librdkafka."""

import functools
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Producer

RECORDS, PARTITIONS = 10, 3
VALUE = bytes(1024)


@functools.cache
def producer(bootstrap: str, name: str) -> Producer:
    created = Producer({"bootstrap.servers": bootstrap, "transactional.id": name, "log_level": 3})
    created.init_transactions()
    return created


@functools.cache
def find_leaders(client: Producer, topic: str) -> None:
    """Otherwise the first record for a topic can wait for a second."""
    client.list_topics(topic)


def commit(bootstrap: str, topic: str, seconds: str, *names: str) -> None:
    def loop(client: Producer) -> tuple[int, float]:
        commits = 0
        while not commits or time.monotonic() - begin < float(seconds):
            client.begin_transaction()
            for number in range(RECORDS):
                client.produce(topic, VALUE, partition=number % PARTITIONS)
            client.commit_transaction()
            commits += 1
        return commits, time.monotonic() - begin

    with ThreadPoolExecutor(len(names)) as threads:
        clients = list(threads.map(functools.partial(producer, bootstrap), names))
        for client in clients:
            find_leaders(client, topic)
        begin = time.monotonic()
        counts, times = zip(*threads.map(loop, clients), strict=True)
    print("done", sum(counts), max(times), *times, flush=True)


if __name__ == "__main__":
    for line in sys.stdin:
        commit(*line.split()[1:])
