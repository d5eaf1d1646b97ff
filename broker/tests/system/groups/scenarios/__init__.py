"""Real clients in consumer groups of KIP-848 and in share groups."""
