"""What a broker reads when it starts after a clean stop."""

import time

import flow
from paired import loads, side
from until import until

from .clusters import Clusters, broker, journal_bytes
from .comparison import Comparison, Figures
from .sweep import Shape, Sweep, Sweeping

RECORDS_PER_BATCH = 128
# So many batches make 4 MB.
BATCHES = 30
# Before each stop, each partition gets more than the 256 KiB from which a stopping broker takes a snapshot.
BATCHES_PER_ROUND = 3


class Restarted(Sweeping):
    def __init__(self, one: side.Side, partitions: int) -> None:
        super().__init__(one, partitions, loads.batch(RECORDS_PER_BATCH), Shape(16), on_one_broker=True)
        self._stored_bytes = 0

    def send_laps(self, laps: int) -> int:
        sent = super().send_laps(laps)
        self._stored_bytes += sent
        return sent

    def restart(self) -> Figures:
        self.send_laps(BATCHES_PER_ROUND)
        process = broker(self.side)

        begin = time.monotonic()
        if status := process.terminate(side.WITHIN):
            raise RuntimeError(f"the broker ended with status {status} after SIGTERM")
        stopped = time.monotonic()
        journal = journal_bytes(self.side)

        process.start()
        until("each partition accepts a record", self._send_records, side.WITHIN, ignoring=(flow.Refused, OSError))
        started = time.monotonic()

        read = side.read_bytes(process)
        return {
            "MB read at the start": read / 1e6,
            "MB stored": self._stored_bytes / 1e6,
            "bytes read per byte stored": read / self._stored_bytes,
            "MB in both files of the journal": journal / 1e6,
            "seconds for the stop": stopped - begin,
            "seconds for the start": started - stopped,
        }

    def _send_records(self) -> bool:
        sweep = Sweep(self.topic, loads.batch(1), Shape(self.partitions), laps=1)
        sweep.run()
        return sweep.acknowledged == self.partitions


def measure(clusters: Clusters, comparison: Comparison) -> None:
    """the bytes that a broker reads after a clean stop, with 1,000 partitions of 4 MB"""
    partitions = clusters.options.scaled(1000)
    # The partitions reach their size in the middle round. Creating the topic writes one batch.
    laps = max(1, BATCHES - BATCHES_PER_ROUND * (comparison.rounds // 2 + 1) - 1)
    comparison.notes.append(
        "One broker leads all partitions. A start lasts until each partition has accepted a record, and its reads"
        " include those from the page cache. Each round appends 0.4 MB to each partition before the stop."
    )

    with clusters.both() as sides:
        each = [Restarted(one, partitions) for one in sides]
        for load in each:
            load.send_laps(laps)
        comparison.take_turns(f"{partitions:,} partitions", each, Restarted.restart)
