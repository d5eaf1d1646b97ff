"""The requests of KIP-848 and of share groups through an upgrade. Their log entries would stop a replica of an earlier
version, so no broker may offer them before the last node is upgraded."""

import compacted
from cluster import NOT_YET, Cluster
from report import Report
from until import until

CONSUMER_GROUP_LEVEL = 8
KEYS = {68, 69, 76, 77, 78, 79, 90, 91, 92}


def check_hidden(report: Report, cluster: Cluster, when: str) -> None:
    listed = [f"broker {broker}: API {key}" for broker in cluster.brokers for key in _listed(cluster, broker)]
    report.check_none(f"{when}: no broker lists a request of KIP-848 or of share groups", listed)


def await_listed(cluster: Cluster) -> None:
    def are_listed() -> bool:
        return all(_listed(cluster, broker) == KEYS for broker in cluster.brokers)

    until("each broker lists the requests of both protocols", are_listed, compacted.WITHIN, ignoring=NOT_YET)


def _listed(cluster: Cluster, broker: int) -> set[int]:
    return KEYS & {api["ApiKey"] for api in compacted.call(cluster, broker, "ApiVersions", 0)["ApiKeys"]}
