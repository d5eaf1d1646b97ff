"""The metrics that nodes report, collected over several scrapes."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field

from prometheus_client.parser import text_string_to_metric_families

from .recording import Name

# The values of these labels depend on the release or on what clients do.
OPEN_LABELS = {"version", "client", "resource", "topic", "group", "key"}
# Other metrics have a series for each value from the start.
OPEN_IN_ONE_METRIC = {("flotilla_kafka_api_seconds", "api"), ("flotilla_group_info", "type")}


@dataclass
class Metric:
    name: str
    type: str
    help: str
    programs: set[str] = field(default_factory=set)
    labels: dict[str, set[str]] = field(default_factory=dict)

    def names(self) -> Iterator[Name]:
        texts = [f"{self.type} of a {program}" for program in self.programs]
        texts += [f"label {label}={value}" for label, values in self.labels.items() for value in values or {"*"}]
        return (Name("metrics", self.name, text) for text in texts)


def collect(metrics: dict[str, Metric], program: str, scraped: str) -> None:
    # The parser normalizes the names of counters, so they are taken from the text.
    names = re.findall(r"^# TYPE (\S+)", scraped, re.MULTILINE)
    for name, family in zip(names, text_string_to_metric_families(scraped), strict=True):
        metric = metrics.setdefault(name, Metric(name, family.type, family.documentation))
        metric.programs.add(program)
        for sample in family.samples:
            for label, value in sample.labels.items():
                is_open = label in OPEN_LABELS or (name, label) in OPEN_IN_ONE_METRIC
                metric.labels.setdefault(label, set()).update(() if is_open else [value])
