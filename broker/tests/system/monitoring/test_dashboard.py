"""Debian's Prometheus watches `flotilla dev` with the configuration, the rules and the dashboard of docs/deploy.

The files run as they are shipped, with three changes: the ports, a scrape every second, and times 30 times shorter in
the rules that compare with an earlier value.
"""

import itertools
import json
import re
import urllib.parse
from pathlib import Path

import pytest
import yaml

import text
from clients import PythonProducer
from cluster import NOT_YET
from dev_cluster import Dev
from node_metrics import MARKUP
from stage import binary, http_get, repository, run, target_directory
from until import until

SECONDS = 600
WITHIN = 150
DEPLOY = repository() / "docs/deploy"
PROGRAMS = target_directory() / "e2e/prometheus/usr/bin"
LAG, BACKLOG = "FlotillaConsumerLagGrowing", "FlotillaJobBacklogGrowing"
# These depend on the disk and the load of the test machine, so they may rightly fire.
OF_THE_MACHINE = {"FlotillaDiskFillingUp", "FlotillaDiskSlow", "FlotillaCommitsSlow"}
# These have series only while a client is at its limit, with TLS, or behind an open transaction.
WITHOUT_SERIES = re.compile("client_share_exhausted|certificate_expiry|held_back_records")
# The rules for states that take hours or years to come about get their series from this file.
RULE_TESTS = Path(__file__).with_name("dashboard_rules.yml")
# `flotilla dev --base-port` puts the HTTP ports of the managers, then of the brokers, at these distances.
DISTANCES = {"8101": 9, "8102": 10, "8103": 11, "8001": 12, "8002": 13, "8003": 14}


class Prometheus:
    def __init__(self, stage, base):
        self.targets = {port: f"127.0.0.1:{base + distance}" for port, distance in DISTANCES.items()}
        self.address = f"127.0.0.1:{stage.port()}"
        config = yaml.safe_load((DEPLOY / "prometheus.yml").read_text())
        config["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
        (job,) = config["scrape_configs"]
        for listed in job["static_configs"]:
            listed["targets"] = [self.targets[target.removeprefix("127.0.0.1:")] for target in listed["targets"]]
        (stage.dir / "prometheus.yml").write_text(yaml.safe_dump(config))

        (name,) = config["rule_files"]
        rules = yaml.safe_load((DEPLOY / name).read_text())
        self.rules = {rule["alert"]: rule for group in rules["groups"] for rule in group["rules"]}
        comparing = (self.rules[name] for name in (LAG, BACKLOG, "FlotillaJobBlockedLong"))
        for rule, key in itertools.product(comparing, ("expr", "for")):
            rule[key] = re.sub(r"\b(\d+)m\b", lambda time: f"{int(time[1]) * 2}s", rule[key])
        (stage.dir / name).write_text(yaml.safe_dump(rules))

        flags = [f"--config.file={stage.dir}/prometheus.yml", f"--storage.tsdb.path={stage.dir}/series"]
        stage.process("prometheus", [PROGRAMS / "prometheus", *flags, f"--web.listen-address={self.address}"]).start()

    def get(self, path, **parameters):
        status, body = http_get(f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}", 20)
        if status != 200:
            raise ValueError(f"{parameters}: {body}")
        return json.loads(body)["data"]

    def query(self, expression):
        """The labels of each series whose value is a number."""
        found = self.get("query", query=expression)["result"]
        return [series["metric"] for series in found if series["value"][1] not in ("NaN", "+Inf", "-Inf")]

    def alerts(self, name=None, state=None):
        """The alerts that are pending or fire now."""
        alerts = [alert for alert in self.get("alerts")["alerts"] if state in (None, alert["state"])]
        return [alert for alert in alerts if name in (None, alert["labels"]["alertname"])]

    def active(self):
        return {alert["labels"]["alertname"] for alert in self.alerts()} - OF_THE_MACHINE

    def ever_fired(self):
        found = self.query('max_over_time(ALERTS{alertstate="firing"}[1h])')
        return [labels for labels in found if labels["alertname"] not in OF_THE_MACHINE]

    def wait_for(self, name, state=None):
        return until(f"{name} is {state or 'active'}", lambda: self.alerts(name, state), WITHIN, every=0.5)


@pytest.mark.timeout(SECONDS)
def test_the_dashboard_and_the_alerts_work_in_prometheus(stage, report):
    checked = run([PROGRAMS / "promtool", "check", "config", DEPLOY / "prometheus.yml"])
    report.require("promtool accepts the configuration and the rules", checked.returncode == 0, checked.stderr)
    tested = run([PROGRAMS / "promtool", "test", "rules", RULE_TESTS])
    report.check("the rules fire for made-up series", tested.returncode == 0, tested.stdout + tested.stderr)

    dev = Dev(stage, report, "dev")
    dev.process.argv[0] = binary("flotilla")
    dev.process.start()
    until("the cluster is ready", lambda: "topic describe" in dev.printed(), WITHIN)

    def client(*words):
        return [binary("flotilla"), *words, "--bootstrap", dev.bootstrap]

    def control(action, node):
        managers = ",".join(f"127.0.0.1:{dev.base + DISTANCES[port]}" for port in ("8101", "8102", "8103"))
        run([binary("flotilla"), "dev", action, node, "--http", managers], check=True)

    # One group keeps up, and two stay behind in topics without traffic.
    for topic, group in (("orders", "steady"), ("archive", "parked"), ("clicks", MARKUP)):
        run(client("topic", "create", topic, "-p", 1), check=True)
        _produce(dev, topic, 100).finish(WITHIN)
        run(client("consume", topic, "--group", group, "--count", 10), check=True)
    run(client("group", "reset-offsets", "workers", "--share", "--topic", "clicks", "--to", "earliest"), check=True)
    producers = [_produce(dev, "orders", 20 * SECONDS, per_second=20)]
    stage.process("steady", client("consume", "orders", "--group", "steady", "--follow")).start()

    prometheus = Prometheus(stage, dev.base)
    until("Prometheus scrapes six nodes", lambda: len(prometheus.query("up == 1")) == 6, WITHIN, 0.5, ignoring=NOT_YET)
    _dashboard(report, prometheus)
    _healthy(report, prometheus)

    producers.append(_produce(dev, "clicks", 20 * SECONDS, per_second=20))
    _faults(report, prometheus, control)
    for producer in producers:
        producer.stop()
        producer.finish(WITHIN)

    for manager in (101, 102):
        control("kill", manager)
    for name in ("FlotillaNoManagerLeads", "FlotillaNodeUnhealthy"):
        report.check(f"without two managers, {name} is pending", prometheus.wait_for(name))
    rules = [rule for group in prometheus.get("rules")["groups"] for rule in group["rules"]]
    report.check_none("every rule evaluates", [str(rule) for rule in rules if rule["health"] != "ok"])


def _produce(dev, topic, count, per_second=10_000):
    producer = PythonProducer(dev.bootstrap, topic, text.numbered(topic, count), per_second)
    producer.start()
    return producer


def _check_data(report, prometheus, law, queries):
    """Rates need two scrapes, so each query may take a while. One that has had data once is done."""
    waiting = dict(queries)

    def all_have_data():
        for name in [name for name, query in waiting.items() if prometheus.query(query)]:
            del waiting[name]
        return not waiting

    try:
        until(law, all_have_data, WITHIN, every=1)
    finally:
        report.check_none(f"{law} ({len(queries)})", [f"{name}: {query}" for name, query in waiting.items()])


def _dashboard(report, prometheus):
    dashboard = json.loads((DEPLOY / "grafana-dashboard.json").read_text())
    values = {"__rate_interval": "1m"}

    def filled(query):
        return re.sub(r"\$(\w+)", lambda variable: values[variable[1]], query)

    offered = {}
    for variable in dashboard["templating"]["list"]:
        if variable["type"] == "query":
            series, label = re.fullmatch(r"label_values\((.*), (\w+)\)", filled(variable["query"])).groups()
            match = {"match[]": series}
            choices = until(
                f"${variable['name']} has values",
                lambda label=label, match=match: prometheus.get(f"label/{label}/values", **match),
                WITHIN,
            )
            offered[variable["name"]] = choices
            values[variable["name"]] = variable.get("allValue", choices[0])
    report.check("every variable of the dashboard offers values", len(offered) == 4, str(offered))

    targets = {
        f"{panel['title']} {target['refId']}": target
        for panel in dashboard["panels"]
        if panel["type"] != "row"
        for target in panel["targets"]
        if not WITHOUT_SERIES.search(target["expr"])
    }
    queries = {}
    for name, target in targets.items():
        legend = re.findall(r"{{(\w+)}}", target.get("legendFormat", ""))
        # Keeps only the series that have each label of the legend.
        labelled = "".join(f" unless on ({label}) vector(0)" for label in legend)
        queries[name] = f"({filled(target['expr'])}){labelled}"
    _check_data(report, prometheus, "every query of the dashboard has data, and the labels of its legend", queries)


def _healthy(report, prometheus):
    exported = prometheus.get("metadata")
    texts = [rule["expr"] for rule in prometheus.rules.values()] + [(DEPLOY / "grafana-dashboard.json").read_text()]
    used = {name for written in texts for name in re.findall(r"flotilla_\w+", written)}
    unknown = [name for name in used if name.removesuffix("_bucket") not in exported]
    report.check_none(f"the {len(used)} metrics of the rules and the dashboard exist", unknown)

    # Operands with different labels never match, so their rule cannot fire. With `bool`, a false comparison has data.
    queries = {
        name: re.sub(r" (==|<|>=?) ", r" \1 bool ", rule["expr"]).replace(" unless ", " and ")
        for name, rule in prometheus.rules.items()
        if not WITHOUT_SERIES.search(rule["expr"])
    }
    _check_data(report, prometheus, "every rule has series to compare", queries)
    until("no alert is pending on a healthy cluster", lambda: not prometheus.active(), WITHIN, every=0.5)
    report.check_none("no alert has fired on a healthy cluster", list(map(str, prometheus.ever_fired())))


def _faults(report, prometheus, control):
    """A group falls back, and the broker that reports its lag dies."""
    (coordinator,) = until(
        "one broker reports the lag", lambda: prometheus.query('flotilla_consumer_group_lag{topic="clicks"}'), WITHIN
    )
    dead = coordinator["instance"]
    broker = next(int(port) - 8000 for port, target in prometheus.targets.items() if target == dead)
    control("kill", broker)

    (lag,) = prometheus.wait_for(LAG, "firing")
    named = lag["labels"]["group"], lag["labels"]["topic"]
    summary = lag["annotations"]["summary"]
    report.check("growing lag fires an alert, also after a failover", named == (MARKUP, "clicks"), str(named))
    report.check("its summary has the group's name as it is", MARKUP in summary, summary)
    (backlog,) = prometheus.wait_for(BACKLOG, "firing")
    report.check("so does the growing backlog of a share group", backlog["labels"]["group"] == "workers", str(backlog))
    down = [alert["labels"]["instance"] for alert in prometheus.wait_for("FlotillaNodeDown", "firing")]
    report.check("the dead broker fires an alert", down == [dead], str(down))
    report.check("so does the managers' view of it", prometheus.wait_for("FlotillaNodeAway", "firing"))
    report.check("the problems of the status are pending", prometheus.wait_for("FlotillaStatusProblem"))
    report.check("under-replication is pending", prometheus.wait_for("FlotillaPartitionsUnderReplicated"))
    fired = sorted((labels["alertname"], labels.get("group", "")) for labels in prometheus.ever_fired())
    report.check(
        "nothing else has fired, and nothing for a group that keeps up or whose lag is constant",
        fired == [(LAG, MARKUP), (BACKLOG, "workers"), ("FlotillaNodeAway", ""), ("FlotillaNodeDown", "")],
        str(fired),
    )

    control("start", broker)
    until("only the lags are left after the restart", lambda: prometheus.active() == {LAG, BACKLOG}, WITHIN, every=0.5)
