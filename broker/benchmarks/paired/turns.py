"""Lets the same load on several sides take turns."""

from collections.abc import Sequence
from statistics import median

from . import loads, side


def take(each: Sequence[loads.Load], seconds: float, rounds: int) -> list[list[loads.Sample]]:
    """Returns the samples of each load."""
    samples: dict[loads.Load, list[loads.Sample]] = {load: [] for load in each}
    for number in range(rounds):
        for load in each[::-1] if number % 2 else each:
            load.prepare()
            side.settle([load.side for load in each])
            samples[load].append(load.sample(seconds))
            load.release()
    return list(samples.values())


def median_rates(samples: list[list[loads.Sample]]) -> list[float]:
    return [median(sample.rate for sample in taken) for taken in samples]
