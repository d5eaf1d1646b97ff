"""The SQS tests of other projects, run against a node."""
