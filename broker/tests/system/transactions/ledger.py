"""The input of the banks in support/bank, and the checks of their ledgers."""

import random
import sys
from collections import Counter
from collections.abc import Iterator

from stage import repository

SOURCES = repository() / "broker/tests/system/support/bank"
ACCOUNTS = 500


def random_transfers(luck: random.Random) -> Iterator[str]:
    for number in range(sys.maxsize):
        source, target = luck.sample(range(ACCOUNTS), 2)
        yield f"{number} account-{source} account-{target} {luck.randint(1, 1000)}"


def postings(transfers: list[str]) -> Counter[tuple[str, ...]]:
    """The account, number and change of each entry that these transfers must cause."""
    expected: Counter[tuple[str, ...]] = Counter()
    for number, source, target, amount in map(str.split, transfers):
        expected.update([(source, number, f"-{amount}"), (target, number, amount)])
    return expected


def misbooked(transfers: list[str], entries: list[tuple[str, ...]]) -> list[str]:
    return mismatches(postings(transfers), entries)


def mismatches(expected: Counter[tuple[str, ...]], entries: list[tuple[str, ...]]) -> list[str]:
    found = Counter(entry[:3] for entry in entries)
    wrong = sorted((found - expected) + (expected - found), key=lambda entry: int(entry[1]))
    return [f"{' '.join(entry)}: {found[entry]} times, for {expected[entry]}" for entry in wrong]


def miscounted(entries: list[tuple[str, ...]]) -> list[str]:
    balances: Counter[str] = Counter()
    problems = []
    for account, number, change, balance in entries:
        if balances[account] + int(change) != int(balance):
            problems.append(f"{account}, transfer {number}: {balances[account]} and {change} make {balance}")
        balances[account] = int(balance)
    return problems
