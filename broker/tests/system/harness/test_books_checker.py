"""Shows that each check of the bank's books fails for doctored data."""

import pytest

from system.cuts.books import BALANCES, CREDITS, DEBITS, RECEIPTS, Books


@pytest.fixture
def books() -> Books:
    """Two of three transfers are booked, and have emptied the account b."""
    transfers = ["account-a account-b 2", "account-b account-c 2", "account-c account-a 1"]
    topics = {
        DEBITS: [(0, "0", "0"), (1, "", "a note"), (3, "0", "1 with receipt")],
        CREDITS: [(0, "0", "0"), (2, "0", "1")],
        RECEIPTS: [(0, "0", "1")],
        BALANCES: [(0, "account-a", "-2"), (1, "account-b", "2"), (3, "account-c", "2"), (4, "account-b", "")],
    }
    return Books([transfers], [2], topics)


def test_sound_books_have_no_flaw(books: Books) -> None:
    assert books.flaws() == []
    assert books.notes() == {1: "a note"}


@pytest.mark.parametrize(
    ("topic", "flaw"),
    [
        (DEBITS, "1 credits lack their debit"),
        (CREDITS, "1 debits lack their credit"),
        (RECEIPTS, "1 debits lack their receipt"),
        (BALANCES, "account-b has 2 for 0"),
    ],
)
def test_a_missing_last_record_is_found(books: Books, topic: str, flaw: str) -> None:
    books.topics[topic].pop()
    assert flaw in str(books.flaws())


@pytest.mark.parametrize(
    ("position", "flaw"), [(1, "will be booked again"), (3, "are skipped"), (4, "are not in the input")]
)
def test_a_wrong_offset_is_found(books: Books, position: int, flaw: str) -> None:
    books.positions[0] = position
    assert flaw in str(books.flaws())


def test_a_repeat_is_found(books: Books) -> None:
    for topic in (DEBITS, CREDITS):
        books.topics[topic].append((9, "0", "0"))
    assert books.flaws() == ["1 transfers are booked twice, such as [(0, 0)]"]
