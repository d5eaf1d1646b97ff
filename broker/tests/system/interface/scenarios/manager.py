"""The HTTP API and the commands of a manager: in a healthy cluster, while it rebalances, and without a broker."""

import itertools
import json
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from cluster import Cluster
from until import TimedOut, until

from .. import metrics
from ..observer import WITHIN, Observer
from ..routes import Server

ID = 101
DRAINING = "/v1/brokers/{id}/draining"


def play(observer: Observer, cluster: Cluster) -> None:
    scenario = Scenario(observer, cluster)
    scenario.healthy()
    scenario.relay()
    scenario.changes()
    scenario.configs()
    scenario.leaders_move()
    scenario.replicas_move()
    scenario.broker_away()


class Scenario:
    def __init__(self, observer: Observer, cluster: Cluster) -> None:
        self.observer, self.cluster = observer, cluster
        token = (cluster.data(ID) / "admin-token").read_text().strip()
        self.request = partial(observer.request, Server("manager", cluster.http_port[ID]), id=3, name="admin")
        self.change = partial(observer.request, Server("manager", cluster.http_port[ID], token), id=3, name="admin")

    def command(self, name: str, *arguments: object, **expected: Any) -> None:
        self.observer.command(f"manager {name}", *arguments, "--http", self.cluster.http(ID), **expected)

    def healthy(self) -> None:
        self.command("status", case="healthy")
        self.request("GET /v1/brokers", filled=".[].disk.")
        self.command("partitions", "--problems", case="no problems")
        for name in ("brokers", "partitions", "events"):
            self.command(name, "--json", filled=".")
        for path in ("/", "/healthz", "/readyz", "/v1/brokers", "/v1/topics", "/v1/partitions", "/v1/events", DRAINING):
            self.request(f"GET {path}")
        self.cluster.metadata()
        self.command("clients", "--json", filled=".clients[]")
        self.request("GET /v1/clients", filled=".clients[]")
        self.request("GET /openapi.yaml")
        self.request("GET /v1/me")
        self.request("GET /v1/logout", status=401)
        self.request("GET /v1/topics?contains=INE", filled=".topics[]")
        self.request("GET /v1/topics?limit=0", case="invalid", status=400)
        self.request("GET /v1/groups", filled=".groups[].topics. .groups[].records.")
        partition = partial(self.request, "GET /v1/topics/{topic}/partitions/{partition}", topic="lines")
        partition(partition=0, filled=".replicas[].progress. .elections[]")
        partition(partition=9, case="unknown", status=404)
        until("the manager's metrics have the label queue", self._scrape, WITHIN)

    def relay(self) -> None:
        self.request("GET /v1/data/{path}", path="topics", case="no token", status=403)
        for method, path, body, status in (
            ("POST", "topics", b'{"name": "relayed", "partitions": 1}', 201),
            ("PATCH", "topics/relayed", b'{"configs": {"retention.ms": "1h"}}', 200),
            ("GET", "topics", None, 200),
            ("DELETE", "topics/relayed", None, 200),
            ("PUT", "users/relayed", b'{"password": "only for this test"}', 200),
        ):
            self.change(f"{method} /v1/data/{{path}}", body, path=path, status=status)
        self.change("GET /v1/data/{path}", path="topics/absent", case="unknown", status=404)

    def configs(self) -> None:
        self.request("GET /v1/configs", filled=".configs[]")
        self.change("PATCH /v1/configs?set=log.retention.ms%3D8d&dry_run", filled=".affected.")
        self.change("PATCH /v1/configs?reset=nothing", case="unknown", status=400)
        self.change("POST /v1/configs/confirm?dry_run")
        self.change("POST /v1/configs/confirm?expect=nothing", case="invalid", status=400)
        self.command("config set", "num.partitions=2", "--json", filled=".configs[]")
        for name in ("config", "config list"):
            self.command(name, "--json", filled=".configs[]")
        self.command("config get", "num.partitions", "--json", filled=".name")
        self.command("config reset", "num.partitions", "--json", filled=".configs[]")

    def changes(self) -> None:
        for route, case, status in (
            ("PUT /v1/nodes/{id}/disk", "", 200),
            ("DELETE /v1/brokers/{id}", "has replicas", 409),
            ("PUT /v1/nodes/{id}/feature-level", "already serving", 200),
            ("PUT /v1/managers/{id}", "not listed", 409),
            ("DELETE /v1/managers/{id}", "unknown", 404),
            ("PUT /v1/superusers/{name}", "", 200),
            ("PUT /v1/access", "", 200),
            ("DELETE /v1/access", "", 200),
            ("DELETE /v1/superusers/{name}?literal", "", 200),
            (f"PUT {DRAINING}", "", 200),
            (f"DELETE {DRAINING}", "", 200),
            ("PUT /v1/brokers/{id}/demotion?seconds=60", "", 200),
            ("DELETE /v1/brokers/{id}/demotion", "", 200),
        ):
            self.request(route, case="no token", status=401)
            self.change(route, case=case, status=status)
        self.change("GET /v1/accounts")
        self.change("POST /v1/accounts", b'{"Rules": {"add": [], "remove": []}}')
        self.command("decommission", 3, case="has replicas", status=1)

    def leaders_move(self) -> None:
        numbers = itertools.count()

        def favour_one_broker() -> None:
            prefix = f"uneven-{next(numbers)}-"
            for number in range(9):
                self.cluster.create_topic(f"{prefix}{number}", 1)
            for found in json.loads(self.request(f"GET /v1/partitions?prefix={prefix}"))["partitions"]:
                if found["replicas"][0] != 1:
                    self.cluster.broker("topic", "delete", found["topic"], "--yes")

        self._catch_plan(
            favour_one_broker, {"manager rebalance": ".leaders[]", "manager GET /v1/rebalance": ".leaders[]"}
        )

    def replicas_move(self) -> None:
        numbers = itertools.count()

        def drain() -> None:
            # The manager may carry out a plan before it is seen, so each attempt needs new replicas.
            self.change(f"DELETE {DRAINING}")
            self.cluster.create_topic(f"movable-{next(numbers)}", 6, replicas=2)
            self.change(f"PUT {DRAINING}")

        lists = dict.fromkeys(("manager rebalance", "manager GET /v1/rebalance"), ".replicas[]")
        lists["manager GET /cluster"] = ".restore.next[]"
        self.change("PATCH /v1/configs?set=replica.copy.rate%3D0")
        self._catch_plan(drain, lists)

        self.request("GET /v1/rebalance", filled=".move_progress.")
        self.request("GET /v1/status", filled=".move_progress.")
        self.command("rebalance", "--dry-run", "--json", filled=".move_progress.")

    def broker_away(self) -> None:
        self.cluster.brokers[3].kill()
        self.request("GET /cluster", filled=".restore.away.")
        self.request("GET /v1/status", filled=".partitions[]")
        self.request("GET /v1/status?settled=true", filled=".partitions[]")
        self.command("status", "--json", case="unhealthy", status=1, filled=".partitions[]")
        self.command("partitions", "--problems", "--json", case="problems", status=1, filled=".[]")
        self.change("PATCH /v1/configs?reset=replica.copy.rate")

    def _scrape(self) -> bool:
        scraped = self.request("GET /metrics")
        metrics.collect(self.observer.metrics, "manager", scraped)
        return 'queue="' in scraped

    def _catch_plan(self, unbalance: Callable[[], object], lists: dict[str, str]) -> None:
        """A plan shows only until the manager carries it out, so this provokes new ones until `lists` were filled."""

        def is_caught() -> bool:
            self.request("GET /v1/rebalance")
            self.command("rebalance", "--dry-run", "--json")
            self.request("GET /cluster")
            return all(itertools.starmap(self.observer.has_seen, lists.items()))

        def attempt() -> bool:
            unbalance()
            with suppress(TimedOut):
                return until("the plan shows", is_caught, 2)
            return False

        until(f"these lists are filled: {lists}", attempt, WITHIN)
