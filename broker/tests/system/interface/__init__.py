"""Records the names that other programs rely on. See README.md."""
