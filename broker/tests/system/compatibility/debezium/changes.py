"""Changes the rows of the page's table all the time, and lists the records that Debezium must publish for them."""

import itertools
import json
import threading
from collections.abc import Iterator
from typing import NamedTuple

from committed import WITHIN

from .postgres import Postgres

FIRST_ID = 100
ROWS_PER_TRANSACTION = 10
TICK = 0.05


class Change(NamedTuple):
    """`before` and `after` are the customer's name."""

    operation: str
    id: int
    before: str | None = None
    after: str | None = None


def decoded(key: str, value: str) -> Change:
    """The change that a record of Debezium describes."""
    row = json.loads(key)["id"]
    if not value:
        return Change("tombstone", row)

    event = json.loads(value)
    before = event["before"] and event["before"]["name"]
    after = event["after"] and event["after"]["name"]
    return Change(event["op"], row, before, after)


class Writer(threading.Thread):
    """Commits one transaction after another within a `with` block. `changes` lists what PostgreSQL has committed."""

    def __init__(self, postgres: Postgres) -> None:
        super().__init__(name="writer", daemon=True)
        self._postgres = postgres
        self._enough = threading.Event()
        self._error: Exception | None = None
        self.changes: list[Change] = []

    def __enter__(self) -> "Writer":
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._enough.set()
        self.join(WITHIN)
        if self._error:
            raise self._error

    def run(self) -> None:
        ids = itertools.count(FIRST_ID)
        try:
            while not self._enough.wait(TICK):
                steps = [step for row in itertools.islice(ids, ROWS_PER_TRANSACTION) for step in _steps(row)]
                self._postgres.execute("shop", ";".join(statement for statement, _ in steps))
                self.changes += [change for _, changes in steps for change in changes]
        except Exception as error:
            self._error = error


def _steps(row: int) -> Iterator[tuple[str, list[Change]]]:
    """Yields statements with their records. No two records are equal, so each repetition or swap is visible."""
    yield f"INSERT INTO customers VALUES ({row}, 'new')", [Change("c", row, None, "new")]
    yield f"UPDATE customers SET name = 'renamed' WHERE id = {row}", [Change("u", row, "new", "renamed")]

    # This row can be from the previous transaction.
    if row > FIRST_ID and row % 2 == 0:
        old = row - 1
        yield f"DELETE FROM customers WHERE id = {old}", [Change("d", old, "renamed"), Change("tombstone", old)]
