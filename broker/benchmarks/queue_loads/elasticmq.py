"""ElasticMQ from Maven with its default settings, which keep messages in memory. It listens only on loopback."""

import re
import sys
from pathlib import Path

from jars import classpath
from paired.side import WITHIN
from stage import Stage
from until import until

from .messages import Endpoint

JAVA = ["java", "-Xms1G", "-Xmx1G"]


class ElasticMq(Endpoint):
    def __init__(self, stage: Stage) -> None:
        libraries = classpath("elasticmq")
        if libraries is None:
            sys.exit("missing: java or mvn, which get and run ElasticMQ\nHint: leave the part out with --parts")

        (jar,) = Path(libraries).parent.glob("elasticmq-server_*.jar")
        self.version = jar.stem.rpartition("-")[2]

        port = stage.port()
        super().__init__("ElasticMQ", stage, f"127.0.0.1:{port}")
        settings = {"rest-sqs.bind-hostname": "127.0.0.1", "rest-sqs.bind-port": port, "generate-node-address": "true"}
        flags = [f"-D{name}={value}" for name, value in settings.items()]
        process = stage.process("elasticmq", [*JAVA, *flags, "-cp", libraries, "org.elasticmq.server.Main"]).start()

        def is_ready() -> bool:
            if not process.alive:
                raise RuntimeError(f"ElasticMQ has ended: {process.log_since()[-2000:]}")
            return bool(re.search(r"ElasticMQ server .* started", process.log_since()))

        until("ElasticMQ has started", is_ready, WITHIN, every=0.2)
