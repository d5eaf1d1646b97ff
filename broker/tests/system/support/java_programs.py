"""The sources of the programs for Kafka Streams and Spring Kafka, and the seconds that a step may take."""

from stage import repository

SOURCES = repository() / "broker/tests/system/support/clients/java"
WITHIN = 180
