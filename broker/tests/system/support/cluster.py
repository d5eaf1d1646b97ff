"""A cluster of `flotilla serve`. By default it has three managers and three brokers, each a separate process, so that a
test can hit each of them alone. `ThreeNodes` is the usual deployment, with a broker and a manager in each process.

The tests find leaders as any client does, with kcat, and the leading manager with GET /cluster. One broker can be on an
island, where a test can cut it off from the other nodes. Or each node has a machine of its own (soak/machine.py).
"""

import json
from pathlib import Path

from dumps import difference
from stage import CommandFailed, binary, http_get, run
from until import until

READY_WITHIN = 60
# By default kcat waits up to a second before it reconnects. That time would be part of our figures.
KCAT_EAGER = ("-X", "reconnect.backoff.ms=20", "-X", "reconnect.backoff.max.ms=50")
# Errors that a request can cause while nodes are down.
NOT_YET = (CommandFailed, OSError, ValueError, KeyError)
# A test should fail if it misspells a topic or uses a deleted one, and the console's tests begin without access to data.
# These are variables, so that a test can override them with flags.
STRICT = {"FLOTILLA_AUTO_CREATE_TOPICS": "false", "FLOTILLA_CONSOLE_DATA": "false"}


class Cluster:
    """With `over_http`, the managers know the HTTP addresses of the brokers."""

    def __init__(self, stage, managers=(101, 102, 103), brokers=(1, 2, 3), island=None, over_http=False, machines=None):
        self.stage = stage
        here = "127.0.0.1" if island is None else island.peers.here
        self.peer_host = dict.fromkeys((*managers, *brokers), here)
        self.kafka_host = dict.fromkeys(brokers, "127.0.0.1")
        self.http_host = dict.fromkeys(managers, "127.0.0.1")
        self._enter = dict.fromkeys((*managers, *brokers), ())
        for node, machine in (machines or {}).items():
            self.peer_host[node] = self.kafka_host[node] = self.http_host[node] = machine.address
            self._enter[node] = machine.enter
        if island is not None:
            self.peer_host[island.node] = island.peers.there
            self.kafka_host[island.node] = island.clients.there
            self._enter[island.node] = island.enter
        self.peer_port = {node: stage.port() for node in (*managers, *brokers)}
        self.http_port = {manager: stage.port() for manager in managers}
        self.queue_port = {broker: stage.port() for broker in brokers}
        self.kafka_port = {broker: stage.port() for broker in brokers}
        self._over_http = over_http
        # Islands and machines have addresses that strangers could have, too.
        self._trust = ["--insecure-listen"] if island or machines else []
        self._create_processes()

    def _create_processes(self):
        self.managers = {node: self.stage.process(f"manager-{node}", [], env=STRICT) for node in self.http_port}
        self.brokers = {node: self.stage.process(f"broker-{node}", [], env=STRICT) for node in self.kafka_port}
        for node in self.nodes:
            self._home(node).mkdir(exist_ok=True)
            self.install(node)

    def install(self, node, programs=None, standalone=False):
        """Chooses the programs for the node's next start: ours, or those in the folder `programs`. Drops added flags.

        With `standalone`, or if that version has no `flotilla`, it runs `broker serve` or `manager serve`.
        """
        programs = Path(programs or Path(binary("broker")).parent).resolve()
        role = self._role(node)
        if standalone or not (programs / "flotilla").exists():
            command = [programs / role, "serve", "--data", self.data(node)]
            flags = self._broker_flags(node) if role == "broker" else self._manager_flags(node, "--")
        else:
            command = [programs / "flotilla", "serve", "--role", role, "--data", self._home(node)]
            if role == "broker":
                flags = ["--host", self.kafka_host[node], *self._broker_flags(node)]
                if self.peer_host[node] != self.kafka_host[node]:
                    flags += ["--advertise-peer", self.peer(node)]
            else:
                flags = self._manager_flags(node)
        self.nodes[node].argv = [str(word) for word in (*self._enter[node], *command, *self._common_flags(node), *flags)]

    def _common_flags(self, node):
        listed = ",".join(f"{manager}={self.peer(manager)}" for manager in self.http_port)
        return ["--id", node, "--managers", listed, *self._trust]

    def _broker_flags(self, node):
        return ["--listen", self.peer(node), "--kafka", self.kafka(node), "--http", self.queue(node)]

    def _manager_flags(self, node, prefix="--manager-"):
        queues = ["--broker-http", ",".join(map(self.queue, self.queue_port))] if self._over_http else []
        return [f"{prefix}listen", self.peer(node), f"{prefix}http", self.http(node), *queues]

    @property
    def nodes(self):
        return {**self.managers, **self.brokers}

    def _role(self, node):
        return "broker" if node in self.kafka_port else "manager"

    def _home(self, node):
        """What the process gets as --data."""
        return self.stage.dir / f"data-{node}"

    def data(self, node):
        """The directory with the files of a node. In fixtures of `broker serve` and `manager serve`, that is the top."""
        home = self._home(node)
        return home if (home / "identity").exists() else home / self._role(node)

    def peer(self, node):
        return f"{self.peer_host[node]}:{self.peer_port[node]}"

    def kafka(self, node):
        return f"{self.kafka_host[node]}:{self.kafka_port[node]}"

    def queue(self, broker):
        """The HTTP address of a broker."""
        return f"{self.kafka_host[broker]}:{self.queue_port[broker]}"

    def http(self, manager):
        return f"{self.http_host[manager]}:{self.http_port[manager]}"

    @property
    def bootstrap(self):
        return ",".join(self.kafka(node) for node in self.brokers)

    def start(self):
        for process in self.nodes.values():
            process.start()
        return self

    def encrypt(self):
        """Gives each node a certificate before it starts. Returns the folder. The pages of such managers need HTTPS."""
        certs = self.stage.dir / "certs"
        run([binary("manager"), "certs", "init", "--dir", certs], check=True)
        for node, process in self.nodes.items():
            run([binary("manager"), "certs", "node", node, "--dir", certs], check=True)
            process.argv += ["--certs", str(certs)]
        return certs

    def wait_healthy(self, certs):
        """Waits until the managers of an encrypted cluster have no complaint, and all brokers are there."""
        pages = ",".join(f"127.0.0.1:{port}" for port in self.http_port.values())

        def healthy():
            status = run([binary("manager"), "status", "--json", "--certs", certs, "--http", pages])
            return status.returncode == 0 and len(json.loads(status.stdout)["brokers"]) == len(self.brokers)

        until("the encrypted cluster is healthy", healthy, READY_WITHIN, ignoring=NOT_YET)
        return self

    def manager(self, *words):
        """Runs a command of `manager` for this cluster."""
        return run([binary("manager"), *words, "--http", ",".join(map(self.http, self.managers))], within=120)

    def broker(self, *words):
        """Runs a command of `broker` for this cluster. Returns its output, or raises if it fails."""
        return run([binary("broker"), *words, "--bootstrap", self.bootstrap], within=120, check=True).stdout

    def wait_no_problems(self, when, within=60):
        """Waits until `manager status` has no complaint, and all replicas have caught up."""

        def healthy():
            status = json.loads(self.manager("status", "--json").stdout)
            if status["problems"] or status["partitions"]:
                raise ValueError(status["problems"] + status["partitions"])
            return True

        until(f"`manager status` is healthy {when}", healthy, within, every=0.2, ignoring=NOT_YET)

    def wait_ready(self):
        """Waits until a manager leads and the Metadata of each broker lists all brokers."""
        until("a manager leads", self.leading_manager, READY_WITHIN, ignoring=NOT_YET)
        if self.brokers:
            until("Metadata lists every broker", self._all_brokers_listed, READY_WITHIN, ignoring=NOT_YET)
        return self

    def _all_brokers_listed(self):
        return all(
            sorted(broker["id"] for broker in self.metadata(via=self.kafka(node))["brokers"])
            == sorted(self.brokers)
            for node in self.brokers
        )

    def kill_all(self):
        """Kills all processes at once."""
        self.stage.kill_all()

    def cluster_page(self, manager):
        """GET /cluster of one manager, as a dictionary."""
        status, body = http_get(f"http://{self.http(manager)}/cluster")
        if status != 200:
            raise ValueError(f"GET /cluster of manager {manager}: status {status}")
        return json.loads(body)

    def healthy(self, manager):
        return http_get(f"http://{self.http(manager)}/healthz")[0] == 200

    def leading_manager(self, other_than=None):
        """The manager that all running managers name as the leader, or None. Ignores those that know no leader."""
        named = set()
        for manager, process in self.managers.items():
            if process.alive:
                try:
                    named.add(self.cluster_page(manager).get("leader"))
                except OSError:
                    pass
        named -= {None, other_than}
        return named.pop() if len(named) == 1 else None

    def metadata(self, via=None):
        """The output of `kcat -L -J`, from `via` or from any broker that answers."""
        return json.loads(
            run(
                ["kcat", "-b", via or self.bootstrap, "-L", "-J", "-m", "5", *KCAT_EAGER],
                within=20,
                check=True,
            ).stdout
        )

    def leaders(self, topic, via=None):
        """Maps each partition to the broker that leads it, or to -1."""
        for entry in self.metadata(via)["topics"]:
            if entry["topic"] == topic:
                return {part["partition"]: part["leader"] for part in entry["partitions"]}
        return {}

    def wait_led(self, topic, partitions, within=READY_WITHIN):
        """Waits until every partition has a leader that runs. Returns the leaders."""

        def led():
            leaders = self.leaders(topic)
            whole = len(leaders) == partitions and all(
                leader in self.brokers and self.brokers[leader].alive for leader in leaders.values()
            )
            return leaders if whole else None

        return until(
            f"each of the {partitions} partitions of {topic} has a leader",
            led,
            within,
            every=0.02,
            ignoring=NOT_YET,
        )

    def wait_preferred_coordinators(self):
        """Waits for the move of leaders that follows ten seconds after a broker's start.

        Clients do not retry every request that meets a moved coordinator. For example, librdkafka's committed()
        fails, and Java's consumer closes without leaving its group.
        """

        def is_balanced(broker):
            topics = {topic["topic"]: topic["partitions"] for topic in self.metadata(self.kafka(broker))["topics"]}
            return all(shard["leader"] == shard["replicas"][0]["id"] for shard in topics["__consumer_offsets"])

        until("the preferred brokers coordinate the groups", lambda: all(map(is_balanced, self.brokers)), 60, every=0.2)

    def create_topic(self, name, partitions, replicas=3, via=None):
        via = via or next(node for node, process in self.brokers.items() if process.alive)
        run(
            [
                binary("broker"),
                "topic",
                "create",
                name,
                "--partitions",
                partitions,
                "--replicas",
                replicas,
                "--bootstrap",
                self.kafka(via),
            ],
            check=True,
        )

    def dump(self, broker, topic, partition):
        """The Raft log of one replica, as text."""
        return run(
            [binary("broker"), "log", "dump", self.data(broker), "--topic", topic, "--partition", partition],
            within=120,
            check=True,
        ).stdout

    def wait_same_logs(self, topic, partition, within=60):
        """Waits until all replicas of a partition have the same entries. Returns the longest log as text."""

        def same():
            texts = {broker: self.dump(broker, topic, partition) for broker in self.brokers}
            if found := difference(texts):
                raise ValueError(found)
            return max(texts.values(), key=len)

        return until(
            f"the logs of {topic}/{partition} are the same on all brokers",
            same,
            within,
            every=0.3,
            ignoring=NOT_YET,
        )


class ThreeNodes(Cluster):
    """Three processes at the default settings, but for their ports. Each runs broker N and manager 100 + N.

    `nodes` and `brokers` have them by N, and `managers` has the same ones by 100 + N. So a kill hits both.
    """

    def __init__(self, stage):
        super().__init__(stage, over_http=True)

    def _create_processes(self):
        self.brokers = {}
        for node in self.kafka_port:
            flags = [*self._common_flags(node), *self._broker_flags(node), *self._manager_flags(100 + node)]
            command = [binary("flotilla"), "serve", "--data", self._home(node), *flags]
            self.brokers[node] = self.stage.process(f"node-{node}", command)
        self.managers = {100 + node: process for node, process in self.brokers.items()}

    @property
    def nodes(self):
        return self.brokers

    def _home(self, node):
        return super()._home(node % 100)
