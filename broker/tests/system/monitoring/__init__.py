"""The status, the metrics and the alerts."""
