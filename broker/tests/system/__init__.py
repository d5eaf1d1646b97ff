"""The end-to-end tests: real processes, disks and Kafka clients.

docs/internals/testing.md shows how to run and add a test.
"""
