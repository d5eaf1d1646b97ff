"""The topics of a bank, and the invariant: they show exactly the transfers before the offsets of the bank's group.

| topic | key | value |
|---|---|---|
| `transfers`, with a partition for each branch | none | `FROM TO AMOUNT` |
| `debits`, `credits`, and later `receipts` | the branch | the offset of the transfer |
| `balances`, which is compacted | the account | the balance, or a tombstone for 0 |

A debit ends in ` with receipt` if its transaction has also written a receipt. Records with other keys are written
outside transactions.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import closing
from dataclasses import dataclass

import committed
from raw_client import Client
from recovery.site import Site

GROUP = "bank"
TRANSFERS = "transfers"
DEBITS = "debits"
CREDITS = "credits"
RECEIPTS = "receipts"
BALANCES = "balances"
BRANCHES = 3
ACCOUNT = "account"
WITH_RECEIPT = " with receipt"

# The branch and the offset of a transfer.
TransferId = tuple[int, int]
# The offset, the key and the value. A tombstone has an empty value.
Record = tuple[int, str, str]


@dataclass(frozen=True)
class Books:
    # The input and the group's offset, for each branch.
    transfers: list[list[str]]
    positions: list[int]
    # The records of the other topics, each of which has one partition.
    topics: dict[str, list[Record]]

    @classmethod
    def read(cls, site: Site, isolation: str = "read_committed") -> "Books":
        existing = site.topics()
        topics = {
            name: committed.read(site.bootstrap, name, isolation)[0] if name in existing else []
            for name in (DEBITS, CREDITS, RECEIPTS, BALANCES)
        }

        with closing(site.raw_client()) as client:
            return cls([read_transfers(client, branch) for branch in range(BRANCHES)], read_positions(client), topics)

    def entries(self, topic: str) -> Counter[TransferId]:
        return Counter(_transfer_id(key, value) for _, key, value in self.topics[topic] if key.isdecimal())

    def balances(self) -> dict[str, int]:
        last = {key: value for _, key, value in self.topics[BALANCES] if key.startswith(ACCOUNT)}
        return {account: int(value) for account, value in last.items() if value}

    def notes(self) -> dict[int, str]:
        """The plain records between the debits, by their offsets."""
        return {offset: value for offset, key, value in self.topics[DEBITS] if not key}

    def flaws(self) -> list[str]:
        return [*self.torn(), *self._misplaced_offsets(), *self._wrong_balances()]

    def torn(self) -> list[str]:
        debits = self.entries(DEBITS)
        with_receipt = (record for record in self.topics[DEBITS] if record[2].endswith(WITH_RECEIPT))
        receipts = Counter(_transfer_id(key, value) for _, key, value in with_receipt)

        return [
            *_listed("debits lack their credit", debits - self.entries(CREDITS)),
            *_listed("credits lack their debit", self.entries(CREDITS) - debits),
            *_listed("debits lack their receipt", receipts - self.entries(RECEIPTS)),
            *_listed("receipts lack their debit", self.entries(RECEIPTS) - receipts),
        ]

    def _misplaced_offsets(self) -> Iterator[str]:
        debits = self.entries(DEBITS)
        consumed = {(branch, offset) for branch, end in enumerate(self.positions) for offset in range(end)}

        yield from _listed("transfers are skipped", consumed - debits.keys())
        yield from _listed("transfers will be booked again", debits.keys() - consumed)
        yield from _listed("transfers are booked twice", [it for it, count in debits.items() if count > 1])
        yield from _listed("consumed transfers are not in the input", [it for it in consumed if not self._has(it)])

    def _wrong_balances(self) -> Iterator[str]:
        sums: Counter[str] = Counter()
        for branch, offset in filter(self._has, self.entries(DEBITS)):
            book(sums, self.transfers[branch][offset])

        found = Counter(self.balances())
        wrong = [f"{it} has {found[it]} for {sums[it]}" for it in sums.keys() | found.keys() if found[it] != sums[it]]
        yield from _listed("balances differ from the sum of their transfers", wrong)

    def _has(self, transfer: TransferId) -> bool:
        branch, offset = transfer
        return offset < len(self.transfers[branch])


def book(balances: Counter[str], transfer: str) -> tuple[str, str]:
    """Applies a transfer, and returns its accounts."""
    source, target, amount = transfer.split()
    balances[source] -= int(amount)
    balances[target] += int(amount)
    return source, target


def read_transfers(client: Client, branch: int) -> list[str]:
    records = client.read(TRANSFERS, branch)
    assert list(records) == list(range(len(records))), f"{TRANSFERS}/{branch} has a gap"
    return [value.decode() for _, value in records.values()]


def read_positions(client: Client) -> list[int]:
    topics = [{"Name": TRANSFERS, "PartitionIndexes": list(range(BRANCHES))}]
    response = client.ask_group("OffsetFetch", 7, GroupId=GROUP, Topics=topics)
    offsets = {it["PartitionIndex"]: it["CommittedOffset"] for it in response["Topics"][0]["Partitions"]}
    return [max(offsets[branch], 0) for branch in range(BRANCHES)]


def _transfer_id(key: str, value: str) -> TransferId:
    return int(key), int(value.removesuffix(WITH_RECEIPT))


def _listed(what: str, found: Iterable[object]) -> list[str]:
    examples = sorted(found)
    return [f"{len(examples)} {what}, such as {examples[:3]}"] if examples else []
