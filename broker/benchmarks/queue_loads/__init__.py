"""The workers, the loads and the peers that bench_queue.py, bench_scheduled.py and bench_sqs.py measure."""
