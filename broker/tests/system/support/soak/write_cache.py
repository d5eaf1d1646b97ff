"""A disk whose write cache is volatile. It is one file, served over FUSE; a loop device turns flushes into its fsyncs.

    write_cache.py IMAGE FUSE_DESCRIPTOR

A write reaches the image with the next flush. The standard input takes two commands, in this order:

- `cut`: the power fails, during the next flush if one comes soon. Of the cached writes none, some, or some sectors
  reach the image. The disk prints how many writes it had cached, and responds to no request any more.
- `fail`: all requests fail, so that their processes can end and the file system can be unmounted.
"""

import errno
import os
import random
import select
import struct
import sys
import time
from collections.abc import Iterator
from contextlib import suppress

# From linux/fuse.h.
GETATTR, OPEN, READ, WRITE, RELEASE, FSYNC, FLUSH, INIT = 3, 14, 15, 16, 18, 20, 25, 26
WITHOUT_RESPONSE = {2, 36, 42}
BIG_WRITES, MAX_PAGES, DIRECT_IO = 1 << 5, 1 << 22, 1
REQUEST, TRANSFER, RESPONSE = struct.Struct("=4xIQ24x"), struct.Struct("=8xQI20x"), struct.Struct("=IiQ")
SECTOR, PAGE, LARGEST_WRITE = 512, 4096, 1 << 20
FLUSH_WAIT = 0.3  # seconds

Write = tuple[int, bytes]


class Cache:
    def __init__(self, image: int) -> None:
        self.image = image
        self.writes: list[Write] = []

    def read(self, offset: int, length: int) -> bytes:
        data = bytearray(os.pread(self.image, length, offset))
        for at, written in self.writes:
            begin, end = max(at, offset), min(at + len(written), offset + len(data))
            if begin < end:
                data[begin - offset : end - offset] = written[begin - at : end - at]
        return bytes(data)

    def flush(self) -> None:
        for at, written in self.writes:
            os.pwrite(self.image, written, at)
        self.writes = []

    def lose_power(self, luck: random.Random) -> None:
        piece = luck.choice((None, LARGEST_WRITE, PAGE, SECTOR))
        self.writes = [it for it in self._pieces(piece) if luck.random() < 0.5] if piece else []
        self.flush()

    def _pieces(self, length: int) -> Iterator[Write]:
        for at, written in self.writes:
            yield from ((at + skip, written[skip : skip + length]) for skip in range(0, len(written), length))


class Device:
    """The kernel's requests for the file."""

    def __init__(self, fuse: int, cache: Cache) -> None:
        self.fuse, self.cache = fuse, cache
        self._buffer = memoryview(bytearray(LARGEST_WRITE + PAGE))
        self._kind = self._id = 0

    def receive(self) -> int:
        """Returns the kind of the next request. Ends the process once the file is unmounted."""
        try:
            os.readv(self.fuse, [self._buffer])
        except OSError as error:
            if error.errno != errno.ENODEV:
                raise
            self.cache.flush()
            sys.exit()
        self._kind, self._id = REQUEST.unpack_from(self._buffer)
        return self._kind

    def respond(self, has_power: bool = True) -> None:
        if self._kind in WITHOUT_RESPONSE:
            return
        if has_power or self._kind not in (READ, WRITE, FSYNC):
            body = self._execute()
            error = errno.ENOSYS if body is None else 0
        else:
            body, error = None, errno.EIO
        with suppress(FileNotFoundError):  # The request was interrupted.
            os.writev(self.fuse, [RESPONSE.pack(RESPONSE.size + len(body or b""), -error, self._id), body or b""])

    def _execute(self) -> bytes | None:
        offset, length = TRANSFER.unpack_from(self._buffer, REQUEST.size)
        if self._kind == READ:
            return self.cache.read(offset, length)
        if self._kind == WRITE:
            self.cache.writes.append((offset, bytes(self._buffer[REQUEST.size + TRANSFER.size :][:length])))
            return struct.pack("=I4x", length)
        if self._kind == FSYNC:
            self.cache.flush()
            return b""
        if self._kind == INIT:
            return struct.pack("=II4xI4xI4xH34x", 7, 31, BIG_WRITES | MAX_PAGES, LARGEST_WRITE, LARGEST_WRITE // PAGE)
        if self._kind == GETATTR:
            image = os.fstat(self.cache.image)
            return struct.pack("=Q8xQQ44xII20x", 3600, 1, image.st_size, image.st_mode, 1)
        return {OPEN: struct.pack("=8xI4x", DIRECT_IO), FLUSH: b"", RELEASE: b""}.get(self._kind)


def serve(device: Device) -> None:
    while sys.stdin not in select.select([sys.stdin, device.fuse], [], [])[0]:
        device.receive()
        device.respond()
    if not sys.stdin.readline():
        return

    deadline, is_flushing = time.monotonic() + FLUSH_WAIT, False
    while not is_flushing and (left := deadline - time.monotonic()) > 0:
        if select.select([device.fuse], [], [], left)[0]:
            is_flushing = device.receive() == FSYNC and bool(device.cache.writes)
            if not is_flushing:
                device.respond()
    cached = len(device.cache.writes)
    device.cache.lose_power(random.Random())
    print(cached, flush=True)

    sys.stdin.readline()
    if is_flushing:
        device.respond(has_power=False)
    while True:
        device.receive()
        device.respond(has_power=False)


if __name__ == "__main__":
    serve(Device(int(sys.argv[2]), Cache(os.open(sys.argv[1], os.O_RDWR))))
