"""A machine for one node: a network namespace on a bridge, and an ext4 file system in a file.

The caller runs in network and mount namespaces of its own, so names and addresses here meet no others.
"""

import fcntl
import os
import struct

from stage import run
from until import until

NETWORK = "198.18.0"  # RFC 2544 reserves it for benchmarks.
DISK_BYTES = 768 << 20
# From linux/fs.h and linux/ext4.h. XFS has the same request for a shutdown.
FIFREEZE, FITHAW, EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH = 0xC0045877, 0xC0045878, 0x8004587D, 2


def make_bridge():
    """Makes the network of the machines and their clients."""
    for words in ("link set lo up", "link add hub up type bridge", f"address add {NETWORK}.254/24 dev hub"):
        run(["ip", *words.split()], check=True)


class Machine:
    def __init__(self, stage, node):
        self.address = f"{NETWORK}.{node}"
        # This process keeps the namespace while the node is down.
        keeper = stage.process(f"machine-{node}", ["unshare", "--net", "sleep", "infinity"]).start()
        space = f"/proc/{keeper.pid}/ns/net"
        until("the namespace exists", lambda: os.readlink(space) != os.readlink("/proc/self/ns/net"), 30)
        self.enter = ["nsenter", f"--net={space}"]
        run(f"ip link add to{node} up master hub type veth peer name eth netns {keeper.pid}".split(), check=True)
        for words in ("link set lo up", "link set eth up", f"address add {self.address}/24 dev eth"):
            self._run(f"ip {words}")

    def drop_packets_to(self, other):
        """Sends them to a hardware address that no machine has. Neither end gets an error."""
        self._run(f"ip neighbour replace {other.address} dev eth lladdr 02:00:00:00:00:01 nud permanent")

    def deliver_packets(self):
        self._run("ip neighbour flush dev eth nud permanent")

    def limit_rate(self, kbit):
        self._run(f"tc qdisc replace dev eth root tbf rate {kbit}kbit burst 16kb latency 300ms")

    def lift_limit(self):
        self._run("tc qdisc delete dev eth root")

    def _run(self, command):
        run([*self.enter, *command.split()], check=True)


class Disk:
    def __init__(self, path, kind="ext4"):
        self.path, self.kind, self.image = path, kind, path.with_suffix(f".{kind}")
        path.mkdir()
        self.format()

    def format(self):
        self.unmount()
        self.image.unlink(missing_ok=True)
        with open(self.image, "wb") as image:
            image.truncate(DISK_BYTES)
        run([f"mkfs.{self.kind}", "-q", *(["-m", "0"] if self.kind == "ext4" else []), self.image], check=True)
        self.mount()

    def mount(self):
        # The image keeps every write that reaches it, so the real disk need not flush.
        run(["mount", "-o", "loop,nobarrier" if self.kind == "ext4" else "loop", self.image, self.path], check=True)

    def unmount(self):
        # XFS fails even stat(2) after a shutdown.
        with open("/proc/self/mounts", encoding="utf-8") as mounts:
            is_mounted = any(line.split()[1] == str(self.path).replace(" ", "\\040") for line in mounts)
        if is_mounted:
            until(f"{self.path} is unmounted", lambda: run(["umount", self.path]).returncode == 0, 60)

    def fail(self):
        """Loses all that is not synced, as a power cut does. Each access fails until the disk is mounted again."""
        self._control(EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH)

    def freeze(self):
        """Writes hang until `thaw`."""
        self._control(FIFREEZE)

    def thaw(self):
        self._control(FITHAW)

    def _control(self, request, argument=0):
        descriptor = os.open(self.path, os.O_RDONLY)
        try:
            # Without our mount, the request would stop the file system of the real machine.
            if os.fstat(descriptor).st_dev == self.path.parent.stat().st_dev:
                raise RuntimeError(f"{self.path} is not mounted")
            fcntl.ioctl(descriptor, request, struct.pack("I", argument))
        finally:
            os.close(descriptor)
