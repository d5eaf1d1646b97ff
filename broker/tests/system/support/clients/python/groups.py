"""The commands of "Groups" in ../README.md with librdkafka: groups.py BOOTSTRAP"""

import sys
import threading
from collections.abc import Iterable

from confluent_kafka import AcknowledgeType, Consumer, KafkaException, Message, ShareConsumer

LOCK = threading.Lock()


def say(line: str) -> None:
    with LOCK:
        print(line, flush=True)


class Member(threading.Thread):
    def __init__(self, name: str, group: str, topic: str, options: dict[str, str]) -> None:
        super().__init__(name=name, daemon=True)
        self.topic, self.options = topic, options
        self.resumed, self.stopped = threading.Event(), threading.Event()
        self.config = {"bootstrap.servers": sys.argv[1], "group.id": group, "client.id": name}
        if "user" in options:
            self.config |= {"security.protocol": "sasl_plaintext", "sasl.mechanism": "SCRAM-SHA-512"}
            self.config |= {"sasl.username": options["user"], "sasl.password": options["password"]}

    def event(self, kind: str, words: Iterable[object]) -> None:
        say(f"event: {self.name} {kind} {' '.join(map(str, words))}")

    def records(self, messages: Iterable[Message]) -> list[Message]:
        found = list(messages)
        for error in filter(None, (message.error() for message in found)):
            self.event("error", [error])
        return [message for message in found if not message.error()]


class Reader(Member):
    def run(self) -> None:
        names = {"protocol": "group.protocol", "assignor": "group.remote.assignor", "instance": "group.instance.id"}
        config = self.config | {"auto.offset.reset": "earliest", "enable.auto.commit": False}
        consumer = Consumer(config | {names[name]: value for name, value in self.options.items() if name in names})

        def reports(kind: str) -> object:
            return lambda _, partitions: self.event(kind, (f"{it.topic}:{it.partition}" for it in partitions))

        consumer.subscribe([self.topic], on_assign=reports("assigned"), on_revoke=reports("revoked"))
        is_committed = True
        while not self.stopped.is_set():
            try:
                if records := self.records(consumer.consume(500, 0.1)):
                    self.event("read", (f"{it.topic()}:{it.partition()}:{it.offset()}" for it in records))
                    is_committed = False
                if not is_committed:
                    is_committed = not any(it.error for it in consumer.commit(asynchronous=False))
            except KafkaException as error:
                self.event("error", [error])
        consumer.close()


class Worker(Member):
    def run(self) -> None:
        consumer = ShareConsumer(self.config | {"share.acknowledgement.mode": "explicit"})
        consumer.subscribe([self.topic])
        while not self.stopped.is_set():
            try:
                if records := self.records(consumer.poll(0.1)):
                    self.work(consumer, records)
            except KafkaException as error:
                self.event("error", [error])
        consumer.close()

    def work(self, consumer: ShareConsumer, records: list[Message]) -> None:
        self.event("got", (f"{it.offset()}:{it.delivery_count()}" for it in records))
        verdicts = [(record, self.verdict(record)) for record in records]
        for record, verdict in verdicts:
            consumer.acknowledge(record, verdict)
        if errors := [error for error in consumer.commit_sync().values() if error]:
            self.event("error", errors)
        else:
            self.event("confirmed", (f"{record.offset()}:{verdict.name.lower()}" for record, verdict in verdicts))

    def verdict(self, record: Message) -> AcknowledgeType:
        job = record.value()
        if job == b"hold":
            self.resumed.wait()
        if job == b"release" or job == b"retry" and record.delivery_count() == 1:
            return AcknowledgeType.RELEASE
        return AcknowledgeType.REJECT if job == b"reject" else AcknowledgeType.ACCEPT


def main() -> None:
    members: dict[str, Member] = {}
    for line in sys.stdin:
        command, name, *words = line.split()
        if command in ("consume", "work"):
            options = dict(word.split("=", 1) for word in words[2:])
            members[name] = (Reader if command == "consume" else Worker)(name, words[0], words[1], options)
            members[name].start()
        else:
            members[name].resumed.set()
        if command == "leave":
            members[name].stopped.set()
            members.pop(name).join()
        say("answer: ok")


if __name__ == "__main__":
    main()
