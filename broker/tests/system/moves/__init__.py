"""Moves of replicas and leaders: their progress, their control, and what the status says meanwhile."""
