"""The commands of `broker` that talk to a cluster, and the HTTP responses that need their members and transactions."""

import json
from collections.abc import Callable
from functools import partial
from typing import Any

from cluster import Cluster
from stage import binary
from transactions.raw import Producer, unkeyed
from until import until

from .. import metrics
from ..observer import WITHIN, Observer
from ..routes import Server

Broker = Request = Callable[..., str]


def play(observer: Observer, cluster: Cluster) -> None:
    def run(program: str, name: str, *arguments: object, **expected: Any) -> str:
        return observer.command(f"{program} {name}", *arguments, "--json", "--bootstrap", cluster.kafka(1), **expected)

    broker, flotilla = partial(run, "broker"), partial(run, "flotilla")
    request = partial(observer.request, Server("broker", cluster.queue_port[1]))
    _topics(broker)
    _groups(broker, request, cluster)
    _transactions(broker, request, observer, cluster)
    _security(broker, cluster)
    broker("produce", "lines", "text")
    broker("consume", "lines", "--from-beginning", "--count", 2, filled=".all_headers[]")
    flotilla("topic produce", "lines", "text")
    flotilla("topic consume", "lines", "--offset", 0, "--count", 2, filled=".all_headers[]")
    request("POST /topics", b'{"name": "delayed", "configs": {"share.delivery.delay.ms": 0}}', status=201)
    broker("produce", "delayed", "job", "--delay", "1m", case="scheduled")
    request("DELETE /topics/{topic}", topic="delayed")
    broker("verify", "--seconds", 1)
    broker("bench", "--seconds", 1, "--partitions", 1, "--records-of", 10)


def _topics(broker: Broker) -> None:
    broker("topic create", "orders")
    broker("topic create", "orders", case="exists", status=1)
    broker("topic create", "orders", "--if-not-exists", case="kept")
    broker("topic trim", "orders", "--to", "end", "--yes", filled=".partitions[]")
    broker("topic alter", "orders", "--partitions", 2, case="partitions")
    broker("topic alter", "lines", "--config", "retention.ms=86400000", "--reset", "segment.ms", case="configs")
    broker("topic list", filled=".[]")
    broker("topic describe", "lines", filled=".partitions[] .settings.")
    broker("topic describe", "absent", case="unknown", status=1)
    broker("topic alter", "orders", "--config", "cleanup.policy=compact", case="configs")
    broker("topic describe", "orders", case="compacted", filled=".partitions[].compaction.")
    broker("topic alter", "orders", "--replicas", 2, case="replicas")
    broker("topic alter", "orders", "--unpin", case="unpin")
    broker("topic delete", "orders", "--yes")


def _groups(broker: Broker, request: Request, cluster: Cluster) -> None:
    consume = [binary("broker"), "consume", "lines", "--group", "live", "--follow", "--bootstrap", cluster.bootstrap]
    broker("group reset-offsets", "idle", "--topic", "lines", "--to", "earliest", filled=".partitions[]")
    member = cluster.stage.process("member", consume).start()
    broker("group describe", "live", filled=".members[] .partitions[]")
    request("GET /groups/{group}", group="live", filled=".members[]")
    request("DELETE /groups/{group}", group="live", case="has members", status=409)
    member.terminate(WITHIN)
    broker("group list", filled=".[]")
    broker("group delete", "idle", "--yes")
    broker("group describe", "absent", case="unknown", status=1)


def _transactions(broker: Broker, request: Request, observer: Observer, cluster: Cluster) -> None:
    broker("topic create", "transfers", "--partitions", 1)
    Producer(cluster, "teller", "transfers").write(unkeyed("open"))
    leader = Server("broker", cluster.queue_port[cluster.wait_led("transfers", 1)[0]])

    def reports_held_records() -> bool:
        scraped = observer.request(leader, "GET /metrics")
        metrics.collect(observer.metrics, "broker", scraped)
        return "flotilla_topic_held_back_records{" in scraped

    until("the leader reports the records behind the transaction", reports_held_records, WITHIN, every=0.2)
    broker("transaction list", filled=".[]")
    request("GET /transactions", filled=".transactions[].topics.")
    broker("transaction describe", "teller", filled=".partitions[]")
    broker("transaction describe", "absent", case="unknown", status=1)
    broker("transaction abort", "teller")
    broker("transaction abort", "teller", case="none open", status=1)
    Producer(cluster, "clerk", "transfers").write(unkeyed("open"))
    request("DELETE /transactions/{id}?start_time_ms=1", id="clerk", case="another one", status=409)
    request("DELETE /transactions/{id}", id="clerk")
    request("DELETE /transactions/{id}", id="absent", case="unknown", status=404)
    broker("topic delete", "transfers", "--yes")


def _security(broker: Broker, cluster: Cluster) -> None:
    password = cluster.stage.dir / "password"
    password.write_text("only for this test\n")
    broker("user create", "app", "--new-password-file", password)
    broker("user list", filled=".[]")
    key = json.loads(broker("user key create", "app"))
    broker("user key list", filled=".[]")
    broker("user key delete", key["access_key_id"], "--yes")
    broker("acl allow", "app", "read", "--topic", "lines", filled=".[]")
    broker("acl deny", "app", "write", "--topic", "lines", filled=".[]")
    broker("acl allow", "app", "write", "--transactional-id", "teller", filled=".[]")
    broker("acl list", filled=".[]")
    broker("acl remove", "app", "read,write", "--topic", "lines", filled=".[]")
    broker("quota set", "app", "--write", "1M", filled=".[]")
    broker("quota list", filled=".[]")
    broker("quota remove", "app")
    broker("user delete", "app", "--yes")
