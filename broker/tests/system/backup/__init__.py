"""Backups, restores and tiered storage."""
