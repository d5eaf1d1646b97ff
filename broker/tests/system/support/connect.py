"""A worker of Kafka Connect in distributed mode, which copies a file through a topic into another file."""

import json
import urllib.request
from collections.abc import Iterable
from typing import Any

from cluster import Cluster
from jars import short_lived
from stage import Stage
from until import until

WITHIN = 180
TOPIC = "copied"
# The partitions of each internal topic.
INTERNAL = {"connect-configs": 1, "connect-offsets": 2, "connect-status": 1}


class Worker:
    """Creates the topic and the process, and does not start it. `settings` are added to those of the worker."""

    def __init__(self, stage: Stage, cluster: Cluster, libraries: str, settings: dict[str, str] | None = None) -> None:
        cluster.create_topic(TOPIC, 1)
        self.source, self.sink = stage.dir / "source.txt", stage.dir / "sink.txt"
        self.connectors = {
            "source": {"connector.class": "FileStreamSource", "file": str(self.source), "topic": TOPIC},
            "sink": {"connector.class": "FileStreamSink", "file": str(self.sink), "topics": TOPIC},
        }
        self._url = f"http://127.0.0.1:{stage.port()}"
        properties = {
            "bootstrap.servers": cluster.bootstrap,
            "group.id": "connect",
            "listeners": self._url,
            "config.storage.topic": "connect-configs",
            "offset.storage.topic": "connect-offsets",
            "offset.storage.partitions": INTERNAL["connect-offsets"],
            "status.storage.topic": "connect-status",
            "status.storage.partitions": INTERNAL["connect-status"],
            "key.converter": "org.apache.kafka.connect.storage.StringConverter",
            "value.converter": "org.apache.kafka.connect.storage.StringConverter",
            "offset.flush.interval.ms": 500,
            "heartbeat.interval.ms": 300,
            "task.shutdown.graceful.timeout.ms": 60_000,
            # Its logger reads the same file.
            "log4j.rootLogger": "WARN, console",
            "log4j.appender.console": "org.apache.log4j.ConsoleAppender",
            "log4j.appender.console.layout": "org.apache.log4j.SimpleLayout",
            **(settings or {}),
        }
        config = stage.dir / "connect.properties"
        config.write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
        words = [f"-Dlog4j.configuration=file:{config}", "org.apache.kafka.connect.cli.ConnectDistributed", config]
        self.process = stage.process("connect", short_lived(libraries, *words))

    def ask(self, method: str, path: str, body: object = None) -> Any:
        """Sends a request until the worker accepts it, which it does only as a member of its group."""
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self._url + path, data, {"Content-Type": "application/json"}, method=method)

        def answered() -> bytes:
            with urllib.request.urlopen(request, timeout=60) as answer:
                return answer.read() or b"null"

        return json.loads(until(f"Connect accepts {method} {path}", answered, WITHIN, every=1, ignoring=OSError))

    def configure(self) -> None:
        """Creates or changes the connectors."""
        for name, config in self.connectors.items():
            self.ask("PUT", f"/connectors/{name}/config", config)

    def append(self, lines: Iterable[object]) -> None:
        with self.source.open("a") as file:
            file.write("".join(f"{line}\n" for line in lines))
