"""The settings of the guide, so that the tests run exactly what a reader copies."""

from collections.abc import Mapping

import pages

PAGE = "docs/job-frameworks.md"
LOCAL_BROKER = "localhost:8001"


def block(heading: str, language: str) -> str:
    """The only block of this language in a section."""
    section = pages.read(PAGE).split(f"\n## {heading}\n")[1].split("\n## ")[0]
    [code] = [code for found, code in pages.blocks(section) if found == language]
    return code


def replaced(text: str, replacements: Mapping[str, str]) -> str:
    """Fails if a part is missing, because a client would then use an address that is not the test's."""
    for old, new in replacements.items():
        assert old in text, f"{PAGE} lacks {old!r} in:\n{text}"
        text = text.replace(old, new)
    return text


def settings(heading: str, language: str, address: str) -> str:
    """A section's block, with `address` in place of the local broker."""
    return replaced(block(heading, language), {LOCAL_BROKER: address})
