"""Consumer groups and share groups."""
