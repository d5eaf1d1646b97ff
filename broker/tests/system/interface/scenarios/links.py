"""The commands of links, with a single node as the source."""

from cluster import Cluster
from linked import Link, create, flotilla
from system.harness.node import Node

from ..observer import Observer
from ..routes import Server


def play(observer: Observer, cluster: Cluster) -> None:
    node = Node(cluster.stage).start()
    source = node.bootstrap
    at = ("--json", "--bootstrap", cluster.kafka(1))
    create(source, "copied", 1)
    flotilla(source, "produce", "copied", "text")
    flotilla(source, "group", "reset-offsets", "readers", "--topic", "copied", "--to", "earliest")
    observer.command("broker link run", "--dry-run", "--from", source, *at, filled=".topics[]")
    link = Link(cluster.stage, source, cluster.kafka(1))
    running = link.start()
    link.wait_same("copied")
    observer.command("broker link verify", "--from", source, *at, filled=".topics")
    flotilla(source, "topic", "delete", "copied", "--yes")
    running.kill()
    running.start()
    link.wait_stopped("copied")
    observer.command("broker link status", *at, status=1, filled=".topics[].stopped[].")
    broker = Server("broker", cluster.queue_port[1])
    observer.request(broker, "GET /topics/{topic}", topic="copied", case="linked", filled=".link.stopped[]")
    back = ("--from", source, "--topics", "copied", "--dry-run", *at)
    observer.command("broker link copy-back", *back, status=1, filled=".differences[]")
    observer.command("broker link promote", "--force", *at)
    running.kill()
    node.process.kill()
    flotilla(cluster.kafka(1), "topic", "delete", "copied", "--yes")
