"""Measures acknowledged records, and compares them with the speed of the disk in the same run.

Brokers, managers and clients all run on this machine, so its disk writes each record three times. The ratios can be
compared with those of other machines; the figures cannot.
"""

import argparse
import os
import platform
import selectors
import shutil
import signal
import sys
import tempfile
import time

sys.dont_write_bytecode = True

import bench_at_scale  # noqa: E402
import bench_bucket  # noqa: E402
import bench_compaction  # noqa: E402
import bench_console  # noqa: E402
import bench_costs  # noqa: E402
import bench_cuts  # noqa: E402
import bench_jobs  # noqa: E402
import bench_kv_store  # noqa: E402
import bench_links  # noqa: E402
import bench_moves  # noqa: E402
import bench_network  # noqa: E402
import bench_queue  # noqa: E402
import bench_scheduled  # noqa: E402
import bench_slow_syncs  # noqa: E402
import bench_sqs  # noqa: E402
import bench_start  # noqa: E402
import bench_topics  # noqa: E402
import bench_transactions  # noqa: E402
import beside_kafka  # noqa: E402
import text  # noqa: E402
import wire  # noqa: E402
from clients import EAGER, PythonProducer  # noqa: E402
from cluster import NOT_YET, Cluster  # noqa: E402
from confluent_kafka import Producer  # noqa: E402
from paired import against, over_http, slow_disk, sustained  # noqa: E402
from stage import Stage, binary, run, target_directory  # noqa: E402
from until import until  # noqa: E402

KIB, MIB = 1024, 1024 * 1024
RECORD_BYTES = KIB
REPLICAS = 3
FAILOVER_RATE = 500
# Partitions of the topic that has one record in flight in each of them.
EACH = 16
# Maps each option that takes --parts to its parts.
PARTS = {
    "kafka": beside_kafka.PARTS,
    "floor": beside_kafka.PARTS,
    "queue": bench_queue.PARTS,
    "jobs": tuple(bench_jobs.PARTS),
    "scheduled": bench_scheduled.PARTS,
    "sqs": bench_sqs.PARTS,
    "bucket": bench_bucket.PARTS,
    "at-scale": bench_at_scale.PARTS,
    "against": against.PARTS,
    "costs": bench_costs.PARTS,
    "moves": bench_moves.PARTS,
}


def main():
    words = argparse.ArgumentParser(
        prog=".ci/bench", description=__doc__, epilog=bench_at_scale.HELP, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    words.add_argument("--no-build", action="store_true", help="use the programs that are already built")
    words.add_argument("--seconds", type=float, help="of each load (default: 10; with --kafka, --floor, --transactions, --cuts or --queue 4; with --sustained 60; with --against 0.25; with --at-scale, --scheduled or --sqs 2; with --network 8)")
    words.add_argument("--partitions", type=int, default=6, help="of the topic for throughput (default: 6)")
    words.add_argument("--failovers", type=int, default=5, help="how often a leader is killed (default: 5)")
    words.add_argument(
        "--idle", type=int, metavar="N", help="only measure what N idle partitions cost, and how long they have no leader when a broker dies"
    )
    words.add_argument(
        "--restart", type=int, metavar="GIB", help="only kill all servers and restart them, with empty logs and with this much data on each broker"
    )
    words.add_argument(
        "--kafka", type=int, metavar="N", help="only compare with Apache Kafka and the floor, in N rounds; needs Java and Maven"
    )
    words.add_argument("--floor", type=int, metavar="N", help="the same loads as --kafka, without Kafka")
    words.add_argument(
        "--sustained", type=int, metavar="N", help="only produce for a minute, beside the disk's rate and Apache Kafka, in N rounds"
    )
    words.add_argument(
        "--compaction", type=int, metavar="N", help="only measure the traffic of compaction, in N rounds"
    )
    words.add_argument(
        "--links", type=int, metavar="N", help="only measure how a link copies from Apache Kafka, in N rounds; needs Java, Maven and 25 GB"
    )
    words.add_argument(
        "--bucket", type=int, metavar="N", help="only measure backups and tiered storage, in N rounds; needs micromamba and 20 GB"
    )
    words.add_argument(
        "--scale", type=float, default=1, metavar="F", help="with --compaction: a factor for the records and keys; with --jobs or --scheduled: for the jobs; with --console: for the jobs and the queues; with --sqs: for the messages in flight; with --links: for the first copy; with --bucket: for the gigabytes; with --at-scale: for the partitions, the data and the volumes; with --costs: for the sizes of the nodes (default: 1)"
    )
    words.add_argument(
        "--transactions", type=int, metavar="N", help="only measure transactions, in N rounds; needs Java and Maven"
    )
    words.add_argument(
        "--cuts", type=int, metavar="N", help="only measure transactions with a backup and a link, beside --baseline, in N rounds; needs Java and Maven"
    )
    words.add_argument(
        "--queue", type=int, metavar="N", help="only measure share groups beside Apache Kafka and RabbitMQ, in N rounds; needs Go, Java and Maven"
    )
    words.add_argument(
        "--jobs", type=int, metavar="N", help="only measure jobs over HTTP beside the floor, PostgreSQL, Redis and NATS JetStream, in N rounds; needs Go and micromamba"
    )
    words.add_argument("--no-peers", action="store_true", help="with --jobs: measure only Flotilla")
    words.add_argument("--loads", nargs="+", choices=bench_jobs.LOADS, metavar="LOAD", help=f"with --jobs: the loads, of {', '.join(bench_jobs.LOADS)} (default: those with targets)")
    words.add_argument(
        "--scheduled", type=int, metavar="N", help="only measure a queue with a million scheduled jobs, in N rounds; needs Go"
    )
    words.add_argument("--console", type=int, metavar="N", help="only measure the console's pages, in N rounds")
    words.add_argument(
        "--sqs", type=int, metavar="N", help="only measure the SQS endpoint beside the HTTP API and ElasticMQ, in N rounds; needs Go, Java and Maven"
    )
    choices = "; ".join(f"with --{option}: {', '.join(parts)}" for option, parts in PARTS.items())
    words.add_argument("--parts", nargs="+", metavar="PART", help=f"what to measure (default: all); {choices}")
    words.add_argument("--at-scale", type=int, metavar="N", help="only measure the loads of a large deployment, in N rounds; see below")
    words.add_argument("--baseline", metavar="DIR", help="with --kafka, --floor, --start, --topics, --jobs, --scheduled, --cuts or --at-scale: also measure the program flotilla in DIR")
    words.add_argument("--slow-disk", type=int, metavar="N", help="only compare a disk with the latency of a network volume with the local one, in N rounds")
    words.add_argument("--kv-store", type=int, metavar="N", help="only measure raft-core's example kv_store with 2 GB times --scale, in N rounds; needs root")
    words.add_argument("--slow-syncs", type=int, metavar="N", help="only measure the slowest write while all syncs take 0.1 to 0.8 s, in N rounds")
    words.add_argument(
        "--network", type=int, metavar="N", help="only produce over limited links, beside Apache Kafka and plain TCP, in N rounds; needs root, Java and Maven"
    )
    words.add_argument("--moves", type=int, metavar="N", help="only measure moves of replicas on limited links and disks, in N rounds; needs root")
    words.add_argument("--mbit", type=float, nargs="+", help="the rates of the links in Mbit/s (default: with --network 100 1000; with --moves 10 100 400)")
    words.add_argument("--round-trip", type=float, nargs="+", default=[1, 30], metavar="MS", help="with --network: the round trips (default: 1 30)")
    words.add_argument("--encrypted", action="store_true", help="with --network: use TLS for clients and for replication")
    words.add_argument("--samples", type=int, default=0, metavar="N", help="with --network: measure at least N latencies of each system")
    words.add_argument("--in-memory", action="store_true", help="with --network: keep the data in memory, so that no sync waits for a disk")
    words.add_argument("--start", type=int, metavar="N", help="only compare the start and the idle memory of one node with Apache Kafka's, in N rounds")
    words.add_argument("--topics", type=int, metavar="N", help="only measure what 10,000 topics cost one node, in N rounds")
    words.add_argument("--costs", type=int, metavar="N", help="only time every command, HTTP route and SQS action at a usual size and at ten times that, in N rounds")
    words.add_argument("--http", type=int, metavar="N", help="only compare producing over HTTP with the Kafka port, in N rounds")
    words.add_argument("--tls", type=int, metavar="N", help="only measure what encryption costs, in N rounds")
    words.add_argument(
        "--warm", type=float, default=60, metavar="S", help="with --kafka, --sustained, --queue, --sqs, --network or --at-scale: the longest warm-up of Kafka or ElasticMQ under one load (default: 60); with --cuts: a limit for the warm-up of 10 s"
    )
    words.add_argument(
        "--against", nargs=2, metavar=("DIR", "ROUNDS"), help="only compare the CPU per record, the rate, the memory and the failover with those of the programs in DIR"
    )
    given = words.parse_args()
    if given.against and not (given.against[1].isdecimal() and int(given.against[1]) >= against.MIN_ROUNDS):
        words.error(f"--against needs at least {against.MIN_ROUNDS} rounds")
    if given.against and not all(shutil.which(name, path=given.against[0]) for name in ("broker", "manager")):
        words.error(f"{given.against[0]} lacks the program broker or manager")
    if (given.network or given.moves) and (os.geteuid() != 0 or not shutil.which("tc")):
        words.error("--network and --moves need root, and the program tc from iproute2")
    accepts_baseline = given.kafka or given.floor or given.start or given.topics or given.jobs or given.scheduled or given.cuts or given.at_scale
    if given.cuts and not given.baseline:
        words.error("--cuts needs --baseline")
    if given.baseline and not (accepts_baseline and shutil.which("flotilla", path=given.baseline)):
        words.error("--baseline needs --kafka, --floor, --start, --topics, --jobs, --scheduled, --cuts or --at-scale, and a directory with the program flotilla")
    known_parts = next((parts for option, parts in PARTS.items() if getattr(given, option.replace("-", "_"))), ())
    if given.parts and not known_parts:
        words.error(f"--parts needs one of --{', --'.join(PARTS)}")
    given.parts = given.parts or list(known_parts)
    if unknown := [part for part in given.parts if part not in known_parts]:
        words.error(f"there is no part {unknown[0]}; choose from {', '.join(known_parts)}")
    given.seconds = given.seconds or (
        4 if given.kafka or given.floor or given.transactions or given.cuts or given.queue else 60 if given.sustained else 0.25 if given.against else 2 if given.at_scale or given.scheduled or given.sqs else 8 if given.network else 10
    )
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped by SIGTERM"))

    machine = f"{os.cpu_count()} cores, {platform.machine()}, Linux {platform.release()}"
    if given.compaction:
        say(machine)
        return print(bench_compaction.measure(given.compaction, given.scale))
    if given.bucket:
        say(machine)
        return print(bench_bucket.measure(given.bucket, given.scale, given.parts))
    if given.jobs:
        say(machine)
        return print(bench_jobs.measure(given.jobs, given.scale, given.parts, given.loads, given.baseline, not given.no_peers))
    if given.start:
        say(machine)
        return print(bench_start.measure(given.start, given.seconds, given.baseline))
    if given.topics:
        say(machine)
        return print(bench_topics.measure(given.topics, given.seconds, given.baseline))
    if given.console:
        say(machine)
        sys.exit(0 if bench_console.measure(given.console, given.scale) else 1)
    if given.costs:
        say(machine)
        sys.exit(0 if bench_costs.measure(given.costs, given.scale, given.parts) else 1)
    if given.moves:
        say(machine)
        return bench_moves.measure(given.moves, given.mbit or [10, 100, 400], given.parts)
    if given.kv_store:
        say(machine)
        return print(bench_kv_store.measure(given.kv_store, given.scale))
    if given.slow_syncs:
        say(machine)
        return print(bench_slow_syncs.measure(given.slow_syncs))
    if given.links:
        say(machine)
        return print(bench_links.measure(given.links, given.scale))
    say(f"{machine}; loads of {given.seconds:g} s")
    if given.at_scale:
        options = bench_at_scale.Options(given.at_scale, given.seconds, given.warm, given.scale, given.baseline)
        sys.exit(0 if bench_at_scale.measure(options, given.parts) else 1)
    if given.queue:
        return print(bench_queue.measure(given.seconds, given.queue, given.warm, given.parts))
    if given.scheduled:
        return print(bench_scheduled.measure(given.seconds, given.scheduled, given.scale, given.parts, given.baseline))
    if given.sqs:
        return print(bench_sqs.measure(given.seconds, given.sqs, given.warm, given.scale, given.parts))
    say(f"records of {RECORD_BYTES} bytes, acks=all, {REPLICAS} replicas")
    if given.kafka or given.floor:
        return print(beside_kafka.measure(given.seconds, given.kafka or given.floor, given.warm, given.parts, bool(given.kafka), given.baseline))
    if given.sustained:
        return print(sustained.measure(given.seconds, given.sustained, given.warm))
    if given.transactions:
        return print(bench_transactions.measure(given.seconds, given.transactions))
    if given.cuts:
        return print(bench_cuts.measure(given.seconds, given.cuts, given.warm, given.baseline))
    if given.against:
        return print(against.measure(given.against[0], int(given.against[1]), given.seconds, given.parts))
    if given.slow_disk:
        return print(slow_disk.measure(given.seconds, given.slow_disk))
    if given.network:
        options = bench_network.Options(given.network, given.seconds, given.warm, given.mbit or [100, 1000], given.round_trip, given.encrypted, given.samples, given.in_memory)
        sys.exit(0 if bench_network.measure(options) else 1)
    if given.http:
        return print(over_http.measure(given.seconds, given.http))
    if given.tls:
        return print(measure_tls(given.tls, given.partitions, given.seconds))
    if given.idle:
        return print(measure_idle(given.idle, given.seconds))
    if given.restart:
        return print(measure_restart(given.restart * 1024 * MIB, given.failovers))
    disk = measure_disk(min(given.seconds, 5))
    with Stage("bench") as stage:
        cluster = Cluster(stage).start().wait_ready()
        cluster.create_topic("one", 1)
        cluster.create_topic("many", given.partitions)
        cluster.wait_led("one", 1)
        cluster.wait_led("many", given.partitions)
        cpu = _cpu_seconds(cluster)
        depth_one = measure_depth_one(cluster, given.seconds)
        cpu = (_cpu_seconds(cluster) - cpu) / len(depth_one)
        cluster.create_topic("each", EACH)
        one_each = measure_one_each(cluster, given.seconds)
        full = load(cluster.bootstrap, "many", given.seconds, per_second=None)
        half = load(cluster.bootstrap, "many", given.seconds, per_second=max(1, full.records_per_second / 2))
        after = measure_disk(min(given.seconds, 5))
        failovers = measure_failovers(cluster, given.failovers)
    print(tables(disk, after, (depth_one, cpu), one_each, full, half, given.partitions, failovers))


def say(text):
    print(f"<!-- {text} -->", flush=True)


class Disk:
    """The speed of the disk: fdatasyncs of 4 KiB each, and one large write."""

    def __init__(self, sync_times, bytes_per_second):
        self.sync_times = sync_times
        self.syncs_per_second = len(sync_times) / sum(sync_times)
        self.bytes_per_second = bytes_per_second


def measure_disk(seconds):
    top = target_directory() / "e2e"
    top.mkdir(parents=True, exist_ok=True)
    room = tempfile.mkdtemp(prefix="disk-", dir=top)
    try:
        return Disk(
            _sync_times(os.path.join(room, "syncs"), seconds), _sequential(os.path.join(room, "sequential"))
        )
    finally:
        shutil.rmtree(room)


def _sync_times(path, seconds):
    file = os.open(path, os.O_WRONLY | os.O_CREAT)
    block, times, end = os.urandom(4 * KIB), [], time.monotonic() + seconds
    while (begin := time.monotonic()) < end:
        os.pwrite(file, block, len(times) * len(block))
        os.fdatasync(file)
        times.append(time.monotonic() - begin)
    os.close(file)
    return times


def _sequential(path, total=512 * MIB):
    file = os.open(path, os.O_WRONLY | os.O_CREAT)
    block, begin = os.urandom(MIB), time.monotonic()
    for position in range(0, total, MIB):
        os.pwrite(file, block, position)
    os.fdatasync(file)
    os.close(file)
    return total / (time.monotonic() - begin)


def _cpu_seconds(cluster):
    """The CPU time that all servers have used."""
    return sum(process.cpu_seconds() for process in cluster.nodes.values())


def measure_depth_one(cluster, seconds):
    """Sends one record at a time on one connection. Returns the seconds until each answer."""
    times, end = [], time.monotonic() + seconds
    value = os.urandom(RECORD_BYTES)
    with wire.Connection(cluster.kafka(cluster.wait_led("one", 1)[0])) as connection:
        while time.monotonic() < end:
            times.append(connection.produce("one", 0, value)[1])
    return times


def measure_one_each(cluster, seconds):
    """Keeps one record in flight in each partition, on a connection each. Returns records a second, flushes of the disk for
    each record (None if the system does not count them), and the share of the time in which the cores were busy."""
    leaders = cluster.wait_led("each", EACH)
    ready, value = selectors.DefaultSelector(), os.urandom(RECORD_BYTES)
    for partition in range(EACH):
        connection = wire.Connection(cluster.kafka(leaders[partition]))
        ready.register(connection.socket, selectors.EVENT_READ, connection.repeat("each", partition, value))
    time.sleep(0.5)  # The first writes create files.
    count, flushes, idle, begin = 0, _flushes(), _idle_seconds(), time.monotonic()
    while (now := time.monotonic()) < begin + seconds:
        for key, _ in ready.select(1):
            key.data()
            count += 1
    flushes = flushes is not None and (_flushes() - flushes) / count
    busy = 1 - (_idle_seconds() - idle) / (now - begin) / os.cpu_count()
    return count / (now - begin), flushes or None, busy


def _idle_seconds():
    """How long the cores of this machine have had nothing to do, all added up. Waiting for the disk counts."""
    with open("/proc/stat", encoding="ascii") as stats:
        _, _, _, _, idle, waiting, *_ = stats.readline().split()
    return (int(idle) + int(waiting)) / os.sysconf("SC_CLK_TCK")


def _flushes():
    """How many flushes the disk of the target directory has had. Other programs on it count too."""
    device = os.stat(target_directory()).st_dev
    with open("/proc/diskstats", encoding="ascii") as stats:
        for line in map(str.split, stats):
            if (int(line[0]), int(line[1])) == (os.major(device), os.minor(device)) and len(line) > 18:
                return int(line[18])
    return None


class Load:
    def __init__(self, times, seconds, failed):
        self.times = times
        self.failed = failed
        self.records_per_second = len(times) / seconds
        self.bytes_per_second = self.records_per_second * RECORD_BYTES


def load(bootstrap, topic, seconds, per_second, security=None):
    """Runs an idempotent producer at full speed, or at a rate. Measures from produce() to the acknowledgement."""
    times, failed, value = [], [], os.urandom(RECORD_BYTES)
    producer = Producer(
        {
            "bootstrap.servers": bootstrap,
            "acks": "all",
            "enable.idempotence": True,
            "linger.ms": 2,
            "queue.buffering.max.messages": 20_000,
            "batch.size": 256 * KIB,
            "log_level": 0,
            **EAGER,
            **(security or {}),
        }
    )
    # The client takes half a second to get its producer id and to connect. Do that before the measurement.
    for partition in producer.list_topics(topic, timeout=20).topics[topic].partitions:
        producer.produce(topic, value, partition=partition)
    producer.flush(20)

    def delivered(error, message):
        if error:
            failed.append(str(error))
        else:
            times.append(message.latency())

    begin = time.monotonic()
    sent = 0
    while (now := time.monotonic()) < begin + seconds:
        due = sent + 200 if per_second is None else int((now - begin) * per_second)
        while sent < due:
            try:
                producer.produce(topic, value, on_delivery=delivered)
                sent += 1
            except BufferError:
                break
        producer.poll(0.001 if per_second is None else 0.002)
    producer.flush(60)
    return Load(times, time.monotonic() - begin, failed)


class Failover:
    """Seconds from SIGKILL of the broker that leads a partition."""

    def __init__(self, led, served, client):
        self.led = led  # until the Metadata of a running broker names another leader
        self.served = served  # until that leader acknowledges a record
        self.client = client  # until a running producer gets an acknowledgement for a record sent after the kill


def measure_failovers(cluster, trials):
    return [_failover(cluster) for _ in range(trials)]


def _failover(cluster):
    client = PythonProducer(
        cluster.bootstrap, "one", text.numbered("client", FAILOVER_RATE * 120), FAILOVER_RATE
    )
    client.start()
    until("the load runs", lambda: len(client.acknowledged) > FAILOVER_RATE / 2, 60)
    leader = cluster.wait_led("one", 1)[0]
    survivor = cluster.kafka(next(broker for broker in cluster.brokers if broker != leader))
    cluster.brokers[leader].kill()
    killed = time.monotonic()
    successor = until(
        "another broker leads",
        lambda: _successor(cluster, leader, survivor),
        60,
        every=0.005,
        ignoring=NOT_YET,
    )
    led = time.monotonic() - killed
    not_yet = (OSError, wire.ProduceError)
    until("it takes a record", lambda: _takes_a_record(cluster, successor), 60, every=0.005, ignoring=not_yet)
    served = time.monotonic() - killed
    first = until("the next acknowledged record", lambda: client.first_after(killed), 60, every=0.01)
    client.stop()
    client.finish(60)
    cluster.brokers[leader].start()
    until("it is back", lambda: cluster.leaders("one", via=cluster.kafka(leader)), 60, ignoring=NOT_YET)
    cluster.wait_same_logs("one", 0)
    return Failover(led, served, first.at - killed)


def _successor(cluster, killed, survivor):
    leader = cluster.leaders("one", via=survivor)[0]
    return leader if leader not in (-1, killed) else None


def _takes_a_record(cluster, leader):
    with wire.Connection(cluster.kafka(leader)) as connection:
        connection.produce("one", 0, b"the next record")
    return True


# Opens a connection, begins to agree on encryption, sends nonsense, and begins again.
STRANGER = """
import itertools, socket, sys
hello = bytes([22, 3, 1, 0, 200]) + bytes(200)
for address in itertools.cycle(sys.argv[1].split(",")):
    host, port = address.split(":")
    try:
        with socket.create_connection((host, int(port)), timeout=1) as stranger:
            stranger.sendall(hello)
    except OSError:
        pass
"""


def measure_tls(rounds, partitions, seconds):
    """Compares a cluster without encryption and one with it, which take turns. The latter also encrypts between nodes."""
    rates = {False: [], True: []}
    disturbed = []
    with Stage("bench-plain") as plain, Stage("bench-tls") as encrypted:
        open_one, closed_one = Cluster(plain).start().wait_ready(), Cluster(encrypted)
        certs = closed_one.encrypt()
        closed_one.start().wait_healthy(certs)
        security = {"security.protocol": "ssl", "ssl.ca.location": str(certs / "ca.pem")}
        open_one.create_topic("many", partitions)
        create = ["topic", "create", "many", "--partitions", partitions, "--certs", certs]
        run([binary("broker"), *create, "--bootstrap", closed_one.bootstrap], check=True)
        for _ in range(rounds):
            for cluster, wanted in ((open_one, None), (closed_one, security)):
                rate = load(cluster.bootstrap, "many", seconds, None, wanted).records_per_second
                rates[wanted is not None].append(rate)
            flood = plain.process("stranger", [sys.executable, "-c", STRANGER, closed_one.bootstrap]).start()
            disturbed.append(load(closed_one.bootstrap, "many", seconds, None, security).records_per_second)
            flood.kill()
    without, with_tls = (sorted(rates[key]) for key in (False, True))
    lines = ["| | records/s |", "|---|---|"]
    for name, found in (("without encryption", without), ("with TLS for clients and between nodes", with_tls)):
        lines.append(f"| {name} | {quantile(found, 0.5):,.0f} [{found[0]:,.0f}, {found[-1]:,.0f}] |")
    disturbed.sort()
    lines.append(
        f"| the same, while a stranger connects without a pause | {quantile(disturbed, 0.5):,.0f} [{disturbed[0]:,.0f}, {disturbed[-1]:,.0f}] |"
    )
    lines.append(f"| ratio | {quantile(with_tls, 0.5) / quantile(without, 0.5):.2f} (goal 0.7) |")
    return "\n".join(lines)


def measure_idle(partitions, seconds):
    """Compares an empty cluster with one that has idle partitions. Then kills a broker, and sends a record to each partition
    that it led."""
    with Stage("bench") as stage:
        cluster = Cluster(stage).start().wait_ready()
        before = _idle_cost(cluster, seconds)
        begin = time.monotonic()
        cluster.create_topic("idle", partitions)
        _take_records(cluster, "idle", range(partitions))
        created = time.monotonic() - begin
        leaders = cluster.wait_led("idle", partitions, within=300)
        after = _idle_cost(cluster, seconds)
        killed = max(cluster.brokers, key=lambda broker: list(leaders.values()).count(broker))
        led = [partition for partition, leader in leaders.items() if leader == killed]
        cluster.brokers[killed].kill()
        last = _take_records(cluster, "idle", led)
    lines = ["| process | CPU | memory |", "|---|---|---|"]
    for node in cluster.nodes:
        (cpu, memory), (more_cpu, more_memory) = before[node], after[node]
        name = "broker" if node in cluster.brokers else "manager"
        lines.append(
            f"| {name} {node} | {cpu:.1%} + {more_cpu - cpu:.1%} | {memory / MIB:.0f} + {(more_memory - memory) / MIB:.0f} MiB |"
        )
    lines += ["", f"From the request for {partitions} partitions until each has taken a record: {created:.2f} s", ""]
    return "\n".join([*lines, f"SIGKILL of the leader of {len(led)} partitions: the last one takes a record after {last:.2f} s"])


def _idle_cost(cluster, seconds):
    """Maps each node of an idle cluster to its share of a core and its bytes of memory."""
    time.sleep(5)  # Until all groups sleep.
    begin = {node: process.cpu_seconds() for node, process in cluster.nodes.items()}
    time.sleep(seconds)
    return {
        node: (
            (process.cpu_seconds() - begin[node]) / seconds,
            process.status("VmRSS") * KIB,
        )
        for node, process in cluster.nodes.items()
    }


def measure_restart(wanted, repeats):
    """Kills all servers and restarts them, again and again, until each partition has a leader."""
    lines = ["| data on each broker | until each of 16 partitions is led: median | least | most |", "|---|---|---|---|"]
    with Stage("bench") as stage:
        cluster = Cluster(stage).start().wait_ready()
        cluster.create_topic("kept", EACH)
        cluster.wait_led("kept", EACH)
        stored = 0
        while True:
            times = []
            for _ in range(repeats):
                cluster.kill_all()
                begin = time.monotonic()
                cluster.start()
                cluster.wait_led("kept", EACH)
                times.append(time.monotonic() - begin)
            lines.append(f"| {stored / MIB / 1024:.1f} GiB | {quantile(times, 0.5):.2f} s | {min(times):.2f} s | {max(times):.2f} s |")
            if stored >= wanted:
                return "\n".join(lines)
            while stored < wanted:
                stored += len(load(cluster.bootstrap, "kept", 10, per_second=None).times) * RECORD_BYTES


def _take_records(cluster, topic, partitions):
    """Sends a record to each of these partitions as soon as it has another leader. Returns the seconds until the last answer."""
    begin, missing = time.monotonic(), set(partitions)
    connections = {node: wire.Connection(cluster.kafka(node)) for node, process in cluster.brokers.items() if process.alive}

    def take():
        leaders = cluster.leaders(topic, via=cluster.kafka(next(iter(connections))))
        for node, connection in connections.items():
            if led := [partition for partition in missing if leaders.get(partition) == node]:
                missing.difference_update(connection.produce_to_all(topic, led, b"a record"))
        return not missing

    until("all partitions take records", take, 120, every=0.005, ignoring=NOT_YET)
    for connection in connections.values():
        connection.close()
    return time.monotonic() - begin


def quantile(times, share):
    ordered = sorted(times)
    return ordered[min(len(ordered) - 1, int(len(ordered) * share))]


def tables(disk, after, one, one_each, full, half, partitions, failovers):
    depth_one, cpu = one
    sync_p50, sync_p99 = quantile(disk.sync_times, 0.5), quantile(disk.sync_times, 0.99)
    ms = "{:.2f} ms".format
    rows = [
        (
            "the disk: 4 KiB written and fdatasynced, one after another",
            f"{disk.syncs_per_second:,.0f}/s (after the run {after.syncs_per_second:,.0f}/s)",
            ms(sync_p50 * 1e3),
            ms(sync_p99 * 1e3),
            "1",
        ),
        (
            "the disk: 512 MiB in one go, one fdatasync",
            f"{disk.bytes_per_second / MIB:,.0f} MiB/s (after the run {after.bytes_per_second / MIB:,.0f})",
            "",
            "",
            "1",
        ),
        (
            "acks=all, one record at a time, one partition",
            f"{len(depth_one) / sum(depth_one):,.0f} records/s",
            ms(quantile(depth_one, 0.5) * 1e3),
            ms(quantile(depth_one, 0.99) * 1e3),
            f"p50 {quantile(depth_one, 0.5) / sync_p50:.1f} fdatasyncs, p99 {quantile(depth_one, 0.99) / sync_p99:.1f} of theirs; "
            f"{cpu * 1e6:.0f} us of CPU for each record, all servers counted",
        ),
    ]
    rate, flushes, busy = one_each
    rows.append(
        (
            f"acks=all, one record at a time in each of {EACH} partitions",
            f"{rate:,.0f} records/s",
            "",
            "",
            (f"{flushes:.2f} flushes of the disk for each record; " if flushes else "")
            + f"the cores are busy for {busy:.0%} of the time",
        )
    )
    for name, measured in (
        (f"acks=all, as fast as it goes, {partitions} partitions", full),
        (f"acks=all, half of that rate, {partitions} partitions", half),
    ):
        written = measured.bytes_per_second * REPLICAS / disk.bytes_per_second
        rows.append(
            (
                name,
                f"{measured.records_per_second:,.0f} records/s, {measured.bytes_per_second / MIB:.1f} MiB/s",
                ms(quantile(measured.times, 0.5) * 1e3),
                ms(quantile(measured.times, 0.99) * 1e3),
                f"{measured.records_per_second / disk.syncs_per_second:.1f} records for each fdatasync the disk can do; "
                f"{written:.0%} of the sequential rate, {REPLICAS} copies counted"
                + (f"; {len(measured.failed)} FAILED" if measured.failed else ""),
            )
        )
    lines = ["| what | rate | p50 | p99 | against the disk |", "|---|---|---|---|---|"]
    lines += [f"| {' | '.join(row)} |" for row in rows]
    if failovers:
        lines += [
            "",
            "| seconds from SIGKILL of a partition's leader | median | worst | trials |",
            "|---|---|---|---|",
        ]
        for name, times in (
            ("to another leader in Metadata", [each.led for each in failovers]),
            ("to its first acknowledged record", [each.served for each in failovers]),
            (
                "to the next acknowledged record of a running librdkafka producer",
                [each.client for each in failovers],
            ),
        ):
            trials = ", ".join(f"{seconds:.3f}" for seconds in times)
            lines.append(f"| {name} | {quantile(times, 0.5):.3f} | {max(times):.3f} | {trials} |")
    return "\n".join(lines)


if __name__ == "__main__":
    main()
