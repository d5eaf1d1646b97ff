"""The programs whose interface is recorded, and how the commands of `broker` and `manager` map to `flotilla`."""

import os
from subprocess import CompletedProcess

from stage import binary, run

PROGRAMS = ("flotilla", "broker", "manager", "atm", "sim")
# The first entry that a command begins with applies. Those without a counterpart have flags of their own.
COUNTERPARTS = {
    "broker serve": None,
    "broker": "flotilla",
    "manager serve": None,
    "manager certs": "flotilla certs",
    "manager completions": "flotilla completions",
    "manager man": "flotilla man",
    "manager": "flotilla cluster",
}


def counterpart(command: str) -> str | None:
    """The command of `flotilla` that runs the same code as this one of `broker` or `manager`."""
    start = next((start for start in COUNTERPARTS if f"{command} ".startswith(f"{start} ")), None)
    if start is None or command in PROGRAMS or (target := COUNTERPARTS[start]) is None:
        return None
    return target + command.removeprefix(start)


def call(program: str, *arguments: object) -> CompletedProcess[str]:
    """Runs a program without the developer's profile and variables, which would change its defaults."""
    unset = {name: "" for name in os.environ if name.startswith("FLOTILLA_")}
    return run([binary(program), *arguments], env={**unset, "XDG_CONFIG_HOME": "/nonexistent", "NO_COLOR": "1"})
