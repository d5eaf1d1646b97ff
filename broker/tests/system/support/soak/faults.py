"""The faults. Each is a context manager: it begins the fault on a node, and ends it as an operator would."""

import os
import re
import shutil
import time
from contextlib import contextmanager

import links
from cluster import NOT_YET
from stage import run
from until import until

from .disk import cut_power
from .site import BROKERS, HEALED_WITHIN, LONG_LIVED, MANAGERS, RESTORE_AFTER
from .slow_link import slow_link


@contextmanager
def kill(site, node, _):
    site.nodes[node].kill()
    yield
    site.nodes[node].start()


@contextmanager
def stop(site, node, _):
    code = site.nodes[node].terminate(within=60)
    assert code == 0, f"node {node} has answered SIGTERM with exit code {code}"
    yield
    site.nodes[node].start()


@contextmanager
def pause(site, node, _):
    site.nodes[node].pause()
    yield
    site.nodes[node].resume()


@contextmanager
def disk_failure(site, node, _):
    site.nodes[node].expect_exit(74)
    site.disks[node].fail()
    yield
    site.nodes[node].kill()
    site.reboot(node)


@contextmanager
def power_cut(site, node, _):
    cut_power([site.disks[node]], [site.nodes[node]])
    yield
    site.reboot(node)


@contextmanager
def disk_stall(site, node, _):
    site.disks[node].freeze()
    try:
        yield
    finally:
        site.disks[node].thaw()  # Not even SIGKILL ends a process that waits for a frozen disk.


@contextmanager
def full_disk(site, node, chance):
    filler = site.data(node) / "of-another-program"
    left = chance.randrange(1 << 20, 12 << 20)
    with open(filler, "wb") as file:
        os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(filler).free - left)
    yield
    filler.unlink()
    run(["sync", site.data(node)], check=True)  # Or the next power cut brings the file back.
    # A node may end if another program takes its reserve.
    if site.nodes[node].child.poll() == 74:
        site.nodes[node].expect_exit(74)
        site.nodes[node].start()


@contextmanager
def partition(site, node, chance):
    others = [other for other in site.nodes if other != node]
    for other in chance.sample(others, chance.choice((1, 3, len(others)))):
        site.machines[node].drop_packets_to(site.machines[other])
    yield
    site.machines[node].deliver_packets()


@contextmanager
def slow_network(site, node, chance):
    site.machines[node].limit_rate(chance.choice((100, 1_000, 10_000)))
    yield
    site.machines[node].lift_limit()


@contextmanager
def closed_connections(site, node, chance):
    for _ in range(chance.randrange(1, 30)):
        links.cut(site.nodes[node], [*site.peer_port.values(), *site.kafka_port.values()])
        time.sleep(chance.uniform(0, 0.2))
    yield


@contextmanager
def damaged_file(site, node, chance):
    with kill(site, node, chance):
        # A new disk may have all its entries in the journal.
        if files := sorted(file for file in site.data(node).glob("groups/*/*") if file.stat().st_size):
            file = chance.choice(files)
            how = chance.choice(("flip", "zero", "truncate", "delete"))
            at = chance.randrange(file.stat().st_size)
            print(f"          {how} {file.relative_to(site.data(node))} at {at} of {file.stat().st_size}", flush=True)
            _damage(file, how, at)
        position = site.nodes[node].log_size()
        yield

    # A node repairs only its logs. For a damaged snapshot, the manual tells the operator to replace the disk.
    if files and file.suffix == ".state":
        started = re.compile("role changed|cannot load a snapshot")
        until(f"node {node} starts", lambda: started.search(site.nodes[node].log_since(position)), HEALED_WITHIN)
        with lost_disk(site, node, chance):
            print(f"          the disk of node {node} is replaced", flush=True)
    site.wait_sound(node)


def _damage(file, how, at):
    content = bytearray(file.read_bytes())
    match how:
        case "flip":
            content[at] ^= 1
        case "zero":
            content[at : at + 4096] = bytes(len(content[at : at + 4096]))
        case "truncate":
            del content[at:]
        case "delete":
            file.unlink()
            return
    file.write_bytes(content)


@contextmanager
def lost_disk(site, node, chance):
    with kill(site, node, chance):
        site.disks[node].format()
        yield
    site.order("replace", node)


@contextmanager
def long_absence(site, node, chance):
    with kill(site, node, chance):
        time.sleep(RESTORE_AFTER - 5)
        yield


@contextmanager
def drain(site, node, _):
    site.order("drain", node)
    yield
    site.order("drain", node, "--undo")


@contextmanager
def passing_topic(site, _, chance):
    name = f"passing-{chance.randrange(3)}"

    def change(should_exist, *words):
        def done():
            if (name in site.broker("topic", "list")) != should_exist:
                site.broker("topic", *words)
            return True

        until(f"topic {words}", done, HEALED_WITHIN, every=1, ignoring=NOT_YET)

    change(True, "create", name, "--partitions", chance.randrange(1, 20))
    site.broker("produce", name, "a record")
    yield
    change(False, "delete", name)


ALL = (*BROKERS, *MANAGERS)
MORTAL = tuple(node for node in ALL if node not in LONG_LIVED)
# These lose nothing that was synced, so they may hit a majority. With each, the nodes that it can hit.
OVERLAPPING = {
    **dict.fromkeys((kill, stop, power_cut, disk_failure, full_disk), MORTAL),
    **dict.fromkeys((pause, disk_stall, partition, slow_network, closed_connections), ALL),
}
# These destroy a copy, or need a majority to begin and to end. A round has at most one, around the others.
SINGLE = {
    damaged_file: MORTAL,
    lost_disk: MORTAL,
    long_absence: MORTAL,
    drain: BROKERS,
    passing_topic: BROKERS,
    slow_link: BROKERS,
}


def choose(chance):
    """The faults of one round, by node, in the order in which they begin."""
    chosen = {}
    for kinds in [SINGLE] * (chance.random() < 0.35) + [OVERLAPPING] * chance.randint(1, 3):
        fault = chance.choice(list(kinds))
        chosen[chance.choice([node for node in kinds[fault] if node not in chosen])] = fault
    return chosen
