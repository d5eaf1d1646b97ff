"""One process of `flotilla serve`."""

import json
import random
import re
import socket
import urllib.request
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Self

from stage import Process, Stage, binary, http_get
from until import until

from .commands import WITHIN, Commands

LOCALHOST = "127.0.0.1"
# Each listener has the name of its flag.
DEFAULT_PORTS = {"kafka": 9092, "http": 8001, "listen": 7001, "manager-listen": 7101, "manager-http": 8101}


class Node(Commands):
    """A node with free ports and otherwise the default settings. Changed attributes apply from the next start on.

    - `config` is the text of a config file.
    - `default_ports` gives the node a loopback address of its own, on which the default ports are free.
    - `bare` keeps the data directory and the addresses off the command line, so that `config` or `env` can set them.
    - `wrapper` is a command that runs the program, such as `after_shell("ulimit -n 1024")`.
    """

    def __init__(
        self,
        stage: Stage,
        *flags: object,
        name: str = "node",
        data: Path | None = None,
        env: Mapping[str, str] | None = None,
        config: str | None = None,
        certs: Path | None = None,
        default_ports: bool = False,
        bare: bool = False,
        program: Path | None = None,
        wrapper: Sequence[str] = (),
    ) -> None:
        self.stage = stage
        self.flags = list(flags)
        self.certs = certs
        self.program = program
        self.wrapper = wrapper
        self.host = own_address() if default_ports else LOCALHOST
        self.ports = dict(DEFAULT_PORTS) if default_ports else free_ports(stage)
        self.process = stage.process(name, [], env=env, cwd=stage.dir)
        self._has_default_ports = default_ports
        self._is_bare = bare

        self.data = data or stage.dir / f"{name}-disk" / "data"
        self.data.parent.mkdir(exist_ok=True)
        self.config_file = self.data.with_name(f"{name}.toml")
        if config is not None:
            self.config_file.write_text(config)

    def launch(self, *flags: object) -> None:
        """Starts the node without waiting. These flags apply only to this run."""
        program = Path(self.program or binary("flotilla")).absolute()
        argv = [*self.wrapper, program, "serve", *self._location_flags(), *self.flags, *flags]
        if self.config_file.exists():
            argv += ["--config", self.config_file]
        if self.certs:
            argv += ["--certs", self.certs]

        self.process.argv = [str(word) for word in argv]
        self.process.start()

    def wait_ready(self) -> None:
        def is_ready() -> bool:
            assert self.process.alive, f"{self.process.name} has exited: {latest_log(self.process)[-500:]}"
            return bool(ready_line(self.process))

        until(f"{self.process.name} is ready", is_ready, WITHIN)

    def start(self, *flags: object) -> Self:
        self.launch(*flags)
        self.wait_ready()
        return self

    def stop(self) -> None:
        code = self.process.terminate(WITHIN)
        assert code == 0, f"{self.process.name} has exited with {code}"

    def restart(self, *flags: object) -> None:
        self.stop()
        self.start(*flags)

    @property
    def bootstrap(self) -> str:
        return self.address("kafka")

    def address(self, listener: str) -> str:
        return f"{self._host_of(listener)}:{self.ports[listener]}"

    def url(self, listener: str = "http") -> str:
        return f"http://{self.address(listener)}"

    def client_env(self) -> dict[str, str]:
        admin = self.address("manager-http")
        return {"FLOTILLA_BOOTSTRAP": self.bootstrap, "FLOTILLA_ADMIN": admin, "FLOTILLA_CERTS": str(self.certs or "")}

    def connect(self, source: int = 1, listener: str = "kafka") -> socket.socket:
        """A connection from 127.0.0.`source`."""
        address = (self._host_of(listener), self.ports[listener])
        return socket.create_connection(address, WITHIN, (f"127.0.0.{source}", 0))

    def get(self, path: str, listener: str = "http") -> Any:
        return json.loads(http_get(self.url(listener) + path, WITHIN)[1])

    def post(self, path: str, body: bytes) -> None:
        urllib.request.urlopen(self.url() + path, body, 60).close()

    def metric(self, series: str) -> float:
        page = http_get(f"{self.url()}/metrics", 30)[1]
        return next(float(line.split()[-1]) for line in page.splitlines() if line.startswith(f"{series} "))

    def _host_of(self, listener: str) -> str:
        return self.host if self._has_default_ports or listener == "kafka" else LOCALHOST

    def _location_flags(self) -> list[object]:
        if self._is_bare:
            return []
        if self._has_default_ports:
            return ["--data", self.data, "--host", self.host]
        return ["--data", self.data, *(f"--{listener}={self.address(listener)}" for listener in self.ports)]


def own_address() -> str:
    """A random loopback address outside 127.0.0.0/16."""
    return f"127.{random.randrange(1, 255)}.{random.randrange(255)}.{random.randrange(1, 255)}"


def free_ports(stage: Stage) -> dict[str, int]:
    return {listener: stage.port() for listener in DEFAULT_PORTS}


def after_shell(command: str) -> list[str]:
    """A wrapper that first runs a shell command in the same process."""
    return ["sh", "-c", f'{command} && exec "$@"', "sh"]


def latest_log(process: Process) -> str:
    return process.log_since().rpartition("--- start")[2]


def ready_line(process: Process) -> str | None:
    """A node is ready once its latest run has printed this line."""
    found = re.search(r"Flotilla is ready.*\n", latest_log(process))
    return found[0] if found else None
