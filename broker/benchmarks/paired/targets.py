"""The rows of a table that compares figures with their targets."""

import statistics
from collections.abc import Sequence
from dataclasses import dataclass

from beside_kafka import spread

HEAD = ["| | figure | beside | its figure | ratio | target | met |", "|---|---|---|---|---|---|---|"]


@dataclass(frozen=True)
class Row:
    """A row with an empty `target` only reports its figures."""

    what: str
    figures: Sequence[float]
    target: str
    is_met: bool
    beside: str = ""
    other_figures: Sequence[float] = ()

    def __str__(self) -> str:
        other = ["", ""]
        if self.other_figures:
            other = [spread(self.other_figures), f"{ratio(self.figures, self.other_figures):.2f}"]

        verdict = "yes" if self.is_met else "NO"
        cells = [self.what, spread(self.figures), self.beside, *other, self.target, verdict if self.target else ""]
        return f"| {' | '.join(cells)} |"


def ratio(ours: Sequence[float], theirs: Sequence[float]) -> float:
    return statistics.median(ours) / statistics.median(theirs)
