"""The workers and the checker of the drill of an ordered queue."""
