"""A restore and a forced promotion contain each transaction wholly or not at all."""
