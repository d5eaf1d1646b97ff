"""Tables, lists and inline code in Markdown."""

import re
from collections.abc import Iterable, Sequence


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = ["| " + " | ".join(cell.replace("|", r"\|") for cell in row) + " |" for row in (header, *rows)]
    return "\n".join([lines[0], "|---" * len(header) + "|", *lines[1:]])


def bullets(items: Iterable[str]) -> str:
    return "\n".join(f"- {item}" for item in items)


def code(*words: str) -> str:
    return ", ".join(f"`{word}`" for word in words if word)


def prose(text: str) -> str:
    """Plain text on one line, with its flags as code, and with Markdown's special characters escaped outside code."""

    def convert(found: re.Match[str]) -> str:
        return found["code"] or (code(found["flag"]) if found["flag"] else "\\" + found[0])

    return re.sub(r"(?P<code>`[^`]*`)|(?P<flag>--\w[\w-]*)|[*<\[]", convert, " ".join(text.split()))
