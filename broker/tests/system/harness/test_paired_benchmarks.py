"""Tests of the statistics of the comparisons."""

import random
import unittest

from paired.against import paired_ratio
from paired.loads import Sample
from paired.warmup import is_warm


def samples(*costs: float, compiler_us: float = 0) -> list[Sample]:
    return [Sample(1, cost, compiler_us, 0, []) for cost in costs]


class PairedBenchmarks(unittest.TestCase):
    def test_a_level_cost_is_warm_despite_an_outlier(self) -> None:
        self.assertTrue(is_warm(samples(30, 20, 10, 25, 10, 10, 11, 10)))

    def test_a_falling_cost_is_not_warm_despite_an_outlier(self) -> None:
        self.assertFalse(is_warm(samples(20, 19, 18, 17, 16, 40)))
        self.assertFalse(is_warm(samples(*(0.995**second for second in range(60)))))

    def test_a_plateau_is_not_warm_while_java_compiles(self) -> None:
        self.assertFalse(is_warm(samples(*[10] * 9, compiler_us=3)))

    def test_five_percent_show_through_drift_and_outliers(self) -> None:
        rng = random.Random(1)
        pairs = [(1.05 * drift * rng.uniform(0.9, 1.1), drift) for drift in range(50, 100)] + [(900, 60), (800, 70)]
        ratio, low, high = paired_ratio(pairs)
        self.assertAlmostEqual(ratio, 1.05, delta=0.02)
        self.assertTrue(1 < low < 1.05 < high < 1.1, (low, high))
