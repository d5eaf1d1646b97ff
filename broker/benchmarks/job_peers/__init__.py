"""The servers and the clients that bench_jobs.py measures."""
