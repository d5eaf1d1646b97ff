"""The page of metrics."""

from collections.abc import Iterator

from ..metrics import Metric
from .markdown import code, prose, table

INTRODUCTION = """\
# Metrics

Managers, and brokers that run with `--http`, serve `GET /metrics` in Prometheus's text format, without authentication.
No label names a topic or a partition. Only the leading manager reports the `flotilla_cluster_` metrics, so a sum over
all nodes is correct, and they are absent while no manager leads."""
SECTIONS = {"All nodes": {"broker", "manager"}, "Brokers": {"broker"}, "Managers": {"manager"}}
MAX_VALUES_SHOWN = 12


def page(metrics: dict[str, Metric]) -> Iterator[str]:
    yield INTRODUCTION
    for title, programs in SECTIONS.items():
        chosen = [metric for _, metric in sorted(metrics.items()) if metric.programs == programs]
        rows = [(code(metric.name), metric.type, _labels(metric), prose(metric.help)) for metric in chosen]
        yield f"## {title}"
        yield table(("metric", "type", "labels", "meaning"), rows)


def _labels(metric: Metric) -> str:
    return ", ".join(
        code(label) + (f" ({', '.join(sorted(values))})" if 0 < len(values) <= MAX_VALUES_SHOWN else "")
        for label, values in sorted(metric.labels.items())
        if label != "le"
    )
