"""Cluster links: moves from Apache Kafka, and standby clusters."""
