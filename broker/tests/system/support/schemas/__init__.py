"""A schema registry and real serializers, for tests and benchmarks."""
