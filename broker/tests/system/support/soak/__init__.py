"""A cluster under load, through a random mix of faults. docs/internals/testing.md describes it."""
