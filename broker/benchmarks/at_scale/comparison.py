"""Lets several sides take turns, and makes a table of their medians."""

from collections.abc import Callable, Sequence
from statistics import median
from typing import Protocol, TypeVar

from beside_kafka import spread
from paired import side

Figures = dict[str, float]


class Load(Protocol):
    side: side.Side

    def prepare(self) -> None: ...


AnyLoad = TypeVar("AnyLoad", bound=Load)


class Comparison:
    def __init__(self, rounds: int) -> None:
        self.rounds = rounds
        self.notes: list[str] = []
        self.has_failed = False
        self._columns: list[str] = []
        # The values of all rounds, by row and column.
        self._values: dict[str, dict[str, list[float]]] = {}

    def take_turns(self, title: str, each: Sequence[AnyLoad], run: Callable[[AnyLoad], Figures]) -> None:
        """Runs each side's load once in each round. The order is reversed from one round to the next."""
        sides = [load.side for load in each]
        self._columns += [one.name for one in sides if one.name not in self._columns]

        for number in range(1, self.rounds + 1):
            for load in each if number % 2 else each[::-1]:
                try:
                    load.prepare()
                    side.settle(sides)
                    self._record(title, load.side.name, run(load))
                except Exception as error:  # The other rounds still count.
                    self.fail(f"round {number}, {load.side.name}, {title}: {error!r}")
                    print("<!--", self.notes[-1], *load.side.stage.logs(), "-->", sep="\n", flush=True)

    def fail(self, why: str) -> None:
        self.has_failed = True
        self.notes.append(f"FAILED: {why}")

    def median(self, row: str, column: str) -> float | None:
        values = self._values.get(row, {}).get(column)
        return median(values) if values else None

    def __str__(self) -> str:
        return "\n\n".join([self._table(), *self.notes] if self._values else self.notes)

    def _record(self, title: str, column: str, figures: Figures) -> None:
        shown = "; ".join(f"{what}: {value:,.2f}" for what, value in figures.items())
        print(f"<!-- {column}, {title}: {shown} -->", flush=True)

        for what, value in figures.items():
            self._values.setdefault(f"{title}: {what}", {}).setdefault(column, []).append(value)

    def _table(self) -> str:
        """Each ratio is the median of the first column, divided by that of the column before the ratio."""
        first, *others = self._columns
        head = ["", first]
        for column in others:
            head += [column, "ratio"]

        lines = [f"| {' | '.join(head)} |", "|" + "---|" * len(head)]
        for row in self._values:
            cells = [row, self._cell(row, first)]
            for column in others:
                cells += [self._cell(row, column), self._ratio(row, first, column)]
            lines.append(f"| {' | '.join(cells)} |")
        return "\n".join(lines)

    def _cell(self, row: str, column: str) -> str:
        values = self._values[row].get(column)
        return spread(values) if values else ""

    def _ratio(self, row: str, first: str, other: str) -> str:
        ours = self.median(row, first)
        theirs = self.median(row, other)
        return f"{ours / theirs:.2f}" if ours is not None and theirs else ""
