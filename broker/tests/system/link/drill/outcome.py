"""What a subcommand of `flotilla link` has said."""

import json
from dataclasses import dataclass
from typing import Any

from linked import Link


@dataclass(frozen=True)
class Outcome:
    code: int
    said: dict[str, Any]
    errors: str

    @classmethod
    def of(cls, link: Link, *words: str) -> "Outcome":
        done = link.command(*words, "--json")
        return cls(done.returncode, json.loads(done.stdout or "{}"), done.stderr)

    @property
    def objections(self) -> list[dict[str, Any]]:
        """The differences that the operator has not accepted."""
        return [difference for difference in self.said.get("differences", []) if not difference["accepted"]]

    def warns_of(self, subject: str) -> bool:
        return any(f"'{subject}'" in warning for warning in self.said.get("warnings", []))

    def objects_to(self, subject: str) -> bool:
        return any(difference["name"].split("/")[0] == subject for difference in self.objections)

    def __str__(self) -> str:
        texts = [f"{it['accept']} ({it['text']})" for it in self.objections] + self.said.get("warnings", [])
        return f"exit code {self.code}: {'; '.join(texts) or ' '.join(self.errors.split()) or 'no warning'}"[:1_500]
