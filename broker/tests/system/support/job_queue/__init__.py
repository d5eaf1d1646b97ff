"""A job queue over HTTP, for tests and benchmarks."""
