"""Runs the programs for x86-64 and ARM64 in one cluster, and each program on the other's data directory.

The arguments are the two commands, such as `flotilla` and `qemu-aarch64 flotilla`.
"""

import json
import random
import shlex
import subprocess
import sys
import threading
from collections import Counter
from contextlib import contextmanager

from network import isolate, sh
from stage import CommandFailed, run
from story import play, report, start, stop
from until import until

PROGRAMS = {"amd64": shlex.split(sys.argv[1]), "arm64": shlex.split(sys.argv[2])}
OTHER = {"amd64": "arm64", "arm64": "amd64"}
HOSTS = {number: f"127.0.0.{number}" for number in (1, 2, 3)}
PARTITIONS = 3
# An emulated program is many times slower.
PATIENCE = 300
# The largest size makes the log write with direct I/O.
SIZES = [1, 100, 5000, 300_000]


def flotilla(architecture, *arguments):
    return run([*PROGRAMS[architecture], *arguments], PATIENCE, check=True).stdout


def text(size):
    """Includes bytes above 127, because C's `char` is signed on x86-64 and unsigned on ARM64."""
    return "é" + random.randbytes(size).hex()[:size]


def serve(stage, name, architecture, flags):
    return stage.process(f"{name}-{architecture}", [*PROGRAMS[architecture], "serve", *flags])


def verify(architecture, data):
    for command, role in (["log"], "broker"), (["cluster", "log"], "manager"):
        verified = run([*PROGRAMS[architecture], *command, "verify", data / role], PATIENCE)
        law = f"{architecture} finds the {role}'s files of {OTHER[architecture]} sound"
        report.check(law, verified.returncode == 0, (verified.stdout + verified.stderr).strip())


def directories(stage):
    """A single node has no peer that could replace the records which the node fails to read."""
    for first in PROGRAMS:
        data = stage.dir / f"from-{first}"
        written = []

        for turn, architecture in enumerate([first, OTHER[first], first]):
            if turn:
                verify(architecture, data)
            node = serve(stage, data.name, architecture, ["--data", data])
            start(node)

            if turn:
                read = flotilla(architecture, "consume", "kept", "--from-beginning").splitlines()
                law = f"{architecture} reads every record in the directory of {OTHER[architecture]}"
                report.check(law, read == written, f"{len(read)} of {len(written)}")
            else:
                flotilla(architecture, "topic", "create", "kept", "--partitions", 1)

            for codec in "none", "gzip", "snappy", "lz4", "zstd":
                lines = [text(size) for size in SIZES]
                (stage.dir / "lines").write_text("\n".join(lines) + "\n", encoding="utf-8")
                sh(f"kcat -P -b 127.0.0.1:9092 -t kept -z {codec} -X enable.idempotence=true -l lines", stage.dir)
                written += lines

            # The next program first recovers from a crash, and then opens a directory that was closed cleanly.
            if turn:
                stop(node)
            else:
                node.kill()


class Cluster:
    """Three nodes with TLS, each with a broker and a manager."""

    def __init__(self, stage):
        self.stage = stage
        self.nodes = {}
        self.architectures = {}

        certs = stage.dir / "certs"
        self.tls = ["--certs", str(certs)]
        self.client = ["--bootstrap", ",".join(f"{host}:9092" for host in HOSTS.values()), *self.tls]
        flotilla("arm64", "certs", "init", "--dir", certs)
        for number, host in HOSTS.items():
            flotilla("amd64", "certs", "node", number, 100 + number, "--host", host, "--dir", certs)

    def data(self, number):
        return self.stage.dir / f"node-{number}"

    def node(self, number, architecture):
        managers = ",".join(f"{100 + other}={host}" for other, host in HOSTS.items())
        flags = ["--id", number, "--managers", managers, "--data", self.data(number), *self.tls]

        self.architectures[number] = architecture
        self.nodes[number] = serve(self.stage, f"node-{number}", architecture, flags)
        return self.nodes[number]

    def partitions(self):
        return json.loads(flotilla("amd64", "topic", "describe", "orders", "--json", *self.client))["partitions"]

    def wait_for(self, what, condition):
        until(what, lambda: condition(self.partitions()), PATIENCE, every=0.5, ignoring=CommandFailed)

    def wait_until_in_sync(self):
        self.wait_for("all replicas are in sync", lambda found: all(len(it["in-sync"]) == len(HOSTS) for it in found))

    def wait_until_leader(self, number):
        self.wait_for(f"node {number} leads a partition", lambda found: any(it["leader"] == number for it in found))

    def read(self, architecture):
        lines = flotilla(architecture, "consume", "orders", "--from-beginning", "--json", *self.client).splitlines()
        records = sorted(map(json.loads, lines), key=lambda record: (record["partition"], record["offset"]))
        return [(record["partition"], record["key"], record["value"]) for record in records]


class Load:
    """Sends batches to all partitions, with the programs of both architectures in turn."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.sent = []
        self.acknowledged = []
        self.batches = Counter()
        self.stopping = threading.Event()

    def send(self, architecture):
        places = [(partition, size) for partition in range(PARTITIONS) for size in [*SIZES[:-1], random.choice(SIZES)]]
        batch = [(partition, f"k{len(self.sent) + n}", text(size)) for n, (partition, size) in enumerate(places)]
        lines = [json.dumps({"partition": partition, "key": key, "value": value}) for partition, key, value in batch]
        self.sent += batch

        command = [*PROGRAMS[architecture], "produce", "orders", "--json-lines", *self.cluster.client]
        done = subprocess.run(command, input="\n".join(lines), capture_output=True, text=True, timeout=PATIENCE)
        if done.returncode:
            report.say(f"{architecture} got no acknowledgement: {done.stderr.strip()}")
        else:
            self.acknowledged += batch
            self.batches[architecture] += 1

    def run(self):
        while not self.stopping.is_set():
            for architecture in PROGRAMS:
                self.send(architecture)

    @contextmanager
    def running(self):
        thread = threading.Thread(target=self.run)
        thread.start()
        try:
            yield
        finally:
            self.stopping.set()
            thread.join()

    def wait_for_progress(self):
        before = self.batches.copy()
        until("batches are acknowledged", lambda: all(self.batches[it] >= before[it] + 3 for it in PROGRAMS), PATIENCE)


def compare(cluster, load):
    """A record without an acknowledgement may be missing. Each partition must keep the order of sending."""
    acknowledged = set(load.acknowledged)

    for architecture in PROGRAMS:
        read = cluster.read(architecture)
        required = acknowledged | set(read)
        expected = sorted((record for record in load.sent if record in required), key=lambda record: record[0])
        counts = f"{len(read)} read, {len(acknowledged)} acknowledged, {len(load.sent)} sent"
        law = f"{architecture} reads every acknowledged record once, unchanged and in order"
        report.check(law, read == expected, counts)


def replication(stage):
    cluster = Cluster(stage)
    start(cluster.node(1, "amd64"), cluster.node(2, "arm64"), cluster.node(3, "amd64"))
    creating = ["topic", "create", "orders", "--partitions", PARTITIONS, "--replicas", 3, "--if-not-exists"]
    until("the topic exists", lambda: flotilla("arm64", *creating, *cluster.client), PATIENCE, 1, CommandFailed)
    cluster.wait_until_in_sync()

    load = Load(cluster)
    with load.running():
        # After each kill, the remaining majority consists of one node of each architecture.
        for number in 1, 2:
            cluster.wait_until_leader(number)
            load.wait_for_progress()

            killed = cluster.architectures[number]
            cluster.nodes[number].kill()
            load.wait_for_progress()
            report.say(f"the cluster acknowledges records after the kill of a leader on {killed}")

            start(cluster.node(number, OTHER[killed]))
            cluster.wait_until_in_sync()

        load.wait_for_progress()

    compare(cluster, load)
    cluster.wait_until_in_sync()
    stop(*cluster.nodes.values())
    for number, architecture in cluster.architectures.items():
        verify(OTHER[architecture], cluster.data(number))


if __name__ == "__main__":
    isolate()
    play(directories, replication)
