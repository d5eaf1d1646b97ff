"""A cluster under load, through a random mix of faults. docs/testing.md describes it."""
