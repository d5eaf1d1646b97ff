"""Checks that the soak test tells a leak from a cache."""

import pytest

from soak.usage import is_flat

MINUTES = range(80)


@pytest.mark.parametrize("base", [25, 250])
def test_a_leak_of_300_mib_a_day_fails_in_a_process_of_any_size(base):
    assert not is_flat([base + minute * 300 / (24 * 60) for minute in MINUTES], "MiB")


def test_a_cache_that_drains_empty_and_that_fills_again_is_flat():
    drained = {30, 31, 38, 39, 45, 46}

    assert is_flat([17 if minute in drained else 25 for minute in MINUTES], "MiB")
