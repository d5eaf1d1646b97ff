"""The script of ../README.md with aiokafka: script.py BOOTSTRAP NAME"""

import asyncio
import collections
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.admin import AIOKafkaAdminClient, NewTopic

BOOTSTRAP, NAME = sys.argv[1:]
GONE = f"{NAME}-gone"
PARTITIONS, RECORDS = 4, 40


async def send(*kinds):
    """Sends as many records of each kind as one batch for each partition has room for."""
    for kind in kinds:
        codec = kind if kind in ("gzip", "snappy", "lz4", "zstd") else None
        async with AIOKafkaProducer(
            bootstrap_servers=BOOTSTRAP, compression_type=codec, enable_idempotence=True, linger_ms=50
        ) as producer:
            sent = [
                await producer.send(NAME, f"{kind} {number:030}".encode(), key=str(number).encode())
                for number in range(RECORDS)
            ]
            await asyncio.gather(*sent)


async def join():
    member = AIOKafkaConsumer(
        NAME,
        bootstrap_servers=BOOTSTRAP,
        group_id=NAME,
        auto_offset_reset="earliest",
        enable_auto_commit=False,
        heartbeat_interval_ms=300,
    )
    await member.start()
    return member


async def share(*members):
    """Waits until each member has the same number of partitions."""
    while any(len(member.assignment()) != PARTITIONS / len(members) for member in members):
        await asyncio.sleep(0.05)


async def read(members, *kinds):
    """Reads until all records of these kinds have come, and commits them. No other record may come."""
    expected = collections.Counter(f"{kind} {number:030}" for kind in kinds for number in range(RECORDS))
    found = collections.Counter()
    while found.total() < expected.total():
        for member in members:
            for records in (await member.getmany(timeout_ms=100)).values():
                found.update(record.value.decode() for record in records)
    assert found == expected, f"too many: {found - expected}, missing: {expected - found}"
    for member in members:
        await member.commit()


async def main():
    admin = AIOKafkaAdminClient(bootstrap_servers=BOOTSTRAP)
    await admin.start()
    await admin.create_topics([NewTopic(topic, PARTITIONS, 3) for topic in (NAME, GONE)])
    print("creates topics")

    first, second = await join(), await join()
    await share(first, second)
    codecs = ("none", "gzip", "snappy", "lz4", "zstd")
    await send(*codecs)
    await read([first, second], *codecs)
    print("two members of a group share the records, with each compression")
    await first.stop()
    await share(second)
    await send("alone")
    await read([second], "alone")
    print("one leaves, and the other goes on with all partitions")
    await second.stop()
    await send("later")
    third = await join()
    await read([third], "later")
    print("a new member continues after the last commit")

    assert (NAME, "consumer") in await admin.list_consumer_groups()
    (described,) = await admin.describe_consumer_groups([NAME])
    ((_, _, state, _, _, members),) = described.groups
    assert (state, len(members)) == ("Stable", 1), described
    await third.stop()
    print("lists and describes the group")
    await admin.delete_topics([GONE])
    await admin.close()
    print("deletes a topic")


asyncio.run(asyncio.wait_for(main(), 150))
