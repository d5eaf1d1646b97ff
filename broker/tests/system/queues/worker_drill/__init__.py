"""The further queues of the worker drill, and the checks of their evidence."""
