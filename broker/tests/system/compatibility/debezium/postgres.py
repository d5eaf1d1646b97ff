"""A server of Debian's PostgreSQL in the test's directory. It listens only on the loopback address."""

import os
import secrets
import signal
from pathlib import Path

import debian
from stage import CommandFailed, Stage, run
from until import until

WITHIN = 120
# The names contain the major version, which differs between the releases of Debian.
PACKAGES = ["^postgresql-[0-9]+$", "^postgresql-client-[0-9]+$", "libpq5"]
# PostgreSQL refuses to run as root. This is Debian's id for a user without rights.
UNPRIVILEGED = 65534


def install() -> Path | None:
    """Returns the directory with the unpacked packages, or None if apt-get is missing."""
    return debian.unpacked("postgresql", PACKAGES)


class Postgres:
    """The server runs within a `with` block.

    `packages` contains PostgreSQL from Debian or conda-forge, and `settings` are lines for postgresql.conf.
    """

    def __init__(self, stage: Stage, packages: Path, settings: str) -> None:
        self.programs = max(packages.glob("**/bin/initdb")).parent
        self.port = stage.port()
        (libpq,) = packages.glob("**/libpq.so.5")
        # With these variables, psql logs in as the superuser.
        self.env = {
            "LD_LIBRARY_PATH": str(libpq.parent),
            "PGHOST": "127.0.0.1",
            "PGPORT": str(self.port),
            "PGUSER": "postgres",
            "PGPASSWORD": secrets.token_hex(16),
        }

        home = stage.dir / "postgres"
        home.mkdir()
        as_owner = _hand_over(home)
        password = home / "password"
        password.write_text(self.env["PGPASSWORD"])

        data = home / "data"
        login = ["--username=postgres", "--auth=scram-sha-256", f"--pwfile={password}"]
        initdb = [self.programs / "initdb", "--no-sync", "--no-locale", "--encoding=UTF8", *login, data]
        run([*as_owner, *initdb], WITHIN, self.env, check=True)
        password.unlink()

        with (data / "postgresql.conf").open("a") as config:
            config.write(f"listen_addresses = '127.0.0.1'\nport = {self.port}\nunix_socket_directories = ''\n")
            # The JIT compiler needs LLVM, which is not among the packages.
            config.write(f"jit = off\n{settings}")

        self._process = stage.process("postgres", [*as_owner, self.programs / "postgres", "-D", data], env=self.env)

    def __enter__(self) -> "Postgres":
        self._process.start()
        until("PostgreSQL answers", lambda: self.execute("postgres", "SELECT 1"), WITHIN, 0.2, CommandFailed)
        return self

    def __exit__(self, *_: object) -> None:
        # After SIGKILL, the server's shared memory would stay allocated.
        self._process.signal(signal.SIGQUIT)
        self._process.child.wait(WITHIN)

    def execute(self, database: str, statements: str) -> str:
        """Runs the statements in one transaction, and returns the rows that they print."""
        psql = [self.programs / "psql", "--no-psqlrc", "--tuples-only", "--no-align", "-d", database, "-c", statements]
        return run(psql, WITHIN, self.env, check=True).stdout.strip()


def _hand_over(home: Path) -> list[object]:
    """Gives the directory to the server's user. Returns the prefix that runs a command there as that user."""
    enter: list[object] = ["env", "-C", home]
    if os.geteuid() != 0:
        return enter

    home.parent.chmod(0o711)
    os.chown(home, UNPRIVILEGED, UNPRIVILEGED)
    # A change of user clears the signal that ends the server with the test, so setpriv sets the signal again.
    ids = [f"--reuid={UNPRIVILEGED}", f"--regid={UNPRIVILEGED}", "--clear-groups"]
    return [*enter, "setpriv", *ids, "--no-new-privs", "--pdeathsig=KILL"]
