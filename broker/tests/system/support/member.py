"""One member of a consumer group: member.py CLIENT BOOTSTRAP GROUP TOPIC NOTES

It reads records, then commits them, and writes what it does to the file NOTES: one JSON object per line, with the time
in seconds. SIGTERM makes it leave the group.

    assigned    the partitions that it got in a rebalance, with the group's `generation`
    begins      pairs of partition and offset: the first record of a partition after a rebalance
    read        the same for each record
    commits     the same for each commit that it begins
    committed   the same for each commit that the broker has confirmed
"""

import json
import signal
import struct
import sys
import time

SESSION_MS, HEARTBEAT_MS = 6_000, 500


class Notes:
    def __init__(self, path):
        self.file = open(path, "w", encoding="utf-8", buffering=1)

    def write(self, **what):
        self.file.write(json.dumps({"at": time.monotonic(), **what}) + "\n")


class Librdkafka:
    def __init__(self, bootstrap, group, topic, on_assigned):
        from confluent_kafka import Consumer, KafkaException

        self.errors = KafkaException
        self.topic = topic
        self.consumer = Consumer(
            {
                "bootstrap.servers": bootstrap,
                "group.id": group,
                "auto.offset.reset": "earliest",
                "enable.auto.commit": False,
                "session.timeout.ms": SESSION_MS,
                "heartbeat.interval.ms": HEARTBEAT_MS,
            }
        )
        self.consumer.subscribe([topic], on_assign=lambda _, parts: on_assigned([p.partition for p in parts]))

    def generation(self):
        # librdkafka's format: "CGMDv2:", the generation as a number of the machine, and names.
        return struct.unpack_from("=i", self.consumer.consumer_group_metadata(), 7)[0]

    def read(self):
        return [(m.partition(), m.offset()) for m in self.consumer.consume(500, 0.2) if not m.error()]

    def commit(self, offsets):
        from confluent_kafka import TopicPartition

        wanted = [TopicPartition(self.topic, *place) for place in offsets.items()]
        done = self.consumer.commit(offsets=wanted, asynchronous=False)
        return not any(partition.error for partition in done)

    def close(self):
        self.consumer.close()


class KafkaPython:
    def __init__(self, bootstrap, group, topic, on_assigned):
        from kafka import ConsumerRebalanceListener, KafkaConsumer
        from kafka.errors import KafkaError

        class Listener(ConsumerRebalanceListener):
            def on_partitions_revoked(listener, revoked):
                # kafka-python 3.0.12 keeps its positions for the next generation, and does not look at the committed
                # offsets. If it missed a generation, others have read on meanwhile. Kafka's own client forgets them.
                self.consumer._subscription.assign_from_subscribed([])

            def on_partitions_assigned(listener, assigned):
                on_assigned([partition.partition for partition in assigned])

        self.errors = KafkaError
        self.topic = topic
        self.consumer = KafkaConsumer(
            bootstrap_servers=bootstrap.split(","),
            group_id=group,
            auto_offset_reset="earliest",
            enable_auto_commit=False,
            session_timeout_ms=SESSION_MS,
            heartbeat_interval_ms=HEARTBEAT_MS,
        )
        self.consumer.subscribe([topic], listener=Listener())

    def generation(self):
        return self.consumer.group_metadata().generation_id

    def read(self):
        batches = self.consumer.poll(timeout_ms=200, max_records=500)
        return [(record.partition, record.offset) for batch in batches.values() for record in batch]

    def commit(self, offsets):
        from kafka import TopicPartition
        from kafka.structs import OffsetAndMetadata

        wanted = {TopicPartition(self.topic, p): OffsetAndMetadata(o, "", -1) for p, o in offsets.items()}
        self.consumer.commit(wanted)
        return True

    def close(self):
        self.consumer.close()


def main():
    client, bootstrap, group, topic, path = sys.argv[1:]
    notes = Notes(path)
    stopped = []
    signal.signal(signal.SIGTERM, lambda *_: stopped.append(True))
    unseen, uncommitted = set(), {}

    def on_assigned(partitions):
        unseen.clear()
        unseen.update(partitions)
        uncommitted.clear()
        notes.write(assigned=sorted(partitions), generation=member.generation())

    member = {"librdkafka": Librdkafka, "kafka-python": KafkaPython}[client](bootstrap, group, topic, on_assigned)
    while not stopped:
        records = member.read()
        if records:
            begins = [place for place in records if place[0] in unseen and not unseen.remove(place[0])]
            notes.write(begins=begins, read=records)
            uncommitted.update({partition: offset + 1 for partition, offset in records})
        if uncommitted:
            offsets = dict(uncommitted)
            notes.write(commits=list(offsets.items()))
            try:
                if member.commit(offsets):
                    notes.write(committed=list(offsets.items()))
                    uncommitted.clear()
            except member.errors as error:
                # The group rebalances, or its coordinator has moved. The next attempt decides.
                print(f"commit: {error}", file=sys.stderr, flush=True)
    member.close()


if __name__ == "__main__":
    main()
