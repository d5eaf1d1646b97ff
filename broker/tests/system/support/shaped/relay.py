"""Creates a tunnel device that returns each packet after a delay, because not every kernel has netem.

The argument is the name of the device. Each line of standard input sets the delay, in seconds.
"""

import fcntl
import os
import select
import struct
import sys
import time
from collections import deque

# From linux/if_tun.h.
TUNSETIFF = 0x400454CA
TUNSETOFFLOAD = 0x400454D0
IFF_TUN = 0x0001
IFF_NO_PI = 0x1000
IFF_VNET_HDR = 0x4000
TUN_F_CSUM = 0x01
TUN_F_TSO4 = 0x02

MAX_PACKET_BYTES = 66_000


def create_device(name: str) -> int:
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI | IFF_VNET_HDR))
    # With these offloads, one read returns up to 45 segments of a connection, and the kernel skips their checksums.
    fcntl.ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)
    return device


def relay(device: int, orders: int) -> None:
    delay = 0.0
    held: deque[tuple[float, bytes]] = deque()

    while True:
        wait = max(0, held[0][0] - time.monotonic()) if held else None
        ready, _, _ = select.select([device, orders], [], [], wait)
        now = time.monotonic()

        if orders in ready:
            lines = os.read(orders, 4096).split()
            if not lines:
                return
            delay = float(lines[-1])

        if device in ready:
            held.append((now + delay, os.read(device, MAX_PACKET_BYTES)))

        while held and held[0][0] <= now:
            os.write(device, held.popleft()[1])


if __name__ == "__main__":
    tunnel = create_device(sys.argv[1])
    print("ready", flush=True)
    relay(tunnel, sys.stdin.fileno())
