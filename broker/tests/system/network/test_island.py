"""The network of a test with an island does not disturb the tests beside it."""

import os
from pathlib import Path

import pytest

import island


@pytest.mark.needs("root", "ip")
def test_the_cables_of_an_island_are_invisible_to_other_tests():
    with island.Island(1) as cut:
        ours = Path("/proc/thread-self/net/dev").read_text()
        theirs = Path(f"/proc/{os.getppid()}/net/dev").read_text()

    for cable in (cut.peers, cut.clients):
        assert f"{cable.name}:" in ours
        assert f"{cable.name}:" not in theirs
