"""Waits for a condition with a deadline, never for a fixed time."""

import time


class TimedOut(Exception):
    """The condition was not true before the deadline."""


def until(what, condition, within, every=0.05, ignoring=()):
    """Calls `condition` until it returns a true value, and returns that value.

    `within` and `every` are seconds. Exceptions of the types in `ignoring` count as "not yet". `TimedOut` contains
    the last one.
    """
    deadline = time.monotonic() + within
    last = None
    while True:
        try:
            found = condition()
            if found:
                return found
            last = found
        except ignoring as error:
            last = error
        if time.monotonic() >= deadline:
            raise TimedOut(f"not within {within:g} s: {what} (last: {str(last)[:300]!r})")
        time.sleep(every)
