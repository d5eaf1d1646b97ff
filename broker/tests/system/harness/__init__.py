"""Starts nodes for the tests. The tests in this folder check the harness, and need none of Flotilla's programs."""
