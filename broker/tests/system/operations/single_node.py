"""One `flotilla serve` on its own loopback address, with the default ports."""

import json
import random

from cluster import NOT_YET
from stage import binary, http_get, run
from until import until

WITHIN = 90


class SingleNode:
    def __init__(self, stage, name="node"):
        self.host = f"127.{random.randrange(1, 255)}.{random.randrange(255)}.{random.randrange(1, 255)}"
        self.data = stage.dir / name
        self.console = f"http://{self.host}:8101"
        self.process = stage.process(name, [binary("flotilla"), "serve"])

    def start(self, *flags, program=None) -> str:
        """Starts the node, and returns its ready line."""
        position = self.process.log_size() if self.process.child else 0
        argv = [program or binary("flotilla"), "serve", "--data", self.data, "--host", self.host, *flags]
        self.process.argv = [str(word) for word in argv]
        self.process.start()

        def ready_line():
            lines = self.process.log_since(position).splitlines(keepends=True)
            return next((line for line in lines if "Flotilla is ready" in line and line.endswith("\n")), None)

        return until("the node is ready", ready_line, WITHIN)

    def restart(self, *flags, program=None) -> str:
        assert self.process.terminate(WITHIN) == 0
        return self.start(*flags, program=program)

    def run(self, *words, check=True):
        addresses = {"FLOTILLA_BOOTSTRAP": f"{self.host}:9092", "FLOTILLA_ADMIN": f"{self.host}:8101"}
        return run([binary("flotilla"), *words], WITHIN, addresses, check)

    def status(self, *flags) -> dict:
        return json.loads(self.run("cluster", "status", "--json", *flags, check=False).stdout)

    def wait_for(self, kind: str, text: str, *flags) -> dict:
        """Returns the first status in which one of the "problems" or "notices" contains `text`."""

        def matching():
            status = self.status(*flags)
            return any(text in line for line in status[kind]) and status

        return until(f"the {kind} contain '{text}'", matching, WITHIN, 0.5, NOT_YET)

    def wait_for_no(self, kind: str, text: str, *flags) -> None:
        def is_gone():
            return not any(text in line for line in self.status(*flags)[kind])

        until(f"the {kind} no longer contain '{text}'", is_gone, WITHIN, 0.5, NOT_YET)

    def cluster(self) -> dict:
        return json.loads(http_get(f"{self.console}/cluster", WITHIN)[1])
