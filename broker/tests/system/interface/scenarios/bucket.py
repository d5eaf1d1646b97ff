"""A backup in a directory, and the restore of a deleted topic."""

import json

from linked import create, flotilla
from stage import Stage, binary, run
from system.harness.node import Node
from until import until

from ..observer import Observer


def play(observer: Observer) -> None:
    with Stage("bucket") as stage:
        bucket = ("--bucket", f"file://{stage.dir / 'bucket'}")
        node = Node(stage, *bucket, "--backup-interval", "1").start()
        create(node.bootstrap, "saved", 1, "remote.storage.enable=true")
        flotilla(node.bootstrap, "produce", "saved", "text")

        def is_backed_up() -> bool:
            found = json.loads(run([binary("broker"), "restore", "--check", "--json", *bucket]).stdout)
            return bool(found["topics"] and found["bytes"] > 100)

        until("the record is uploaded", is_backed_up, 60, every=0.2, ignoring=ValueError)
        status = ("--json", "--http", node.address("manager-http"))
        observer.command("manager status", *status, case="with a bucket", filled=".backup. .brokers[].disk.")
        observer.command("broker backup list", *bucket, "--json")
        [cluster] = (stage.dir / "bucket").glob("[0-9a-f]*")
        observer.command("broker backup prune", *bucket, "--cluster", cluster.name, "--dry-run", "--json")
        flotilla(node.bootstrap, "topic", "delete", "saved", "--yes")
        observer.command("broker restore", *bucket, "--topic", "saved", "--json", "-b", node.bootstrap)
        assert flotilla(node.bootstrap, "consume", "saved", "--from-beginning") == "text\n"
