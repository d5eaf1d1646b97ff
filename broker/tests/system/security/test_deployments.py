"""What a machine without credentials can do with each documented way to deploy.

Each deployment runs in network namespaces that the test has made. A reachable port without a row in `DEPLOYMENTS` fails
the test, and so does a route without a sample, or a route or a Kafka API that answers although its port's row says no.
"""

import base64
import re
import sys
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, auto

import pytest

import pages
from provider import Provider
from shaped.network import Network
from stage import binary, repository, run
from system.harness.node import latest_log
from system.interface.openapi import operations
from until import until

from .route_samples import BROKER, MANAGER, Right
from .stranger import Stranger, reachable_ports

pytestmark = pytest.mark.needs("root", "ip")

WITHIN = 120
PASSWORD = "correct horse battery staple"

# All that answers on a closed port.
PUBLIC_APIS = {"ApiVersions", "SaslHandshake", "SaslAuthenticate"}
PUBLIC_PAGES = {"GET /healthz", "GET /readyz", "GET /metrics", "GET /openapi.yaml"}
PUBLIC_OF_BROKER = PUBLIC_PAGES | {"GET /"}
# Outside `flotilla dev`, these two respond with 404.
PUBLIC_OF_MANAGER = PUBLIC_PAGES | {"GET /v1/dev", "POST /v1/dev/nodes/{id}/{action}"}
# An open manager shows the cluster and relays requests to the brokers, but changes nothing without its token.
READERS = {it.operation for it in MANAGER if it.needs in {Right.LOGIN, Right.TOPICS, Right.DESCRIBE_CLUSTER}}
RELAYED = [it for it in BROKER if it.target != "/"]


class Port(Enum):
    KAFKA = auto()
    HTTP = auto()
    CONSOLE = auto()
    PEER = auto()


BROKER_PORTS = {9092: Port.KAFKA, 8001: Port.HTTP, 7001: Port.PEER}
MANAGER_PORTS = {8101: Port.CONSOLE, 7101: Port.PEER}
ALL_PORTS = BROKER_PORTS | MANAGER_PORTS


class Site:
    """Three machines. The test's own process is on a fourth machine."""

    def __init__(self, stage):
        self.stage = stage
        self.machines = Network(stage).machines
        self.host = self.machines[1].address
        self.certs = stage.dir / "certs"
        self.token = stage.dir / "admin-token"
        self.password = stage.dir / "password"
        self.servers = []

        self.token.write_text("a-token-for-all-managers")
        self.password.write_text(PASSWORD)

    def certify(self):
        """Returns the settings for TLS and for the admin token."""
        if not self.certs.exists():
            run([binary("flotilla"), "certs", "init", "--dir", self.certs], check=True)
            for node, machine in self.machines.items():
                words = ["certs", "node", node, 100 + node, "--host", machine.address, "--dir", self.certs]
                run([binary("flotilla"), *words], check=True)
        return ["--certs", self.certs, "--token-file", self.token]

    def launch(self, *words, node=1, env=None, says="Flotilla is ready"):
        argv = [*self.machines[node].enter, binary("flotilla"), *words]
        env = {"FLOTILLA_DATA": str(self.stage.dir / f"data-{node}"), **(env or {})}
        process = self.stage.process(f"node-{node}-{len(self.servers)}", argv, env=env, cwd=self.stage.dir).start()
        self.servers.append((process, says))

    def wait_ready(self, meanwhile=lambda: None):
        def is_ready():
            meanwhile()
            assert all(process.alive for process, _ in self.servers), "a node has exited"
            return all(says in latest_log(process) for process, says in self.servers)

        until("the nodes are ready", is_ready, WITHIN, every=0.01)

    def stop(self):
        for process, _ in self.servers:
            assert process.terminate(WITHIN) == 0
        self.servers = []

    def run(self, *words, check=True):
        """Runs a command on the test's machine, as the guide does on an operator's workstation."""
        env = {"FLOTILLA_BOOTSTRAP": self.host, "FLOTILLA_ADMIN": self.host, "FLOTILLA_CERTS": str(self.certs)}
        return run([binary("flotilla"), *words], WITHIN, env, check)

    def administer(self, *words):
        return self.run(*words, "--token-file", self.token).stdout

    def login(self, user):
        return ["--user", user, "--password-file", self.password]


def single_node(site, *flags):
    site.launch("serve", "--host", site.host, *site.certify(), *flags)


def three_machines(site):
    config = next(code for kind, code in pages.blocks(pages.read("docs/operate/deploy.md")) if kind == "toml")
    for name, machine in zip("abc", site.machines.values(), strict=True):
        config = config.replace(f"{name}.example", machine.address)
    file = site.stage.dir / "flotilla.toml"
    file.write_text(config.replace("/etc/flotilla", str(site.stage.dir)))

    site.certify()
    for node in site.machines:
        site.launch("serve", "--config", file, "--id", node, node=node)


def chart(site):
    """As in the chart's pods, a manager and a broker run apart. The broker has a listener for outside clients."""
    common = ["serve", f"--managers=102={site.machines[2].address}", *site.certify()]
    site.launch(*common, "--id=102", f"--broker-http={site.host}", node=2)
    outside = ["--outside=0.0.0.0:9094", f"--outside-brokers=1={site.host}:9094", "--listener=outside.login=required"]
    site.launch(*common, "--id=1", "--host", site.host, *outside)


def existing_cluster(site, *flags):
    """A node that has started on loopback, and so with access control off, moves to the network."""
    site.launch("serve")
    site.wait_ready()
    site.stop()
    single_node(site, *flags)


def production_image(site):
    site.launch("serve", env=dict(re.findall(r"-e (FLOTILLA_\w+)=(\S+)", pages.read("docs/install.md"))))


def compose(site):
    text = (repository() / "docs/deploy/compose.yaml").read_text()
    env = dict(re.findall(r'^  (FLOTILLA_\w+): "?([^"$\n]+)"?$', text, re.MULTILINE))
    for node, machine in site.machines.items():
        env["FLOTILLA_MANAGERS"] = env["FLOTILLA_MANAGERS"].replace(f"flotilla-{node}", machine.address)
    for node in site.machines:
        site.launch("serve", "--id", node, node=node, env=env)


def development_image(site, **variables):
    site.launch("serve", env={"FLOTILLA_KAFKA_VARIABLES": "true", **variables})


def on_another_interface(site):
    run([*site.machines[1].enter, "ip", "address", "add", "198.18.2.1/32", "dev", "lo"], check=True)
    development_image(site, KAFKA_LISTENERS="PLAINTEXT://198.18.2.1:9092")


@dataclass(frozen=True)
class Deployment:
    start: Callable[[Site], None]
    # The reachable ports of each machine that has any.
    ports: dict[int, dict[int, Port]]
    # Whether all ports use TLS and require credentials. Otherwise, the operator has declared the network as trusted.
    is_closed: bool = True


DEPLOYMENTS = {
    # Nothing is reachable.
    "serve": Deployment(lambda site: site.launch("serve"), {}),
    "ephemeral": Deployment(lambda site: site.launch("serve", "--ephemeral", says='"gateway"'), {}),
    "dev": Deployment(lambda site: site.launch("dev", says="127.0.0.1:9092"), {}),
    "package": Deployment(lambda site: site.launch("serve", f"--config={repository()}/docs/deploy/flotilla.toml"), {}),
    "another-interface": Deployment(on_another_interface, {}),
    # Closed
    "single-node": Deployment(single_node, {1: ALL_PORTS}),
    "held-level": Deployment(lambda site: single_node(site, "--max-feature-level=14"), {1: ALL_PORTS}),
    "only-kafka": Deployment(
        lambda site: site.launch("serve", f"--kafka={site.host}:9092", *site.certify()), {1: {9092: Port.KAFKA}}
    ),
    "three-machines": Deployment(three_machines, dict.fromkeys((1, 2, 3), ALL_PORTS)),
    "chart": Deployment(chart, {1: BROKER_PORTS | {9094: Port.KAFKA}, 2: MANAGER_PORTS}),
    "required-login": Deployment(
        lambda site: existing_cluster(site, "--listener=kafka.login=required", "--listener=apps.address=9093"),
        {1: ALL_PORTS | {9093: Port.KAFKA}},
    ),
    "token-keys": Deployment(lambda site: existing_cluster(site, *Provider(site.stage.dir).flags), {1: ALL_PORTS}),
    # Open on purpose
    "production-image": Deployment(production_image, {1: ALL_PORTS}, is_closed=False),
    "compose": Deployment(compose, dict.fromkeys((1, 2, 3), ALL_PORTS | {19092: Port.KAFKA}), is_closed=False),
    "development-image": Deployment(development_image, {1: {9092: Port.KAFKA, 8001: Port.HTTP}}, is_closed=False),
}


@pytest.mark.parametrize("name", DEPLOYMENTS)
def test_a_stranger_gets_only_what_the_table_allows(stage, name):
    sampled = {f"broker {it.operation}" for it in BROKER} | {f"manager {it.operation}" for it in MANAGER}
    assert sampled == set(operations()), "each route needs a sample in route_samples.py"

    deployment = DEPLOYMENTS[name]
    site = Site(stage)
    deployment.start(site)
    site.wait_ready(meanwhile=lambda: deployment.is_closed and check_closed_while_starting(site, deployment))

    for node, machine in site.machines.items():
        ports = deployment.ports.get(node, {})
        assert reachable_ports(machine.address, machine.pid) == set(ports), f"the ports of machine {node}"

        for number, port in ports.items():
            # The machines of an open cluster are alike, and the samples change the cluster.
            if deployment.is_closed or node == 1:
                check_port(Stranger(machine.address, number, deployment.is_closed), port, deployment.is_closed)


def check_closed_while_starting(site, deployment):
    pages_of_port = {Port.HTTP: "/topics", Port.CONSOLE: "/v1/status"}
    for node, ports in deployment.ports.items():
        for number in (number for number, port in ports.items() if port in pages_of_port):
            stranger = Stranger(site.machines[node].address, number, has_tls=True)
            try:
                status, text = stranger.request("GET", pages_of_port[ports[number]])
            except OSError:
                continue
            assert status != 200, f"port {number} is open during the start: {text}"


def check_port(stranger, port, is_closed):
    def check(what, answers, public):
        """An open port answers everything, which also proves that the requests are valid."""
        answered = {name for name, is_answered in answers.items() if is_answered}
        assert answered == (public if is_closed else set(answers)), f"{what} on port {stranger.port}"

    match port:
        case Port.KAFKA:
            check("Kafka's APIs", stranger.kafka_apis(), PUBLIC_APIS)
        case Port.HTTP:
            check("the routes", stranger.routes(BROKER), PUBLIC_OF_BROKER)
            check("the actions of SQS", stranger.sqs_actions(), set())
        case Port.CONSOLE:
            check("the relayed routes", stranger.routes(RELAYED, "/v1/data"), set())
            answered = {name for name, is_answered in stranger.routes(MANAGER).items() if is_answered}
            assert answered == PUBLIC_OF_MANAGER | (set() if is_closed else READERS)
        case Port.PEER:
            assert not is_closed or stranger.demands_certificate()


def test_the_health_check_reaches_a_node_on_one_interface_through_loopback(stage):
    site = Site(stage)
    on_another_interface(site)
    site.wait_ready()

    for host in ("127.0.0.1", "198.18.2.1"):
        check = f"import urllib.request; urllib.request.urlopen('http://{host}:8001/healthz')"
        run([*site.machines[1].enter, sys.executable, "-c", check], env={"no_proxy": "*"}, check=True)


def test_the_admin_token_is_enough_for_the_first_client_and_for_a_lost_password(stage):
    site = Site(stage)
    single_node(site)
    site.wait_ready()
    assert not (site.certs / "ca.key").exists()
    assert "--token-file" in site.run("user", "list", check=False).stderr

    site.administer("user", "create", "app", "--new-password-file", site.password)
    site.administer("acl", "allow", "app", "all", "--topic", "orders")
    site.run("produce", "orders", "first", *site.login("app"))
    assert site.run("produce", "payroll", "first", *site.login("app"), check=False).returncode

    site.administer("cluster", "superuser", "app")
    site.password.write_text("another long password")
    site.administer("user", "create", "app", "--new-password-file", site.password)
    assert site.run("consume", "orders", "--from-beginning", *site.login("app")).stdout == "first\n"

    # The operator's choice outlasts a restart.
    site.administer("cluster", "access", "off")
    site.stop()
    single_node(site)
    site.wait_ready()
    assert site.run("consume", "orders", "--from-beginning").stdout == "first\n"


def test_an_existing_open_cluster_keeps_serving_and_says_that_it_is_open(stage):
    site = Site(stage)
    existing_cluster(site)
    site.wait_ready()
    kafka, broker, console = (Stranger(site.host, port, has_tls=True) for port in (9092, 8001, 8101))

    def says_open():
        has_notice = "the cluster is open" in site.run("cluster", "status", check=False).stdout
        return has_notice, "\nflotilla_cluster_open 1" in console.request("GET", "/metrics")[1]

    site.run("produce", "orders", "first")
    until("the status and the metrics say so", lambda: says_open() == (True, True), WITHIN)

    # What a stranger leaves behind would outlast `access on`.
    assert site.run("user", "create", "guest", "--new-password-file", site.password, check=False).returncode
    assert site.run("acl", "allow", "*", "all", "--cluster", check=False).returncode
    assert broker.request("PUT", "/users/guest", {"password": PASSWORD})[0] == 403
    assert console.request("PUT", "/v1/data/users/guest", {"password": PASSWORD})[0] == 403
    for name in ("allow.everyone.if.no.acl.found", "sasl.plain.without.tls.enable"):
        resource = {"ResourceType": 4, "ResourceName": "", "Configs": [{"Name": name, "Value": "true"}]}
        (response,) = kafka.kafka("IncrementalAlterConfigs", 1, Resources=[resource])["Responses"]
        assert "only a superuser" in response["ErrorMessage"]

    site.administer("cluster", "access", "off")
    assert says_open() == (False, False)


def basic(user, password=PASSWORD):
    return {"Authorization": f"Basic {base64.b64encode(f'{user}:{password}'.encode()).decode()}"}


def test_a_deny_acl_applies_on_every_port_while_access_control_is_off(stage):
    site = Site(stage)
    existing_cluster(site)
    site.wait_ready()
    broker, console = (Stranger(site.host, port, has_tls=True) for port in (8001, 8101))
    site.administer("user", "create", "ann", "--new-password-file", site.password)
    for queue in ("secret", "public"):
        assert broker.sqs("CreateQueue", {"QueueName": queue})[0] == 200

    def writes(topic):
        return [
            site.run("produce", topic, "text", check=False).returncode == 0,
            broker.request("POST", f"/topics/{topic}/messages", "text")[0] < 300,
            console.request("POST", f"/v1/data/topics/{topic}/messages", "text")[0] < 300,
            broker.sqs("SendMessage", {"QueueUrl": topic, "MessageBody": "text"})[0] == 200,
        ]

    site.administer("acl", "deny", "*", "all", "--topic", "secret", "--topic", "unborn")
    site.administer("acl", "deny", "ann", "write", "--topic", "public")
    assert writes("secret") == [False] * 4
    assert writes("public") == [True] * 4
    assert site.run("topic", "create", "unborn", check=False).returncode

    assert site.run("produce", "public", "text", *site.login("ann"), check=False).returncode
    as_ann = basic("ann")
    assert broker.request("POST", "/topics/public/messages", "text", as_ann)[0] == 403
    assert console.request("POST", "/v1/data/topics/public/messages", "text", as_ann)[0] == 403

    site.administer("acl", "remove", "*", "all", "--topic", "secret")
    assert writes("secret") == [True] * 4

    def wrong_logins():
        return [broker.request("GET", "/topics/public", headers=basic(user, "wrong"))[0] for user in ("ann", "proxy")]

    # Only a client that may list the users can tell an unknown user from a wrong password.
    assert wrong_logins() == [401, 200]
    site.administer("acl", "deny", "*", "describe", "--cluster")
    until("the broker has the ACL", lambda: broker.request("GET", "/users")[0] == 403, WITHIN)
    assert wrong_logins() == [401, 401]


def test_a_console_without_tls_is_no_way_around_a_deny_acl_or_a_required_login(stage):
    site = Site(stage)
    required = ["--listener=apps.address=9093", "--listener=apps.login=required"]
    site.launch("serve", "--host", site.host, "--insecure-listen", *required)
    site.wait_ready()
    broker, console = (Stranger(site.host, port, has_tls=False) for port in (8001, 8101))
    with console.connect() as connection:
        address = connection.getsockname()[0]

    def on_node(*words):
        return run([*site.machines[1].enter, binary("flotilla"), *words], WITHIN, check=True)

    def writes(topic, headers=None):
        target = f"/topics/{topic}/messages"
        ways = (broker, target), (console, f"/v1/data{target}")
        return [port.request("POST", path, "text", headers)[0] < 300 for port, path in ways]

    on_node("user", "create", "ann", "--new-password-file", site.password)
    on_node("acl", "deny", "ann", "write", "--topic", "public")
    on_node("acl", "deny", "*", "write", "--topic", "secret", "--from", address)
    for topic in ("secret", "public"):
        on_node("produce", topic, "text")

    assert writes("public") == [True, True]
    assert writes("public", basic("ann")) == [False, False]
    assert writes("secret") == [False, False]
    assert writes("secret", {"Flotilla-On-Behalf-Of": "@127.0.0.1"}) == [False, False]
    assert console.request("PUT", "/v1/data/users/guest", {"password": PASSWORD})[0] == 403


def test_a_console_without_tls_needs_the_token_if_all_listeners_on_the_network_require_a_login(stage):
    site = Site(stage)
    required = [f"--listener=apps.address={site.host}:9093", "--listener=apps.login=required"]
    manager = [f"--manager-http={site.host}:8101", f"--token-file={site.token}"]
    site.launch("serve", "--insecure-listen", *manager, *required)
    site.wait_ready()

    console = Stranger(site.host, 8101, has_tls=False)
    answered = {name for name, is_answered in console.routes(MANAGER).items() if is_answered}
    assert answered == PUBLIC_OF_MANAGER
    assert console.request("GET", "/v1/status", headers={"Authorization": f"Bearer {site.token.read_text()}"})[0] == 200


def test_config_check_lists_the_deny_acls_of_an_open_cluster(start_node):
    node = start_node()

    def listed():
        notes = node.run("config", "check", "--data", node.data).stderr
        return [line.split() for line in notes.splitlines() if "secret" in line or "cannot read" in line]

    node.run("acl", "allow", "bob", "read", "--topic", "secret")
    assert listed() == []

    node.run("acl", "deny", "ann", "read", "--topic", "secret")
    assert listed() == [["ann", "deny", "read", "topic", "secret", "*"]]
    node.stop()
    assert listed() == [["ann", "deny", "read", "topic", "secret", "*"]]
