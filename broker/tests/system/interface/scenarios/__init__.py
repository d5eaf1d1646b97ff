"""Calls of every command and route, in states that fill their optional keys and lists."""
