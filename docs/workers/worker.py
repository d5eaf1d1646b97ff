"""A worker for a Flotilla queue. Usage: python worker.py QUEUE"""

import os
import signal
import sys
import threading
import time

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer


def process(job: bytes) -> None:
    """Replace this with your work. It must finish within the queue's lock, because this client cannot renew one."""
    time.sleep(float(job))
    print("done:", job.decode(), flush=True)


queue = sys.argv[1]
stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())

config = {
    "bootstrap.servers": os.environ.get("FLOTILLA_BOOTSTRAP", "127.0.0.1:9092"),
    "group.id": queue,
    # By default, the next poll accepts a job even if it has failed.
    "share.acknowledgement.mode": "explicit",
}
with ShareConsumer(config) as consumer:
    consumer.subscribe([queue])
    while not stopping.is_set():
        try:
            jobs = consumer.poll(1.0)
        except KafkaException as error:
            if error.args[0].fatal():
                raise
            print("cannot poll:", error, file=sys.stderr)
            continue

        for job in jobs:
            try:
                if job.error():
                    raise KafkaException(job.error())
                process(job.value() or b"")
                consumer.acknowledge(job, AcknowledgeType.ACCEPT)
            except Exception as error:
                print("failed:", error, file=sys.stderr)
                consumer.acknowledge(job, AcknowledgeType.RELEASE)

        for failure in filter(None, consumer.commit_sync().values()):
            print("the job may run again:", failure, file=sys.stderr)
