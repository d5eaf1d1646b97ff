"""Compares a cluster whose disk has the latency of a network volume with one on the local disk."""

import multiprocessing
import time
from collections import deque
from contextlib import ExitStack, closing
from pathlib import Path
from statistics import median, quantiles

import flow
import wire
from stage import Stage, run

from . import floor, loads, side, traffic, turns

# Partitions, and records in a batch.
SHAPES = ((16, 512), (16, 256), (100, 64))
SYNC_MS = 2


class TwoInEach(loads.Produce):
    """Two batches are in flight in each partition."""

    def senders(self) -> list[traffic.Sender]:
        return 2 * [(address, [partition]) for address, led in self.topic.leaders.items() for partition in led]

    def single_records_beside(self, rate: float, singly: loads.ProduceSingly, seconds: float) -> list[float]:
        """The latencies of `singly` while another process sends this load at `rate` records a second."""
        self.prepare()
        side.settle([self.side])
        sender = multiprocessing.get_context("fork").Process(target=self._send_at, args=(rate, seconds))
        sender.start()
        latencies = singly.sample(seconds).latencies
        sender.join()
        assert sender.exitcode == 0, "the load beside the single records has failed"
        self.release()
        return latencies

    def _send_at(self, rate: float, seconds: float) -> None:
        with ExitStack() as stack:
            ring = deque()
            for address, partitions in self.senders():
                connection = stack.enter_context(closing(traffic.Connection(address, self.topic.name)))
                ring.append((connection, wire.produce_request(self.topic.name, {partitions[0]: self.batch.bytes})))
            batches, begin = int(rate * seconds / self.batch.records), time.monotonic()
            for sent in range(batches + len(ring)):
                (connection, request), _ = ring[0], ring.rotate(-1)
                if sent >= len(ring):
                    connection.check_produced(connection.answer(), 1)
                if sent < batches:
                    time.sleep(max(0, begin + sent * self.batch.records / rate - time.monotonic()))
                    connection.socket.sendall(request)
            assert time.monotonic() - begin < 1.2 * seconds, "the cluster does not take that rate"

    def _run(self, seconds: float) -> flow.Load:
        done = traffic.closed_loop(self.topic, self.batch, self.senders(), seconds)
        self._written_bytes += done.records / self.batch.records * len(self.batch.bytes)
        return done


def wrapper(directory: Path, sync_ms: int = SYNC_MS) -> list[str]:
    """The start of a command line that runs a program with the slow disk."""
    program = directory / "slow_disk"
    run(["cc", "-O2", "-o", program, Path(__file__).with_suffix(".c")], check=True)
    return [str(program), str(sync_ms)]


def measure(seconds: float, rounds: int) -> str:
    lines = ["| partitions | batch | local disk: records/s | slow disk | ratio | its CPU for a record |"]
    lines[0] += " single records beside half of it: p99 | times their p50 alone |"
    lines.append("|---|---|---|---|---|---|---|---|")
    with Stage("bench") as local, Stage("bench-slow") as slow:
        slowing = wrapper(slow.dir)
        sides = [side.flotilla("local", local), side.flotilla("slow", slow, wrapper=slowing)]
        singly = loads.ProduceSingly(sides[1])
        alone = median(median(singly.sample(seconds / rounds).latencies) for _ in range(rounds)) * 1e3

        def p50(_servers: side.Servers, topic: flow.Topic) -> dict[str, float]:
            return {loads.P50: median(singly.run_floor(topic, seconds / 2).latencies) * 1e3}

        least = floor.least(p50, slowing)[loads.P50]
        for partitions, records in SHAPES:
            both = [TwoInEach(one, partitions, loads.batch(records)) for one in sides]
            samples = turns.take(both, seconds, rounds)
            fast, slowed = turns.median_rates(samples)
            cpu = median(sample.server_us for sample in samples[1])
            beside = [both[1].single_records_beside(slowed / 2, singly, seconds) for _ in range(rounds)]
            p99 = median(quantiles(latencies, n=100, method="inclusive")[-1] for latencies in beside) * 1e3
            figures = f"{fast:,.0f} | {slowed:,.0f} | {slowed / fast:.2f} | {cpu:.1f} µs"
            lines.append(f"| {partitions} | {records} KiB | {figures} | {p99:.1f} ms | {p99 / alone:.1f} |")
        peak = max(one.peak_memory_bytes() for one in sides)
    lines += ["", f"One record at a time on the slow disk, p50: {alone:.2f} ms; the floor: {least:.2f} ms"]
    return "\n".join([*lines, "", f"The most memory of a server: {peak / 1e6:.0f} MB"])
