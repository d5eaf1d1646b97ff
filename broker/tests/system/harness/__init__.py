"""Tests of the harness and the checkers. These tests need none of Flotilla's programs."""
