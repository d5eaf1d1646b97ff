"""Compares the output that a page of the manual shows with what a command has printed.

A page shows the real output of one run. The comparison ignores the widths of columns and the values in `VARYING`.
"""

import re

# Each pattern matches only the value that varies, so the text around the value must be equal.
VARYING = {
    "time": r"\d{4}-\d\d-\d\dT[\d:.]+Z|\b\d{13}\b",
    "epoch in a receipt": r"(?<=\.)\d+(?=\.[0-9a-f]{32}\b)",
    "id": r"\b(?:[0-9a-f]{32}|[0-9a-f]{8})\b",
    "duration": r"\b\d+(?:\.\d+)? s\b",
    "age in a table": r"(?<=\d )\d+ seconds?\b",
    "size": r"\b\d+(?:\.\d+)? k?B\b",
    "rate": r"\b[1-9]\d*(?= (?:acknowledged|read)$)",
    "leader": r"\b\d+(?= leads\))",
    "leads and disk": r"\b\d+ (?:\d+%|-)(?= yes$)",
    "log index": r"(?<=^ok )\d+$",
}
# The ATMs number the failing lines only if they read from a pipe. Only a development build prints the note.
NOT_SHOWN = re.compile(r"Line \d+ was refused\.|Note: this program is not fully optimised.*")


def matches(shown: str, printed: str) -> bool:
    return _normalised(shown) == _normalised(printed)


def includes(shown: str, printed: str) -> bool:
    """Whether the output has the page's words and numbers in their order. The output may have others in between."""
    words = re.compile(r"[\w-]+")
    rest = iter(words.findall("\n".join(_normalised(printed))))
    return all(word in rest for word in words.findall("\n".join(_normalised(shown))))


def begins_with(printed: str, shown: str) -> bool:
    """A server keeps printing, so a page shows only the first lines of a server's output."""
    lines = _normalised(shown)
    return _normalised(printed)[: len(lines)] == lines


def _normalised(output: str) -> list[str]:
    lines = [" ".join(line.split()) for line in output.splitlines() if not NOT_SHOWN.fullmatch(line)]
    text = "\n".join(lines).strip("\n")

    for name, pattern in VARYING.items():
        text = re.sub(pattern, f"<{name}>", text, flags=re.MULTILINE)
    return text.splitlines()
