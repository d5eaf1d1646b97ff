"""The loads of the benchmark."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Load:
    """`clients` senders fill each queue, and then as many workers drain it. `jobs` is the total of all queues."""

    clients: int
    jobs: int
    batch: int = 1
    job_bytes: int = 100
    # With keys, the queue is ordered.
    keys: int = 0
    with_ids: bool = False
    queues: int = 1

    @property
    def suits_peers(self) -> bool:
        return not self.keys and not self.with_ids and self.queues == 1

    def jobs_per_queue(self, scale: float) -> int:
        """At least one request for each client."""
        return max(self.clients * self.batch, round(self.jobs * scale / self.queues))


LOADS = {
    "single": Load(clients=1, jobs=2_000),
    "many": Load(clients=50, jobs=20_000),
    "tens": Load(clients=8, jobs=50_000, batch=10),
    "hundreds": Load(clients=8, jobs=200_000, batch=100),
    "large": Load(clients=50, jobs=5_000, job_bytes=10_000),
    "ordered": Load(clients=50, jobs=10_000, keys=1_000),
    "ids": Load(clients=50, jobs=10_000, with_ids=True),
    "queues": Load(clients=1, jobs=10_000, queues=100),
}
