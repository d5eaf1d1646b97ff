"""Durability, damaged and full disks, retention and compaction."""
