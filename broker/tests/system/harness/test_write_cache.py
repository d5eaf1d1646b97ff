"""Tests of the write cache."""

import random
import tempfile
import unittest

from soak.write_cache import PAGE, SECTOR, Cache


class WriteCache(unittest.TestCase):
    def setUp(self) -> None:
        self.image = self.enterContext(tempfile.TemporaryFile())
        self.image.truncate(4 * PAGE)

    def test_a_read_sees_the_newest_cached_writes(self) -> None:
        cache = Cache(self.image.fileno())
        cache.writes += [(0, b"aaaa"), (2, b"bb"), (5, b"cc")]
        self.assertEqual(cache.read(1, 5), b"abb\0c")

    def test_a_cut_keeps_what_was_flushed_and_drops_or_tears_the_rest(self) -> None:
        survivors = set()
        for seed in range(50):
            cache = Cache(self.image.fileno())
            cache.writes.append((0, b"f" * 4 * PAGE))
            cache.flush()
            cache.writes.append((PAGE, b"u" * 2 * PAGE))
            cache.lose_power(random.Random(seed))
            left = cache.read(0, 4 * PAGE)
            self.assertEqual(left[:PAGE] + left[3 * PAGE :], b"f" * 2 * PAGE)
            survivors.add(left.count(b"u"))
        self.assertLessEqual({0, PAGE, 2 * PAGE}, survivors)
        self.assertTrue(any(count % PAGE for count in survivors) and not any(count % SECTOR for count in survivors))
