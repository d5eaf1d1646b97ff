"""The results of the tests: checks that passed or failed, and figures.

A figure is a time with a target. It is always printed, but fails only at ten times the target, so that a slow machine
does not fail the tests.
"""

import time

TOLERANCE = 10


class Failed(Exception):
    """A check failed, and the point cannot continue."""


class Report:
    def __init__(self):
        self.passed = 0
        self.failed = 0
        self.figures = []
        self.failures = []
        self.skips: list[str] = []
        self.point = ""
        self.begin = time.monotonic()

    def say(self, text):
        print(f"{time.monotonic() - self.begin:8.2f}  {text}", flush=True)

    def check(self, law, holds, detail=""):
        """Counts one check. Returns whether it passed."""
        if holds:
            self.passed += 1
            self.say(f"ok    {self.point}: {law}{f'  ({detail})' if detail else ''}")
        else:
            self.failed += 1
            self.failures.append(f"{self.point}: {law}{f': {detail}' if detail else ''}")
            self.say(f"FAIL  {self.point}: {law}\n          {detail}")
        return bool(holds)

    def require(self, law, holds, detail=""):
        """Like `check`, but ends the point if it fails."""
        if not self.check(law, holds, detail):
            raise Failed(law)

    def check_none(self, law, problems, shown=12):
        """Counts one check, which passes if the list of problems is empty."""
        more = f"\n          and {len(problems) - shown} more" if len(problems) > shown else ""
        return self.check(law, not problems, "\n          ".join(problems[:shown]) + more)

    def figure(self, name, seconds, promised, listed=True):
        """Counts one check of a time in seconds, which fails at ten times its target. The summary lists it."""
        if listed:
            self.figures.append((self.point, name, seconds, promised))
        in_time = seconds < TOLERANCE * promised
        return self.check(
            f"{name}: {seconds:.3f} s",
            in_time,
            f"target {promised:g} s, fails at {TOLERANCE * promised:g} s",
        )

    def skip(self, why):
        """Prints why this machine cannot run the point. Counts nothing."""
        self.skips.append(why)
        self.figures.append((self.point, "skipped", why, None))
        self.say(f"SKIP  {self.point}: {why}")

    def note(self, name, text):
        """Prints a measurement without a target."""
        self.figures.append((self.point, name, text, None))
        self.say(f"      {self.point}: {name}: {text}")

    def summary(self):
        """Prints all figures and failures. The last line is "N passed, M failed"."""
        print("\nfigures")
        for point, name, value, promised in self.figures:
            value = value if promised is None else f"{value:.3f} s (target {promised:g} s)"
            print(f"  {point}: {name}: {value}")
        if self.failures:
            print("\nfailed")
            for failure in self.failures:
                print(f"  {failure}")
        print(f"{self.passed} passed, {self.failed} failed", flush=True)
