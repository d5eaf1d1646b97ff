"""Benchmarks in which two clusters take turns under the same loads."""
