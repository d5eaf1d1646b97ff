"""The Markdown files of the repository, and their blocks of code."""

import re
import subprocess
import textwrap
from pathlib import Path

from stage import repository

BLOCK = re.compile(r"^ *```(?P<language>[\w,]*)\n(?P<code>.*?)^ *```$", re.MULTILINE | re.DOTALL)


def files(*patterns):
    """The files that git tracks or does not ignore, relative to the repository."""
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", *patterns]
    names = subprocess.check_output(listing, cwd=repository(), text=True).split("\0")
    return sorted(Path(name) for name in names if (repository() / name).is_file())


def read(path):
    return (repository() / path).read_text(encoding="utf-8")


def blocks(page):
    """The language and the code of each block."""
    return [(language, textwrap.dedent(code)) for language, code in BLOCK.findall(page)]


def spans(page):
    """The code within sentences."""
    return [" ".join(span.split()) for span in re.findall(r"`([^`]+)`", BLOCK.sub("", page))]


def relink(page, change):
    """Replaces the target of each link outside code by `change(target)`."""
    link = re.compile(rf"{BLOCK.pattern}|`[^`]+`|(?<=\]\()(?P<target>[^)\s]+)(?=\))", BLOCK.flags)
    return link.sub(lambda found: change(found["target"]) if found["target"] else found[0], page)
