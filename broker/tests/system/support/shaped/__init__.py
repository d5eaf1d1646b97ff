"""Real TCP over links with a limited rate and a delay, for tests and benchmarks."""
