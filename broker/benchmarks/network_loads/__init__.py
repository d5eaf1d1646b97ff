"""The loads that bench_network.py sends over limited links."""
