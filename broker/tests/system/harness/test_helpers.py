"""Collects the tests of support/selftest.py."""

from selftest import *  # noqa: F403
