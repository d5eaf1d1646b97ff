"""States that look healthy unless something names them, in a cluster that has grown from one node as the manual says.

The status, the commands and the metrics must each tell of them, and only an outage may change the exit code.
"""

import base64
import json
import ssl
import time
import urllib.error
import urllib.request

import pytest
from confluent_kafka import Consumer, Producer
from prometheus_client.parser import text_string_to_metric_families

from cluster import NOT_YET
from stage import run
from system.harness.node import latest_log
from system.operations.configured import ConfiguredNodes
from until import until

WITHIN = 180
BROKER, MANAGER = 8001, 8101
AUTHORITY = """
[ca]
default_ca = ours
[ours]
certificate = ca.pem
private_key = ../certs-ca.key
database = index
serial = serial
new_certs_dir = .
default_md = sha256
copy_extensions = copy
policy = names
[names]
commonName = supplied
"""


class Site(ConfiguredNodes):
    def get(self, node, port, path, login=None):
        """It accepts any certificate, as a probe of Kubernetes does."""
        context = ssl.create_default_context()
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        headers = {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"} if login else {}
        request = urllib.request.Request(f"https://{self.hosts[node]}:{port}{path}", headers=headers)
        try:
            with urllib.request.urlopen(request, timeout=30, context=context) as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()

    def series(self, name, port, **labels):
        """The values on all nodes."""
        pages = [text_string_to_metric_families(self.get(node, port, "/metrics")[1]) for node in self.hosts]
        samples = [sample for page in pages for family in page for sample in family.samples]
        return [it.value for it in samples if it.name == f"flotilla_{name}" and labels.items() <= it.labels.items()]

    def wait_said(self, kind, *parts):
        """Waits until the status has one of its `problems` or `notices` with each part."""

        def has_all(status):
            return all(any(part in line for line in status[kind]) for part in parts)

        return self.wait_status(f"the {kind} have {parts}", has_all, WITHIN)

    def openssl(self, line):
        run(["env", "-C", self.certs, "openssl", *line.split()], check=True)

    def expire(self, node, seconds):
        """Signs the certificate of a node again, with another end. Returns that."""
        end = int(time.time()) + seconds
        (self.certs / "openssl.cnf").write_text(AUTHORITY)
        (self.certs / "index").write_text("")
        self.openssl(f"x509 -x509toreq -copy_extensions copy -in node-{node}.pem -key node-{node}.key -out request")
        until_end = time.strftime("-startdate 20200101000000Z -enddate %Y%m%d%H%M%SZ", time.gmtime(end))
        self.openssl(f"ca -config openssl.cnf -batch -notext -rand_serial -in request {until_end} -out new")
        (self.certs / "new").replace(self.certs / f"node-{node}.pem")
        return end

    def expire_authority(self, days):
        self.openssl(f"x509 -in ca.pem -key ../certs-ca.key -days {days} -out new")
        (self.certs / "new").replace(self.certs / "ca.pem")


@pytest.mark.timeout(600)
def test_the_status_reports_states_that_look_healthy(stage, report):
    site = Site(stage)
    for part in (grow, stall, certificates, lose_the_majority, groups_of_a_user, old_list):
        part(site, report)


def grow(site, report):
    site.configure(1, f'host = "{site.hosts[1]}"')
    site.start(1)
    site.use(site.hosts[1])
    site.run("produce", "forgotten", "a")
    site.run("consume", "forgotten", "-g", "old")
    report.check_none("a single node has no notice", site.status()["notices"])
    site.brokers[1].terminate(60)

    site.run("certs", "init", "--dir", site.certs)
    token = site.stage.dir / "admin-token"
    token.write_text("a-token-for-all-managers")
    for node, host in site.hosts.items():
        site.run("certs", "node", node, 100 + node, "--host", host, "--dir", site.certs)
        site.configure_cluster(node, (1, 2, 3))
        with site[node].config_file.open("a") as file:
            file.write('\ntoken-file = "../admin-token"')
    site.start(2, 3, 1)
    site.use(site.hosts[1], more='certs = "certs"')
    said = site.run("cluster", "add-manager", 102, check=False).stderr
    report.check("the token of the single node is called wrong", "the token is wrong" in said, said)
    hosts = site.hosts[1]
    site.profiles.write_text(
        f'[default]\nbootstrap = "{hosts}"\nadmin = "{hosts}"\ncerts = "certs"\ntoken-file = "{token}"'
    )
    for manager in (102, 103):
        site.run("cluster", "add-manager", manager)
    until("the groups have 3 replicas", lambda: site.in_sync_counts("__consumer_offsets") == {3}, WITHIN, 1, NOT_YET)
    site.wait_healthy()
    site.wait_said("notices", "one replica, so a single disk failure loses their records: forgotten.")
    counted = site.series("cluster_topics_with_one_replica", MANAGER)
    report.check("a topic with one replica has a notice and a metric", counted == [1], counted)
    site.run("topic", "alter", "forgotten", "--replicas", 3)


def stall(site, report):
    site.run("topic", "create", "orders", "-p", 3)
    for partition in range(3):
        site.run("produce", "orders", "a", "b", "-p", partition)
    config = {"bootstrap.servers": f"{site.hosts[1]}:9092", "security.protocol": "SSL", "log_level": 0}
    config["ssl.ca.location"] = str(site.certs / "ca.pem")
    consumers = [
        Consumer({**config, "group.id": protocol, "group.protocol": protocol, "enable.auto.commit": False})
        for protocol in ("classic", "consumer")
    ]
    for consumer in consumers:
        consumer.subscribe(["orders"])
        until("it has its partitions", lambda it=consumer: [it.poll(0.1), len(it.assignment()) == 3][1], WITHIN)

    def lags(group):
        return [
            site.json("group", "describe", group)["lag"],
            *[it["lag"] for it in site.json("group", "list") if it["group"] == group],
            *[it["lag"] for it in json.loads(site.get(2, BROKER, f"/groups?contains={group}")[1])["groups"]],
            *site.series("consumer_group_lag", BROKER, group=group),
        ]

    for group in ("classic", "consumer"):
        # Coordinators still move to the new brokers.
        law = f"a {group} group lags before its first commit, wherever one looks"
        report.check(law, until(law, lambda it=group: lags(it) == [6] * 4, WITHIN, every=1, ignoring=NOT_YET))

    producer = Producer({**config, "transactional.id": "billing", "transaction.timeout.ms": 600_000})
    producer.init_transactions(WITHIN)
    producer.begin_transaction()
    producer.produce("orders", "undecided", partition=1)
    producer.flush(WITHIN)
    site.run("produce", "orders", "c", "d", "-p", 1)
    told = "3 records in partition 1 wait behind an open transaction. The oldest is 'billing'"
    for words in (("consume", "orders", "-o", "start"), ("topic", "describe", "orders")):
        said = site.run(*words).stderr
        report.check(f"`{' '.join(words)}` names an open transaction", told in said, said)
    follower = site.spawn("follower", "consume", "orders")
    until("so does a consumer that follows the topic", lambda: told in follower.log_since(), WITHIN)
    follower.kill()
    held = site.series("topic_held_back_records", BROKER, topic="orders")
    report.check("one broker counts those records", held == [3], held)

    status = site.wait_said("notices", "held back 3 records of orders/1", "is 9 records behind")
    report.check_none("both become notices, and no problems", status["problems"])
    report.check("a metric has the time", max(site.series("last_stable_offset_stall_seconds", BROKER)) >= 60)
    producer.commit_transaction(WITHIN)
    producer.close()
    for consumer in consumers:
        consumer.close()
    until("the notices end", lambda: not site.status()["notices"], WITHIN, every=1)


def certificates(site, report):
    ends = [site.expire(node, 35) for node in (3, 103)]
    site.expire_authority(20)
    expiring = [f"{node} has a certificate that expire" for node in ("broker 3", "manager 103")]
    site.wait_said("notices", *expiring, "manager 101 has a certificate whose authority in ca.pem expires")
    found = [
        min(site.series("certificate_expiry_timestamp_seconds", it, certificate="node")) for it in (BROKER, MANAGER)
    ]
    report.check("certificates have notices, and metrics with their ends", found == ends, found)

    status = site.wait_said("problems", *expiring)
    report.check("once they have expired, no broker may stop", not any(it["may_stop"] for it in status["brokers"]))
    report.check("the status fails", site.run("cluster", "status", check=False).returncode == 1)
    report.check("a metric counts its problems", site.series("cluster_problems", MANAGER) == [len(status["problems"])])
    health = [site.get(node, port, "/healthz")[0] for node in (1, 3) for port in (BROKER, MANAGER)]
    report.check("only those nodes are unhealthy", health == [200, 200, 503, 503], health)
    site.expire_authority(365)
    for node in (3, 103):
        site.expire(node, 365 * 86_400)
    site.wait_healthy()


def lose_the_majority(site, report):
    for process in site.brokers.values():
        process.kill()
    site[1].launch()
    site.wait_said("problems", "no leader is known")
    for words in (["partitions", "--problems"], ["partitions"], ["brokers"], ["rebalance", "--dry-run"]):
        done = site.run("cluster", *words, check=False)
        is_refused = done.returncode == 1 and not done.stdout and "does not know the current state" in done.stderr
        report.check(f"without a majority, `cluster {' '.join(words)}` fails", is_refused, done.stdout + done.stderr)
    site.start(2, 3)
    site.wait_healthy()
    for node in (2, 3):
        site.brokers[node].kill()
    site.wait_said("problems", "no leader is known")
    routes = ("brokers", "topics", "partitions", "rebalance", "topics/orders/partitions/0")
    codes = [site.get(1, MANAGER, f"/v1/{route}")[0] for route in routes]
    report.check("so do the lists of a manager that has lost it", codes == [503] * len(routes), codes)
    site.start(2, 3)
    site.wait_healthy()


def groups_of_a_user(site, report):
    secret = site.stage.dir / "root-password"
    secret.write_text("secret")
    site.run("user", "create", "root", "--new-password-file", secret)
    site.run("cluster", "superuser", "root")
    site.run("cluster", "access", "on")
    as_root = ("--user", "root", "--password-file", secret)
    site.run("user", "create", "ann", "--new-password-file", secret, *as_root)
    site.run("acl", "allow", "ann", "describe", "--cluster", *as_root)

    def sees(login, wanted):
        def listed():
            return {
                it["group"]: it["topics"] for it in json.loads(site.get(1, MANAGER, "/v1/groups", login)[1])["groups"]
            }

        until(f"{login} sees {wanted}", lambda: listed() == wanted, WITHIN, every=0.5, ignoring=NOT_YET)

    sees("ann:secret", {})
    site.run("acl", "allow", "ann", "describe", "--group", "old", *as_root)
    sees("ann:secret", {"old": {}})
    site.run("acl", "allow", "ann", "describe", "--topic", "forgotten", *as_root)
    sees("ann:secret", {"old": {"forgotten": 0}})
    report.note("seen", "a manager lists only the groups and topics that a user may describe")


def old_list(site, report):
    process = site.brokers[1]
    process.terminate(60)
    site.configure_cluster(1, (1,))
    site[1].launch()
    until("a warning", lambda: 'unlisted="102, 103"' in latest_log(process), WITHIN)
    report.note("seen", "a node that is started with its old list of managers says so")
