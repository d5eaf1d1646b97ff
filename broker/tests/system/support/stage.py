"""The directory, ports and processes of a test. All processes are gone when the test ends, even if it fails.

Each server runs in its own session, so a signal also reaches its wrappers, and it dies with this process. Ports are
below the range that the kernel uses for outgoing connections. Otherwise such a connection could take the port of a
server while that is down.
"""

import ctypes
import fcntl
import os
import random
import shutil
import signal
import socket
import subprocess
import tempfile
import urllib.error
import urllib.request
from contextlib import contextmanager
from pathlib import Path

import crashes
from until import until

LOG_LINES_SHOWN = 25
PR_SET_PDEATHSIG = 1
SHARED_MEMORY = Path("/dev/shm")
SHARED_MEMORY_NEEDED = 1 << 30
_libc = ctypes.CDLL(None, use_errno=True)


def repository():
    return Path(__file__).resolve().parents[4]


def target_directory():
    return Path(os.environ.get("CARGO_TARGET_DIR") or repository() / "target").resolve()


@contextmanager
def installing(tool):
    """Lets one test at a time use a package manager. Tests that run side by side need the same files."""
    top = target_directory() / "e2e"
    top.mkdir(parents=True, exist_ok=True)
    with open(top / f"{tool}.lock", "wb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def binary(name):
    """The path of one of our programs, in E2E_BIN if that is set."""
    path = Path(os.environ.get("E2E_BIN") or target_directory() / "release") / name
    if not path.exists():
        raise FileNotFoundError(f"{path} does not exist. Hint: run .ci/e2e without --no-build")
    return str(path)


def _die_with_parent():
    _libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)


class Process:
    """A server that a test can kill and restart. All its runs write to the same log file."""

    def __init__(self, name, argv, log, env=None, cwd=None, stdin=subprocess.DEVNULL):
        self.name = name
        self.argv = [str(arg) for arg in argv]
        self.log = Path(log)
        self.env = {**os.environ, **(env or {})}
        self.cwd = cwd
        self.stdin = stdin
        self.child = None
        self._runs: list[crashes.Run] = []
        self._expected_lines: list[str] = []

    def start(self):
        assert not self.alive, f"{self.name} is already running"
        with open(self.log, "ab") as log:
            log.write(f"--- start: {' '.join(self.argv)}\n".encode())
            log.flush()
            self.child = subprocess.Popen(
                self.argv,
                stdin=self.stdin,
                stdout=log,
                stderr=subprocess.STDOUT,
                env=self.env,
                cwd=self.cwd,
                start_new_session=True,
                preexec_fn=_die_with_parent,
            )
        self._runs.append(crashes.Run([str(word) for word in self.argv], self.child))
        return self

    def expect_exit(self, code: int) -> None:
        """Declares that the current run may end with this code. A negative code stands for a signal."""
        self._runs[-1].expected_codes.add(code)

    def expect_crash_line(self, text: str) -> None:
        """Declares that the log may report a crash in a line that contains `text`."""
        self._expected_lines.append(text)

    def find_crashes(self) -> list[str]:
        """Describes the crashes of all runs. The process must have ended."""
        if not self._runs:
            return []
        return [*crashes.in_runs(self.name, self._runs), *crashes.in_log(self.log, self._expected_lines)]

    @property
    def pid(self):
        return self.child.pid

    @property
    def alive(self):
        return self.child is not None and self.child.poll() is None

    def signal(self, number):
        if self.alive:
            self._runs[-1].signals.add(number)
        try:
            os.killpg(self.child.pid, number)
        except ProcessLookupError:
            pass

    def kill(self):
        """SIGKILL, and waits until the process is gone."""
        if self.child is not None:
            self.signal(signal.SIGKILL)
            self.child.wait()

    def terminate(self, within):
        """SIGTERM, and waits until the process has ended. Returns its exit code."""
        self.signal(signal.SIGTERM)
        return self.child.wait(within)

    def pause(self):
        """SIGSTOP, and waits until every thread has stopped."""
        self.signal(signal.SIGSTOP)
        until(
            f"{self.name} stops",
            lambda: all(state in "Tt" for state in self._thread_states()),
            10,
            every=0.005,
        )

    def resume(self):
        self.signal(signal.SIGCONT)

    def _thread_states(self):
        for stat in Path(f"/proc/{self.pid}/task").glob("*/stat"):
            yield stat.read_text().rsplit(")", 1)[1].split()[0]

    def status(self, field):
        """A field of /proc/PID/status in KiB, such as VmRSS."""
        for line in Path(f"/proc/{self.pid}/status").read_text().splitlines():
            if line.startswith(field + ":"):
                return int(line.split()[1])
        raise KeyError(field)

    def cpu_seconds(self):
        """The CPU time that the process has used."""
        fields = Path(f"/proc/{self.pid}/stat").read_text().rsplit(")", 1)[1].split()
        return sum(map(int, fields[11:13])) / os.sysconf("SC_CLK_TCK")

    def log_size(self):
        return self.log.stat().st_size

    def log_since(self, position=0):
        with open(self.log, "rb") as log:
            log.seek(position)
            return log.read().decode(errors="replace")


class Stage:
    """The directory, processes and ports of one test. Use it as a context manager."""

    # Returns how many checks have failed. A stage during which a check fails keeps its directory.
    count_failures = int

    def __init__(self, name):
        top = target_directory() / "e2e"
        top.mkdir(parents=True, exist_ok=True)
        self.dir = Path(tempfile.mkdtemp(prefix=f"{name}-", dir=top))
        self.processes = []
        self.keep = bool(os.environ.get("E2E_KEEP"))
        self._claims = []
        self._memory_directories: list[Path] = []
        # Also the processes that a test has removed from `processes`.
        self._created: list[Process] = []
        self._failed_before = Stage.count_failures()

    def __enter__(self):
        return self

    def __exit__(self, kind, error, trace):
        self.kill_all()
        crashed = [crash for process in self._created for crash in process.find_crashes()]
        crashed += crashes.take_crashed_commands()

        if crashed or isinstance(error, Exception) or Stage.count_failures() > self._failed_before:
            print("\n".join(self.logs()), flush=True)
            if not os.environ.get("CI"):
                self.keep = True
                print(f"kept: {self.dir}", flush=True)

        for claim in self._claims:
            claim.close()
        for directory in self._memory_directories:
            shutil.rmtree(directory, ignore_errors=True)
        if not self.keep:
            shutil.rmtree(self.dir, ignore_errors=True)

        if crashed and not isinstance(error, KeyboardInterrupt):
            raise crashes.Crashed("\n".join(crashed[:LOG_LINES_SHOWN]))

    def memory_directory(self) -> Path:
        """A directory whose syncs never wait for a disk. It is deleted with the stage, even after a failure.

        If the machine has too little shared memory, as containers often do, returns the stage's own directory.
        """
        if not os.access(SHARED_MEMORY, os.W_OK) or shutil.disk_usage(SHARED_MEMORY).free < SHARED_MEMORY_NEEDED:
            return self.dir

        directory = Path(tempfile.mkdtemp(prefix=f"flotilla-{self.dir.name}-", dir=SHARED_MEMORY))
        self._memory_directories.append(directory)
        return directory

    def process(self, name, argv, **options):
        """Creates a process without starting it. `options` are those of Process."""
        process = Process(name, argv, self.dir / f"{name}.log", **options)
        self.processes.append(process)
        self._created.append(process)
        return process

    def kill_all(self):
        """Kills all processes at once: first sends all signals, then waits."""
        for process in self.processes:
            if process.child is not None:
                process.signal(signal.SIGKILL)
        for process in self.processes:
            if process.child is not None:
                process.child.wait()

    def port(self):
        """A free port on the loopback address. No other test gets the same port until this stage has ended."""
        first_outgoing = int(Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()[0])
        for _ in range(1000):
            port = random.randrange(10_000, max(first_outgoing, 11_000))
            if self._claim(port) and self.is_free(port):
                return port
        raise OSError("no free port found")

    def consecutive_ports(self, count: int) -> int:
        """Like `port`, for `count` ports in a row. Returns the first port."""
        for _ in range(200):
            first = self.port()
            if all(self._claim(port) and self.is_free(port) for port in range(first + 1, first + count)):
                return first
        raise OSError(f"no {count} free ports in a row found")

    def _claim(self, port):
        """A port looks free while its server is down. So tests that run side by side each bind an abstract socket for it."""
        claim = socket.socket(socket.AF_UNIX)
        try:
            claim.bind(f"\0flotilla-e2e-port-{port}")
        except OSError:
            claim.close()
            return False

        self._claims.append(claim)
        return True

    @staticmethod
    def is_free(port):
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
                return True
            except OSError:
                return False

    def logs(self):
        """Yields the end of every log."""
        for process in self.processes:
            if process.log.exists():
                lines = process.log_since().splitlines()[-LOG_LINES_SHOWN:]
                yield "\n".join([f"--- end of {process.log.name}", *(f"    {line[:220]}" for line in lines)])


def run(argv, within=60, env=None, check=False):
    """Runs a command. Returns the result with `stdout` and `stderr` as text. Raises if it takes longer than `within`
    seconds and, with `check`, if it fails."""
    done = subprocess.run(
        [str(arg) for arg in argv],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        timeout=within,
        env={**os.environ, **(env or {})},
        encoding="utf-8",
        errors="replace",
    )
    crashes.note_command(done)
    if check and done.returncode:
        raise CommandFailed(argv, done)
    return done


class CommandFailed(Exception):
    def __init__(self, argv, done):
        words = " ".join(str(arg) for arg in argv)
        super().__init__(
            f"{words}: exit status {done.returncode}: {done.stderr.strip()[-500:] or done.stdout.strip()[-500:]}"
        )


def http_get(url, within=2):
    """GETs a page. Returns its status and body."""
    try:
        with urllib.request.urlopen(url, timeout=within) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode(errors="replace")
