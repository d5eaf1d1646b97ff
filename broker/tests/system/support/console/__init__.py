"""Drives the console in a browser, for tests and benchmarks."""
