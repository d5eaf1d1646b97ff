"""Tests of backups after something has gone wrong: the drill, its checker, and one case for each known mistake."""
