"""What lives through the whole year, and must lose nothing to any expiry."""

import random

from raw_client import GROUP_RESOURCE, WITHIN, Client, Pair, batch
from raw_members import ShareMember, TransactionalProducer
from report import Report
from until import until

LEDGER, TABLE, BULK = "ledger", "table", "bulk"
WRITER, READER, WORKERS = "bookkeeper", "auditor", "clerks"
MIB = 1 << 20
BULK_RETAINED, BULK_DAILY, BULK_RECORD_BYTES = 4 * MIB, MIB, 100_000
TABLE_KEYS, UPDATES, PASSING_KEYS = 300, 100, 20


class Lasting:
    """Writes three topics each day, and remembers what was acknowledged.

    - One transactional producer adds a line to the ledger, which keeps all. A group and a share group follow it.
    - The table is compacted. Some of its keys stay, and others are deleted after a day.
    - Retention limits the bulk by size.
    """

    def __init__(self, client: Client) -> None:
        self._client, self._luck = client, random.Random(0)
        client.create_topics([LEDGER], 1, {"retention.ms": -1})
        client.create_topics([TABLE], 1, {"cleanup.policy": "compact", "segment.bytes": MIB, "segment.ms": 5_000})
        client.create_topics([BULK], 1, {"retention.ms": -1, "retention.bytes": BULK_RETAINED, "segment.bytes": MIB})
        client.configure(GROUP_RESOURCE, WORKERS, {"share.auto.offset.reset": "earliest"})
        self._writer = TransactionalProducer(client, WRITER)
        self._ledger: dict[int, Pair] = {}
        self._table: dict[bytes | None, bytes | None] = {}
        self._bulk: dict[int, int] = {}
        self._delivered: set[int] = set()
        self._accepted: set[int] = set()
        self._redelivered: list[str] = []
        self._lost_offsets: list[str] = []

    def live_a_day(self, day: int, now_ms: int) -> None:
        self._keep_books(day, now_ms)
        self._update_table(day, now_ms)
        self.add_bulk(day, now_ms, BULK_DAILY)

    def add_bulk(self, day: int, now_ms: int, size: int) -> None:
        records = batch([(None, _bulk_value(day))], now_ms)
        for _ in range(size // BULK_RECORD_BYTES):
            self._bulk[self._client.produce(BULK, 0, records)] = day

    def _keep_books(self, day: int, now_ms: int) -> None:
        client, line = self._client, (None, f"day {day}".encode())
        if (found := client.committed(READER, LEDGER)) != max(self._ledger, default=-1):
            self._lost_offsets.append(f"day {day}: offset {found}")
        offset = self._writer.write(LEDGER, 0, [line], now_ms)
        self._writer.end(committed=True)
        self._ledger[offset] = line
        client.commit(READER, {LEDGER: offset})
        self._work(day, offset)

    def _work(self, day: int, newest: int) -> None:
        worker, accepted = ShareMember(self._client, WORKERS, [LEDGER]), set(self._accepted)
        worker.wait_assigned()

        def has_newest() -> bool:
            self._accepted.update(worker.take(wait_ms=1000))
            return newest in worker.acquired

        until("the new line is delivered", has_newest, WITHIN)
        worker.leave()
        self._delivered.update(worker.acquired)
        self._redelivered += [f"day {day}: offset {offset}" for offset in worker.acquired if offset in accepted]

    def _update_table(self, day: int, now_ms: int) -> None:
        keys = self._luck.sample(range(TABLE_KEYS), UPDATES)
        pairs: list[Pair] = [(b"stays-%d" % key, self._luck.randbytes(200)) for key in keys]
        pairs += [(b"passes-%d-%d" % (day, key), self._luck.randbytes(200)) for key in range(PASSING_KEYS)]
        pairs += [(b"passes-%d-%d" % (day - 1, key), None) for key in range(PASSING_KEYS)]
        self._client.produce(TABLE, 0, batch(pairs, now_ms))
        self._table |= pairs

    def check(self, report: Report) -> None:
        client = self._client
        report.check(f"the ledger has its {len(self._ledger)} lines", client.read(LEDGER, 0) == self._ledger)
        report.check_none("its group had its offset each day", self._lost_offsets)
        report.check("its share group got each line", self._delivered == self._ledger.keys())
        report.check_none("and none again after accepting it", self._redelivered)
        records = client.read(TABLE, 0)
        is_same = _present(dict(records.values())) == _present(self._table)
        report.check("the table has the last value of each key", is_same, f"in {len(records)} records")
        found = client.read(BULK, 0)
        newest = list(self._bulk)[-(BULK_RETAINED // (BULK_RECORD_BYTES + 100)) :]
        wrong = [f"offset {at}" for at in newest if found.get(at) != (None, _bulk_value(self._bulk[at]))]
        report.check_none(f"the bulk has its newest {len(newest)} records", wrong)


def _bulk_value(day: int) -> bytes:
    return random.Random(day).randbytes(BULK_RECORD_BYTES)


def _present(table: dict[bytes | None, bytes | None]) -> dict[bytes | None, bytes]:
    return {key: value for key, value in table.items() if value is not None}
