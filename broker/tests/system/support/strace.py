"""Attaches strace to running servers, to delay their fdatasync(2) or to record the order of their system calls.

strace writes one trace per thread (-ff), with the start and duration of each call in one line. It records the end of a
call before the thread continues, and the start before the kernel acts. So if a send waits for an fdatasync, even in
another process, the trace never shows the fdatasync ending after the send begins.
"""

import re
import signal
import subprocess
from dataclasses import dataclass
from pathlib import Path

import frames
from until import until

ATTACHED_WITHIN = 30
DATA_CALLS = (
    "read,readv,recvfrom,recvmsg,write,writev,sendto,sendmsg,pwrite64,pwritev,pwritev2,fdatasync,fsync"
)
RECEIVES = {"read", "readv", "recvfrom", "recvmsg"}
SENDS = {"write", "writev", "sendto", "sendmsg"}
FILE_WRITES = {"pwrite64", "pwritev", "pwritev2", "write", "writev"}
STRING_BYTES = 8192
TRACED_DELAY = 0.05

_LINE = re.compile(
    r"^(?P<begin>\d+\.\d+) (?P<name>\w+)\((?P<fd>\d+)<(?P<target>[A-Za-z0-9]+:\[[^\]]*\]|[^>]*)>(?P<rest>.*)"
    r"\) += (?P<result>-?\d+|\?)[^<]*(?:<(?P<seconds>\d+\.\d+)>)?$"
)
_STRING = re.compile(r'"((?:\\x[0-9a-f]{2})*)"')


@dataclass(frozen=True)
class Call:
    """One system call on a descriptor. `target` is a path or TCP:[LOCAL->REMOTE]; times are seconds since
    the epoch."""

    name: str
    target: str
    text: str
    result: int
    begin: float
    end: float

    @property
    def data(self):
        """The bytes read or written, in a trace with hex=True: all strings of the call, one after another."""
        return bytes.fromhex("".join(_STRING.findall(self.text)).replace("\\x", ""))

    @property
    def on_socket(self):
        return self.target.startswith("TCP")

    def on_connection(self, local_port, remote_port):
        return self.on_socket and bool(re.search(rf":{local_port}->.*:{remote_port}\]", self.target))


def parse(lines):
    """Returns the calls that succeeded, sorted by their start."""
    calls = []
    for line in lines:
        found = _LINE.match(line.rstrip("\n"))
        if found and found["result"] != "?" and int(found["result"]) >= 0 and found["seconds"]:
            begin = float(found["begin"])
            calls.append(
                Call(
                    found["name"],
                    found["target"],
                    found["rest"],
                    int(found["result"]),
                    begin,
                    begin + float(found["seconds"]),
                )
            )
    return sorted(calls, key=lambda call: call.begin)


def first_sync_covering(calls, marker):
    """The first fdatasync (or fsync) of a file that began after a write of the text `marker` to it, or None."""
    for write in calls:
        if write.name in FILE_WRITES and not write.on_socket and marker in write.text:
            for sync in calls:
                if (
                    sync.name in ("fdatasync", "fsync")
                    and sync.target == write.target
                    and sync.begin >= write.end
                ):
                    return sync
    return None


def answer_after(calls, marker, local_port, remote_port):
    """The first send on a connection after `marker` was received on it, or None."""
    arrived = next(
        (
            call
            for call in calls
            if call.name in RECEIVES and marker in call.text and call.on_connection(local_port, remote_port)
        ),
        None,
    )
    return arrived and next(
        (
            call
            for call in calls
            if call.name in SENDS
            and call.begin >= arrived.end
            and call.on_connection(local_port, remote_port)
        ),
        None,
    )


def votes_given(calls):
    """Returns each granted vote as (frame, send). If several sends carry a frame, the last one counts."""
    streams, votes = {}, []
    for call in calls:
        if call.name in SENDS and call.on_socket:
            stream = streams.setdefault(call.target, bytearray())
            stream += call.data[: call.result]
            found = frames.find(stream)
            votes += [(frame, call) for frame in found if frame.grants_a_vote]
            if found:
                stream.clear()
    return votes


def sync_before_vote(calls, vote, send):
    """The last fdatasync (or fsync) that made the vote durable, or None.

    The process must have written the file after it received the request for the vote, and the fdatasync must have
    returned before the vote was sent.
    """
    asked = max(
        (
            call.end
            for call in calls
            if call.name in RECEIVES
            and call.on_socket
            and call.end <= send.begin
            and any(
                frame.variant == frames.VOTE and frame.term == vote.term and frame.group == vote.group
                for frame in frames.find(call.data[: call.result])
            )
        ),
        default=None,
    )
    if asked is None:
        return None
    return next(
        (
            sync
            for sync in reversed(calls)
            if sync.name in ("fdatasync", "fsync")
            and sync.end <= send.begin
            and any(
                write.name in FILE_WRITES
                and write.target == sync.target
                and write.begin >= asked
                and write.end <= sync.begin
                for write in calls
            )
        ),
        None,
    )


class Attached:
    """strace on all threads of a running server, during the `with` block."""

    def __init__(self, process, arguments):
        self.process = process
        self.arguments = arguments
        self.strace = None

    def __enter__(self):
        self.strace = subprocess.Popen(
            ["strace", "-f", "-qq", *self.arguments, "-p", str(self.process.pid)],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
        )
        try:
            until(f"strace has attached to {self.process.name}", self._attached, ATTACHED_WITHIN, every=0.02)
        except BaseException:
            self.__exit__()
            raise
        return self

    def _attached(self):
        if self.strace.poll() is not None:
            raise OSError(f"strace ended: {self.strace.stderr.read().decode(errors='replace')[-300:]}")
        return all(
            re.search(rf"^TracerPid:\s+{self.strace.pid}$", status.read_text(), re.M)
            for status in Path(f"/proc/{self.process.pid}/task").glob("*/status")
        )

    def __exit__(self, *_):
        if self.strace.poll() is None:
            self.strace.send_signal(signal.SIGINT)
            try:
                self.strace.wait(30)
            except subprocess.TimeoutExpired:
                self.strace.kill()
                self.strace.wait()
        self.strace.stderr.close()


def slow_fdatasync(process, seconds):
    """Delays the return of every fdatasync(2) of the process, during the `with` block."""
    return Attached(
        process,
        [
            "-o",
            "/dev/null",
            "-e",
            "trace=fdatasync,fsync",
            "-e",
            f"inject=fdatasync,fsync:delay_exit={int(seconds * 1e6)}",
        ],
    )


class Traced(Attached):
    """Records the reads, writes and syncs of the process. With `hex`, Call.data returns the exact bytes.

    It also delays the start of each fdatasync, so that an answer that does not wait for it leaves clearly earlier.
    """

    def __init__(self, process, prefix, hex=False):
        self.prefix = Path(prefix)
        arguments = ["-ff", "-ttt", "-T", "-yy", "-s", STRING_BYTES, "-o", self.prefix]
        arguments += ["-e", f"trace={DATA_CALLS}", "-e", "signal=none"]
        arguments += ["-e", f"inject=fdatasync,fsync:delay_enter={int(TRACED_DELAY * 1e6)}"]
        super().__init__(process, [*map(str, arguments), *(["-xx"] if hex else [])])

    def calls(self):
        """Returns the recorded calls. Call it after the `with` block, when strace has written all of them."""
        lines = []
        for thread in self.prefix.parent.glob(self.prefix.name + ".*"):
            lines += thread.read_text(errors="replace").splitlines()
        return parse(lines)
