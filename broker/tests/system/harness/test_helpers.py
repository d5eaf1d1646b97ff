"""Collects the tests of .ci/e2e.d/selftest.py."""

from selftest import *  # noqa: F403
