"""Reads the metrics of nodes. `MARKUP` is a name that labels and pages must escape."""

import urllib.request

from prometheus_client.parser import text_string_to_metric_families

MARKUP = '<img src=x onerror="alert(1)"> \'{{.}}\' \\n ü\\"} 1\nflotilla_forged 1'


class Metrics:
    """The metrics of some nodes. Without `headers`, they lack the series that name topics and groups."""

    def __init__(self, ports, headers=None, tls=None):
        self.samples = []
        for port in ports:
            # A scraper may use any host name.
            request = urllib.request.Request(
                f"{'https' if tls else 'http'}://127.0.0.1:{port}/metrics",
                headers={"Host": f"node.example:{port}"} if headers is None else headers,
            )
            with urllib.request.urlopen(request, timeout=10, context=tls) as answer:
                families = list(text_string_to_metric_families(answer.read().decode()))
            names = [family.name for family in families]
            assert len(names) == len(set(names)), "the lines of a metric must stand together"
            assert all(family.documentation and family.type != "unknown" for family in families)
            self.samples += [sample for family in families for sample in family.samples]

    def sum(self, name, **labels):
        """The sum over all nodes, of the samples with these labels. None if no node has one."""
        found = [
            sample.value
            for sample in self.samples
            if sample.name == f"flotilla_{name}" and labels.items() <= sample.labels.items()
        ]
        return sum(found) if found else None

    def by(self, name, *labels):
        """Maps the values of these labels to the sum over all nodes."""
        sums = {}
        for sample in self.samples:
            if sample.name == f"flotilla_{name}":
                key = tuple(sample.labels[label] for label in labels) if labels[1:] else sample.labels[labels[0]]
                sums[key] = sums.get(key, 0) + sample.value
        return sums

    def named(self):
        """The topics and groups that any series names."""
        return {sample.labels.get(label) for sample in self.samples for label in ("topic", "group")} - {None}

    def fixed_series(self):
        """The number of series, without those that appear with the first request of an API or the first group."""
        return sum(
            not sample.name.startswith("flotilla_kafka_api_seconds") and "group" not in sample.labels.get("limit", "")
            for sample in self.samples
        )
