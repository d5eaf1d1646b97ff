"""Topics that were `compact` before the cluster could compact. They keep every record until the policy is set again."""

import json
from dataclasses import replace

import compacted
from cluster import NOT_YET, Cluster
from compacted import QUICK, WITHIN, Record, survivors, updates
from report import Report
from until import until

POLICIES = {"table": "compact", "windows": "compact,delete"}
TOPIC_RESOURCE = 2


class HeldTopics:
    """Creates the topics, with a history, in a cluster below feature level 6."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._written: dict[str, list[Record]] = {}
        for topic, policy in POLICIES.items():
            cluster.broker("topic", "create", topic, "--partitions", 1, "--config", f"cleanup.policy={policy}")
            self._write(topic, "history", keyless=True)

    def check(self, report: Report) -> None:
        """Call it when all nodes are upgraded."""
        cluster = self._cluster
        until("`manager status` names the held topics", lambda: self._named() == [*POLICIES], WITHIN, ignoring=NOT_YET)
        status = cluster.manager("status")
        lines = [line for line in status.stdout.splitlines() if "flotilla topic alter" in line]
        is_named = len(lines) == 1 and all(word in lines[0] for word in (*POLICIES, "--config cleanup.policy=compact"))
        report.check("it names them with the command, and is healthy", is_named and not status.returncode, str(lines))

        # Both kinds of request make a pass due. Neither may end the hold.
        configs = [{"Name": name, "Value": value} for name, value in {"cleanup.policy": "compact", **QUICK}.items()]
        resource = {"ResourceType": TOPIC_RESOURCE, "ResourceName": "table", "Configs": configs}
        (answer,) = compacted.call(cluster, 1, "AlterConfigs", 1, Resources=[resource])["Responses"]
        report.check("AlterConfigs repeats the policy", answer["ErrorCode"] == 0, answer["ErrorMessage"])
        cluster.broker("topic", "alter", "windows", *compacted.config_flags(QUICK))
        for topic in POLICIES:
            self._write(topic, "upgraded", keyless=True)
        self._check_held(report, [*POLICIES], "witness")

        self._end_hold(report, "table")
        self._check_held(report, ["windows"], "second-witness")
        self._end_hold(report, "windows")
        until("`manager status` names no held topic", lambda: not self._notices(), WITHIN, ignoring=NOT_YET)

    def _check_held(self, report: Report, topics: list[str], witness: str) -> None:
        """The same cleaner first compacts a new topic, whose records are younger."""
        cluster = self._cluster
        compacted.create(cluster.bootstrap, witness, list(cluster.brokers), {"cleanup.policy": "compact", **QUICK})
        compacted.lead(cluster, 1, [*topics, witness])
        self._write(witness, "new")
        compacted.wait_left(cluster, witness, survivors(self._written[witness]))
        for topic in topics:
            problems = compacted.difference(compacted.read(cluster.bootstrap, topic), self._written[topic])
            report.check_none(f"a new topic is compacted, and {topic} still has every record", problems)
        report.check(f"`manager status` names {' and '.join(topics)}", self._named() == topics, str(self._notices()))

    def _end_hold(self, report: Report, topic: str) -> None:
        self._cluster.broker("topic", "alter", topic, "--config", f"cleanup.policy={POLICIES[topic]}")
        left = survivors(self._written[topic])
        compacted.wait_left(self._cluster, topic, left)
        counts = f"{len(left)} of {len(self._written[topic])} records"
        report.check(f"the command ends the hold of {topic}", topic not in self._named(), counts)

    def _write(self, topic: str, seed: str, keyless: bool = False) -> None:
        records = updates(2000, 300, seed)
        if keyless:
            records[7] = replace(records[7], key=None)
        self._written.setdefault(topic, []).extend(compacted.write(self._cluster.bootstrap, topic, records, "lz4"))

    def _notices(self) -> list[str]:
        """The notices about compaction. Others may name the same topics, for example because of their pins."""
        notices = json.loads(self._cluster.manager("status", "--json").stdout)["notices"]
        return [notice for notice in notices if "compact" in notice]

    def _named(self) -> list[str]:
        notices = " ".join(self._notices())
        return [topic for topic in (*POLICIES, "witness") if topic in notices]
