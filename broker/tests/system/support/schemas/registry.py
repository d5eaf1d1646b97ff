"""A schema registry that keeps its schemas in Flotilla. E2E_KARAPACE is the command of a real one."""

import json
import os
import shlex
import sys
import urllib.error
import urllib.request
from pathlib import Path

from linked import flotilla
from stage import http_get
from until import until

WITHIN = 120
STAND_IN = [sys.executable, "-B", Path(__file__).with_name("stand_in.py")]


class Registry:
    def __init__(self, stage):
        self.stage, self.port = stage, stage.port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.process = None

    def start(self, bootstrap):
        """Creates the topic first, as docs/schemas.md says."""
        topic = ("_schemas", "--partitions", 1, "--config", "cleanup.policy=compact", "--if-not-exists")
        flotilla(bootstrap, "topic", "create", *topic)
        settings = {"BOOTSTRAP_URI": bootstrap, "PORT": self.port, "HOST": "127.0.0.1", "KARAPACE_REGISTRY": "true"}
        env = {f"KARAPACE_{name}": str(value) for name, value in settings.items()}
        command = shlex.split(os.environ.get("E2E_KARAPACE", "")) or STAND_IN
        self.process = (self.process or self.stage.process("registry", command, env=env)).start()
        until("the registry answers", lambda: http_get(f"{self.url}/subjects")[0] == 200, WITHIN, ignoring=OSError)

    def register(self, subject, kind, schema, *references):
        """Returns the id. Each reference is a name, and the subject whose first version has it."""
        named = [{"name": name, "subject": other, "version": 1} for name, other in references]
        text = schema if kind == "PROTOBUF" else json.dumps(schema)
        body = json.dumps({"schemaType": kind, "schema": text, "references": named}).encode()
        headers = {"Content-Type": "application/vnd.schemaregistry.v1+json"}
        request = urllib.request.Request(f"{self.url}/subjects/{subject}/versions", body, headers)

        def send():
            try:
                with urllib.request.urlopen(request, timeout=WITHIN) as response:
                    return json.load(response)["id"]
            except urllib.error.HTTPError as error:
                if error.code < 500:
                    raise ValueError(f"{subject} is refused: {error.read()[:500]}") from error
                raise

        return until(f"{subject} is registered", send, WITHIN, ignoring=OSError)


def framed(schema, payload):
    return b"\0" + schema.to_bytes(4) + payload
