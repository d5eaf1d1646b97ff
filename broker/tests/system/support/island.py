"""A network namespace for one node, with two virtual cables to a new namespace, into which the test moves.

Clients use one cable and the other nodes use the other, so a test can unplug the second alone. It needs root and `ip`
from iproute2. All traffic stays on this machine.
"""

import os
import shutil
from dataclasses import dataclass

import namespaces
from stage import CommandFailed, run

# RFC 2544 reserves these addresses for benchmarks, so no real network uses them.
NETWORK = "198.18"


def lacking():
    """Returns why this machine cannot have an island, or None if it can."""
    if os.geteuid() != 0:
        return "network namespaces need root"
    if shutil.which("ip") is None:
        return "`ip` is missing (apt-get install iproute2)"
    name = f"e2e-try-{os.getpid()}"
    tried = run(["ip", "netns", "add", name])
    run(["ip", "netns", "delete", name])
    return f"no network namespaces here: {tried.stderr.strip()}" if tried.returncode else None


@dataclass(frozen=True)
class Cable:
    """A cable between this machine and the island, with its own network."""

    name: str
    network: int

    @property
    def here(self):
        """The address of its end on this machine."""
        return f"{NETWORK}.{self.network}.1"

    @property
    def there(self):
        """The address of its end on the island."""
        return f"{NETWORK}.{self.network}.2"


class Island:
    """Use it as a context manager, which removes the namespace and its cables at the end."""

    def __init__(self, node):
        self.node = node
        self.space = f"e2e-{os.getpid()}"
        self.peers = Cable("peers", 0)
        self.clients = Cable("clients", 1)
        self.enter = ["ip", "netns", "exec", self.space]

    def __enter__(self):
        namespaces.enter_new()
        _ip("link", "set", "lo", "up")
        _ip("netns", "add", self.space)
        try:
            _ip("-n", self.space, "link", "set", "lo", "up")
            self._connect(self.peers)
            self._connect(self.clients)
        except CommandFailed:
            self.__exit__()
            raise
        return self

    def _connect(self, cable):
        _ip("link", "add", cable.name, "type", "veth", "peer", "name", cable.name, "netns", self.space)
        _ip("address", "add", f"{cable.here}/30", "dev", cable.name)
        _ip("link", "set", cable.name, "up")
        _ip("-n", self.space, "address", "add", f"{cable.there}/30", "dev", cable.name)
        _ip("-n", self.space, "link", "set", cable.name, "up")

    def unplug(self):
        """Cuts the node off from the other nodes, not from its clients."""
        _ip("-n", self.space, "link", "set", self.peers.name, "down")

    def plug(self):
        _ip("-n", self.space, "link", "set", self.peers.name, "up")

    def __exit__(self, *_):
        run(["ip", "netns", "delete", self.space])


def _ip(*words):
    run(["ip", *words], check=True)
