"""The workers, the loads and the peer RabbitMQ that bench_queue.py and bench_scheduled.py measure."""
