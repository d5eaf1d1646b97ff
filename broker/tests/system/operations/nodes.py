"""Up to three nodes that start from config files, each on its own loopback address with the default ports."""

import json
import random

from cluster import NOT_YET
from stage import binary, run
from until import until

WITHIN = 90


class Nodes:
    def __init__(self, stage):
        self.stage = stage
        network = f"127.{random.randrange(1, 255)}.{random.randrange(255)}"
        self.hosts = {node: f"{network}.{node}" for node in (1, 2, 3)}
        # A single node is on an address that the others could not reach.
        self.first_host = f"{network}.9"
        self.certs = stage.dir / "certs"
        self.profiles = stage.dir / "profiles.toml"
        self.processes = {
            node: stage.process(f"node-{node}", [binary("flotilla"), "serve", "--config", self.file(node)])
            for node in self.hosts
        }

    def file(self, node):
        return self.stage.dir / f"node-{node}" / "flotilla.toml"

    def configure(self, node, text):
        """Saves the file as Notepad does."""
        self.file(node).parent.mkdir(exist_ok=True)
        self.file(node).write_bytes(b"\xef\xbb\xbf" + f'data = "data"\n{text}'.replace("\n", "\r\n").encode())

    def configure_cluster(self, node, managers):
        listed = json.dumps([f"{100 + other}={self.hosts[other]}" for other in managers])
        self.configure(node, f'id = {node}\nmanagers = {listed}\nhost = "{self.hosts[node]}"\ncerts = "../certs"')

    def start(self, *nodes):
        begin = {node: self.processes[node].log_size() if self.processes[node].child else 0 for node in nodes}
        for node in nodes:
            self.processes[node].start()
        return begin

    def wait_ready(self, begin):
        for node, position in begin.items():
            process = self.processes[node]
            until(
                f"node {node} is ready", lambda p=process, at=position: "Flotilla is ready" in p.log_since(at), WITHIN
            )

    def use(self, *hosts, node=1, more=""):
        token = self.file(node).parent / "data/manager/admin-token"
        listed = ", ".join(hosts)
        self.profiles.write_text(
            f'[default]\nbootstrap = "{listed}"\nadmin = "{listed}"\ntoken-file = "{token}"\n{more}'
        )

    def run(self, *words, check=True):
        return run([binary("flotilla"), *words], 120, {"FLOTILLA_PROFILES": str(self.profiles)}, check)

    def json(self, *words):
        return json.loads(self.run(*words, "--json", check=False).stdout)

    def replicas(self, topic):
        return {len(partition["in-sync"]) for partition in self.json("topic", "describe", topic)["partitions"]}

    def wait_healthy(self):
        def healthy():
            status = self.json("cluster", "status")
            if status["problems"] or status["partitions"]:
                raise ValueError(status["problems"] + status["partitions"])
            return True

        until("the cluster is healthy", healthy, WITHIN, every=0.2, ignoring=NOT_YET)
