"""Stands in for Karapace, which the scripts do not install.

It takes Karapace's variables, keeps its schemas in the topic `_schemas`, and has the routes of Confluent's API that
serializers use. It neither validates nor compares schemas, and has one instance.
"""

import json
import os
import threading
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote, urlsplit

from confluent_kafka import Consumer, Producer, TopicPartition

TOPIC, WITHIN = "_schemas", 60
CONTENT = ("schema", "schemaType", "references")


class Store:
    """A version counts once it has been read back from the topic."""

    def __init__(self, bootstrap):
        client = {"bootstrap.servers": bootstrap}
        self.versions, self.lock = [], threading.Lock()
        self.producer = Producer({**client, "acks": "all"})
        self.consumer = Consumer({**client, "group.id": uuid.uuid4().hex, "auto.offset.reset": "earliest"})
        self.consumer.subscribe([TOPIC])
        self.position = 0
        self.read_to(self.consumer.get_watermark_offsets(TopicPartition(TOPIC, 0), WITHIN)[1])

    def read_to(self, end):
        while self.position < end:
            if (record := self.consumer.poll(1)) is not None and not record.error():
                self.versions.append(json.loads(record.value()))
                self.position = record.offset() + 1

    def find(self, **fields):
        return next((it for it in reversed(self.versions) if fields.items() <= it.items()), None)

    def register(self, subject, content):
        with self.lock:
            if known := self.find(subject=subject, **content):
                return known
            number = (self.find(subject=subject) or {"version": 0})["version"] + 1
            same = self.find(**content) or {"id": len(self.versions) + 1}
            version = {"subject": subject, "version": number, "id": same["id"], **content}
            version["guid"] = str(uuid.UUID(int=same["id"]))
            ends, key = [], json.dumps([subject, number])
            self.producer.produce(TOPIC, json.dumps(version), key, on_delivery=lambda _, it: ends.append(it.offset()))
            self.producer.flush(WITHIN)
            self.read_to(ends[0] + 1)
            return version


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        match self.segments():
            case ["subjects"]:
                self.reply(sorted({version["subject"] for version in store.versions}))
            case ["schemas", "ids", number]:
                found = store.find(id=int(number))
                self.reply(found and {name: found[name] for name in CONTENT})
            case ["schemas", "guids", guid]:
                found = store.find(guid=guid)
                self.reply(found and {name: found[name] for name in CONTENT})
            case ["subjects", subject, "versions", "latest"]:
                self.reply(store.find(subject=subject))
            case ["subjects", subject, "versions", number]:
                self.reply(store.find(subject=subject, version=int(number)))
            case _:
                self.send_error(404)

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        content = {name: body.get(name) or None for name in CONTENT}
        match self.segments():
            case ["subjects", subject, "versions"]:
                version = store.register(subject, content)
                self.reply({"id": version["id"], "guid": version["guid"]})
            case ["subjects", subject]:
                self.reply(store.find(subject=subject, **content))
            case _:
                self.send_error(404)

    def segments(self):
        return [unquote(segment) for segment in urlsplit(self.path).path.split("/")[1:]]

    def reply(self, found):
        if isinstance(found, dict):
            found = {name: value for name, value in found.items() if value is not None}
        body = json.dumps({"error_code": 40403, "message": "not found"} if found is None else found).encode()
        self.send_response(404 if found is None else 200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    store = Store(os.environ["KARAPACE_BOOTSTRAP_URI"])
    ThreadingHTTPServer(("127.0.0.1", int(os.environ["KARAPACE_PORT"])), Handler).serve_forever()
