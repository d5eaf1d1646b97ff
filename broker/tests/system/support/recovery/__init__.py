"""Clusters with a bucket, for the tests of backups, links and upgrades."""
