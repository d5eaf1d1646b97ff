"""Measures what plain TCP carries when each machine sends to all other machines, as replication does."""

import itertools
import socket
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from shaped.network import Network

PIECE_BYTES = 256 << 10
# The connections are new, unlike those between brokers, so their slow start does not count.
RAMP_SECONDS = 2
WITHIN = 60


def bytes_per_second(network: Network, seconds: float, pairs: Sequence[tuple[int, int]] = ()) -> float:
    """The sum of all connections. Each of `pairs` is a sender and a receiver; the default is all pairs."""
    pairs = pairs or list(itertools.permutations(network.machines, 2))

    with ExitStack() as stack, ThreadPoolExecutor(2 * len(pairs)) as threads:
        ends = [tuple(map(stack.enter_context, _connect(network, *pair))) for pair in pairs]

        begin = time.monotonic() + RAMP_SECONDS
        end = begin + seconds
        sending = [threads.submit(_send, sender, end) for sender, _ in ends]
        receiving = [threads.submit(_receive, receiver, begin, end) for _, receiver in ends]

        for sent in sending:
            sent.result()
        return sum(received.result() for received in receiving) / seconds


def _connect(network: Network, source: int, target: int) -> tuple[socket.socket, socket.socket]:
    with network.on(target):
        listener = socket.create_server((network.machines[target].address, 0))

    with listener, network.on(source):
        sender = socket.create_connection(listener.getsockname(), WITHIN)
        receiver, _ = listener.accept()

    # With little unsent data, the links are free soon after the end.
    sender.setsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT, PIECE_BYTES)
    receiver.settimeout(WITHIN)
    return sender, receiver


def _send(connection: socket.socket, end: float) -> None:
    piece = bytes(PIECE_BYTES)
    while time.monotonic() < end:
        connection.send(piece)
    connection.shutdown(socket.SHUT_WR)


def _receive(connection: socket.socket, begin: float, end: float) -> int:
    """Reads everything. Returns how many bytes have arrived between the two times."""
    buffer = bytearray(PIECE_BYTES)
    total = 0
    while count := connection.recv_into(buffer):
        if begin <= time.monotonic() < end:
            total += count
    return total
