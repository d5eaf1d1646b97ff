"""Compares a cluster whose disk has the latency of a network volume with one on the local disk."""

from pathlib import Path
from statistics import median

import flow
from stage import Stage, run

from . import loads, side, traffic

# Partitions, and records in a batch.
SHAPES = ((16, 512), (16, 256), (100, 64))


class TwoInEach(loads.Produce):
    """Two batches are in flight in each partition."""

    def _run(self, seconds: float) -> flow.Load:
        senders = [(address, [partition]) for address, led in self.topic.leaders.items() for partition in led]
        done = traffic.closed_loop(self.topic, self.batch, 2 * senders, seconds)
        self._written_bytes += done.records / self.batch.records * len(self.batch.bytes)
        return done


def measure(seconds: float, rounds: int) -> str:
    lines = ["| partitions | batch | local disk: records/s | slow disk | ratio | its CPU for a record |"]
    lines.append("|---|---|---|---|---|---|")
    with Stage("bench") as local, Stage("bench-slow") as slow:
        library = slow.dir / "slow_disk.so"
        run(["cc", "-O2", "-shared", "-fPIC", "-o", library, Path(__file__).with_suffix(".c"), "-ldl"], check=True)
        sides = [side.flotilla("local", local), side.flotilla("slow", slow, env={"LD_PRELOAD": str(library)})]
        for partitions, records in SHAPES:
            both = [TwoInEach(one, partitions, loads.batch(records)) for one in sides]
            samples: dict[loads.Load, list[loads.Sample]] = {load: [] for load in both}
            for number in range(rounds):
                for load in both[::-1] if number % 2 else both:
                    load.prepare()
                    side.settle(sides)
                    samples[load].append(load.sample(seconds))
                    load.release()
            fast, slowed = (median(sample.rate for sample in samples[load]) for load in both)
            cpu = median(sample.server_us for sample in samples[both[1]])
            figures = f"{fast:,.0f} | {slowed:,.0f} | {slowed / fast:.2f} | {cpu:.1f} µs"
            lines.append(f"| {partitions} | {records} KiB | {figures} |")
        peak = max(one.peak_memory_bytes() for one in sides)
    return "\n".join([*lines, "", f"The most memory of a server: {peak / 1e6:.0f} MB"])
