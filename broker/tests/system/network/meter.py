"""Compares the traffic of a transfer with the bytes that the transfer needs."""

import time
from collections.abc import Callable

from shaped.network import Network
from stage import Process
from until import until

WITHIN = 240


class Meter:
    """Counts what the machines `receivers` get from now on. They may receive `most` times the `useful` bytes.

    They may also receive `background` bytes a second, so that a small transfer does not fail on a busy machine.
    """

    def __init__(self, network: Network, receivers: list[int], useful: int, most: float, background: int = 0) -> None:
        self._network = network
        self._receivers = receivers
        self._useful = useful
        self._most = most
        self._background = background
        self._before = network.received(*receivers)
        self._begin = time.monotonic()

    def __str__(self) -> str:
        seconds = time.monotonic() - self._begin
        return f"{self.ratio():.2f} times the {self._useful / 1e6:.1f} MB in {seconds:.1f} s"

    def ratio(self) -> float:
        return (self._network.received(*self._receivers) - self._before) / self._useful

    def wait(self, what: str, condition: Callable[[], object]) -> None:
        """Waits for the end of the transfer. Fails as soon as there is too much traffic."""

        def is_done() -> object:
            done = condition()
            unrelated = self._background * (time.monotonic() - self._begin)
            assert self.ratio() <= self._most + unrelated / self._useful, f"too much traffic before {what}: {self}"
            return done

        until(what, is_done, WITHIN, every=0.1)
        assert self.ratio() >= 1, f"a part of the transfer has not used the slow link: {self}"

    def wait_success(self, command: Process) -> None:
        def has_succeeded() -> bool:
            code = command.child.poll()
            assert not code, f"{command.name} has failed after {self}: {command.log_since()[-600:]}"
            return code == 0

        self.wait(f"{command.name} succeeds", has_succeeded)
