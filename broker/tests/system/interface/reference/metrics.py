"""The page of metrics."""

from collections.abc import Iterator

from ..metrics import Metric
from .markdown import code, prose, table

INTRODUCTION = """\
# Metrics

Each broker and each manager serves `GET /metrics` on its HTTP port, in Prometheus's text format. Only the leading
manager reports the `flotilla_cluster_` metrics, so a sum over all nodes is correct. While no manager leads, these
metrics are absent. A process that runs a broker and a manager reports the same `process_` metrics on both ports.

A scrape needs no login, except for the series of a topic or a group. To get these series, scrape an IP address or an
[accepted host name](../operate/security.md#host-names). If authentication is required, also log in as a user that may
`describe` the topic or the group. `flotilla_named_series_hidden` is 1 if the series are hidden because the host name is
not accepted or the login is missing.

There are no series per partition, and each broker limits the number of its series:

| series | limit per broker | beyond the limit |
|---|---|---|
| bytes and records of a topic | the first 1,000 topics with traffic. Deleted topics do not count | summed up as `topic="(other)"` |
| `flotilla_topic_log_bytes` | the 1,000 largest topics | summed up as `topic="(other)"` |
| `flotilla_consumer_group_lag` | the 100,000 pairs of group and topic with the largest lags | omitted, and counted in `flotilla_groups_omitted`. `flotilla group list` still shows the groups |
| `flotilla_consumer_group_members` | the groups that have a lag series | omitted, and counted in `flotilla_groups_omitted` |
| `flotilla_share_group_*` | the 20,000 pairs of share group and topic with the largest lags | omitted, and counted in `flotilla_groups_omitted`. `flotilla group describe` still shows the counts |"""  # noqa: E501
SECTIONS = {"All nodes": {"broker", "manager"}, "Brokers": {"broker"}, "Managers": {"manager"}}
MAX_VALUES_SHOWN = 12


def page(metrics: dict[str, Metric]) -> Iterator[str]:
    yield INTRODUCTION
    for title, programs in SECTIONS.items():
        chosen = [metric for _, metric in sorted(metrics.items()) if metric.programs == programs]
        rows = [(_series(metric), metric.type, _meaning(metric)) for metric in chosen]
        yield f"## {title}"
        yield table(("metric and labels", "type", "meaning"), rows)


def _series(metric: Metric) -> str:
    labels = ",".join(sorted(metric.labels.keys() - {"le"}))
    return code(f"{metric.name}{{{labels}}}" if labels else metric.name)


def _meaning(metric: Metric) -> str:
    return prose(metric.help) + "".join(
        f" Values of `{label}`: {code(*sorted(values))}."
        for label, values in sorted(metric.labels.items())
        if label != "le" and 0 < len(values) <= MAX_VALUES_SHOWN
    )
